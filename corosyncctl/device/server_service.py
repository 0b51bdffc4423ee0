"""Shell commands that control corosync-qnetd under systemd, OpenRC or no init system. Its host need not have Python."""

_CHOICE = """\
if [ -d /run/systemd/system ]; then {systemd}
elif command -v rc-service >/dev/null; then {openrc}
else {neither}
fi"""


def enable(service: str) -> str:
    """Return the command that makes a service start at boot."""
    return _CHOICE.format(systemd=f"systemctl enable {service}", openrc=f"rc-update add {service}", neither=":")


def is_enabled(service: str) -> str:
    """Return the command that succeeds if a service starts at boot."""
    return _CHOICE.format(
        systemd=f"systemctl is-enabled {service} >/dev/null 2>&1",
        openrc=f"rc-update show | grep -q '^ *{service} '",
        neither="false",
    )


def start(service: str, options: str = "") -> str:
    """Return the command that starts a service unless it is running. ``options`` is shell text, used without an init system."""
    choice = _CHOICE.format(
        systemd=f"systemctl reset-failed {service} || :; systemctl start {service}",
        openrc=f"rc-service {service} start",
        neither=f"mkdir -p -m 0770 /run/{service} && {service} {options} </dev/null >/dev/null 2>&1",
    )
    return f"{service}-tool -s >/dev/null 2>&1 || {choice}"


def stop(service: str) -> str:
    """Return the command that stops a service. Without an init system, the service may not have exited when it returns."""
    return _CHOICE.format(systemd=f"systemctl stop {service}", openrc=f"rc-service {service} stop", neither=f"{service}-tool -H")
