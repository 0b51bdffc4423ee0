"""The cluster engine: a daemon whose parts are processes, and whose protocol core has no I/O in it."""

from corosyncd import moved  # noqa: F401 - registers the former module paths

UPSTREAM_RELEASE = "3.1.7"
"""The release of Corosync whose formats, commands and behaviour this project has. Tools look at the first dotted number."""
VERSION = "0.8.0"
"""The only place that states it: the wheels, the Debian package, the commands and the manual all read it from here."""
TRANSPORTS = ("knet", "udpu", "udp")


def version_text() -> str:
    """What ``corosync -v`` prints. pcs and crmsh take the first version for the release whose formats the daemon speaks."""
    return (
        f"Corosync Cluster Engine, version '{UPSTREAM_RELEASE}'\n"
        f"corosyncd {VERSION}, the engine in Python\n"
        "\n"
        f"Available transports: {' '.join(TRANSPORTS)}\n"
    )
