"""``doctor``'s checks of the installed software and its units. Each docstring is the reasoning that ``doctor RULE`` prints."""

from __future__ import annotations

from typing import Final

from corosyncctl.cluster import versions
from corosyncctl.diagnose.checks.measurements import HostMeasurements
from corosyncctl.diagnose.checks.result import NO_DAEMON, Result
from corosyncctl.diagnose.collect.unit_settings import UnitSetting
from corosyncctl.diagnose.model.findings import Severity
from corosyncctl.tool import listed, printable
from corosyncd.config import source

CLUSTER_DOMAINS: Final = ("cluster_t", "corosync_t")
"""The daemon's domain in Fedora's policy, and in the reference policy that Debian ships."""


def file_format(measured: HostMeasurements) -> Result:
    """pcs, crmsh and pmxcfs read and write only corosync.conf.

    Without it, pcs and crmsh can stop a node but not start it, and pmxcfs runs in local mode. If both files exist, these programs
    change only one of them, and the daemon then refuses to start.
    """
    if not measured.needing_corosync_conf:
        return Result(Severity.PASS, "no installed program needs corosync.conf")
    tools, conf = listed(measured.needing_corosync_conf), source.DEFAULT_FILES[1]
    if not measured.written:
        return Result(Severity.SKIP, "the configuration cannot be read")
    if not measured.file.endswith((".yaml", ".yml")):
        return Result(Severity.PASS, f"the configuration has the format of {tools}")
    advice = f"On every node, run corosyncctl config convert {measured.file} -o {conf}, and remove the YAML file."
    return Result(Severity.WARN, f"{tools} cannot read {measured.file}", advice)


def version(measured: HostMeasurements) -> Result:
    """An upgrade does not restart the daemon, because upgrading all nodes at once would take the cluster down.

    Until its restart, the old daemon lacks the new version's fixes, and may refuse reloads. Likewise, it keeps using the old
    version of an updated library or interpreter.
    """
    if measured.snapshot is None:
        return NO_DAEMON
    running = versions.running(measured.snapshot)
    step = f"Restart this node: corosyncctl restart {measured.snapshot.name(measured.snapshot.node)}"
    if versions.restart_pending(running, measured.installed):
        return Result(Severity.WARN, printable(f"{running} is running, but {measured.installed} is installed"), step)
    replaced = measured.process and measured.process.replaced
    if replaced:
        return Result(
            Severity.WARN, printable(f"a restart is pending: {running} still uses the replaced {listed(replaced)}"), step
        )
    if measured.installed is None:
        return Result(Severity.SKIP, printable(f"{running} is running, but the installed daemon does not report its version"))
    caveat = "; its libraries were not inspected" if replaced is None else ""
    return Result(Severity.PASS, printable(f"{running} is running{caveat}"))


def fips(measured: HostMeasurements) -> Result:
    """FIPS mode restricts cryptography to a validated module. PyPI's cryptography package has its own OpenSSL, which ignores it.

    The daemon then works, but its encryption does not meet the host's policy.
    """
    if not measured.fips:
        return Result(Severity.PASS, "the host is not in FIPS mode")
    if measured.snapshot and not measured.snapshot.corosyncd:
        return Result(Severity.SKIP, "the host is in FIPS mode; Corosync's crypto library was not tested")
    if measured.library_obeys_fips is None:
        return Result(Severity.SKIP, "the host is in FIPS mode; the daemon's crypto library is not installed for this command")
    if measured.library_obeys_fips:
        return Result(Severity.PASS, "the crypto library refuses HMAC-MD5, as FIPS mode requires")
    advice = "Install a cryptography package that is built against the system's OpenSSL, such as the distribution's, and restart."
    return Result(Severity.WARN, "the host is in FIPS mode, but the daemon's crypto library ignores it", advice)


def selinux(measured: HostMeasurements) -> Result:
    """SELinux lets sbd, DLM and other confined clients use the daemon's sockets and shared memory only in the cluster's domain.

    The policy labels Corosync's executable, so a daemon that is started from another file runs in another domain. So does
    one whose unit has NoNewPrivileges; if its file is labelled, it cannot even start.
    """
    if measured.selinux_enforces is None:
        return Result(Severity.PASS, "SELinux is disabled")
    blocker = measured.no_new_privileges
    steps = [_removal(blocker)] if blocker else []
    label = "Label the file that the unit starts as cluster_exec_t (semanage fcontext, restorecon), and restart the daemon."
    advice = "\n".join([*steps, label])
    if blocker and measured.snapshot is None and measured.selinux_enforces:
        return Result(
            Severity.WARN, printable(f"{blocker.setting} keeps the daemon out of the domain {CLUSTER_DOMAINS[0]}"), advice
        )
    if measured.process is None or not measured.process.security_context:
        return Result(Severity.SKIP, "the daemon's security context is not known")
    context = printable(measured.process.security_context)
    if context == "kernel":
        return Result(Severity.PASS, "SELinux has no policy loaded")
    if set(context.split(":")).intersection(CLUSTER_DOMAINS):
        return Result(Severity.PASS, f"the daemon runs as {context}")
    text = f"the daemon runs as {context}, not in the domain {CLUSTER_DOMAINS[0]}"
    if not measured.selinux_enforces:
        text += "; SELinux is permissive for now"
    return Result(Severity.WARN, text, advice)


def _removal(blocker: UnitSetting) -> str:
    """Return how to remove a setting from the unit."""
    if not blocker.file:
        return printable(f"First run systemctl daemon-reload, since the loaded unit still has {blocker.setting}.")
    return printable(f"First remove {blocker.setting} from {blocker.file}, and run systemctl daemon-reload.")


def restart(measured: HostMeasurements) -> Result:
    """In a cluster with fencing, the daemon's unit must not restart it.

    systemd restarts sbd together with the daemon. That disarms the watchdog while the node's resources keep running, and the
    other nodes start them a second time. A node that rejoins just before it is fenced also stalls the ring a second time.

    A unit that depends on the daemon and restarts on failure, as corosync-qdevice and Pacemaker do, also starts the daemon again.
    This is reported but passes: it does not restart sbd, and Corosync behaves in the same way.
    """
    policy = measured.restart
    if policy is None and measured.restarting_dependents:
        names = printable(listed(unit.name for unit in measured.restarting_dependents))
        return Result(Severity.PASS, f"systemd starts a failed or expelled daemon again when it restarts {names}")
    if policy is None and not measured.has_service:
        return Result(Severity.SKIP, "neither systemd nor OpenRC has a service for the daemon")
    if policy is None:
        return Result(Severity.PASS, "a failed daemon stays down")
    text = printable(f"{policy.setting} in {policy.file or 'the unit that systemd has loaded'} restarts a failed daemon")
    if not measured.relying_on_fencing:
        return Result(Severity.PASS, f"{text}; neither sbd nor Pacemaker is installed")
    advice = "Run systemctl daemon-reload."
    if policy.file:
        is_systemd = policy.file.endswith((".service", ".conf"))
        advice = "Remove the setting" + (", then run systemctl daemon-reload." if is_systemd else ".")
    return Result(Severity.FAIL, f"{text}, which defeats fencing for {listed(measured.relying_on_fencing)}", advice)
