"""The corosync-qnetd host, which needs only a POSIX shell.

It may serve other clusters, so it is never reset. Only a server that nobody uses yet is reconfigured and restarted.
"""

from __future__ import annotations

import re
import shlex
from typing import Final, NamedTuple

from corosyncctl.device import server_service
from corosyncctl.device.node import AUTHORITY, pem_body
from corosyncctl.ssh import Ssh, TargetHost
from corosyncctl.tool import Failed

SERVICE: Final = "corosync-qnetd"
DATABASE: Final = "/etc/corosync/qnetd/nssdb"
SECONDS: Final = 120.0
"""The time limit for a command on the server. Generating the certificate authority's keys can be slow on a small machine."""

_OPTION_FILES: Final = f"/etc/default/{SERVICE} /etc/sysconfig/{SERVICE}"
_PID_FILE: Final = f"/run/{SERVICE}/{SERVICE}.pid"
_OPTIONS: Final = f"""$(set +e
for file in {_OPTION_FILES}; do [ -e $file ] && . $file; done
echo "$COROSYNC_QNETD_OPTIONS")"""
_INSPECT: Final = f"""
for program in corosync-qnetd corosync-qnetd-tool corosync-qnetd-certutil certutil base64; do
    command -v $program >/dev/null || {{ echo "$program is missing; install the package corosync-qnetd" >&2; exit 1; }}
done
if [ -e "$db" ] && [ ! -r "$db" ]; then echo "$db: Permission denied" >&2; exit 1; fi
certutil -L -d "$db" -n '{AUTHORITY}' -a 2>/dev/null || :
corosync-qnetd-tool -s 2>/dev/null && corosync-qnetd-tool -l -c "$cluster" || :
if [ -e "$db/cluster-$cluster.crt" ]; then echo Signed before; fi
if {server_service.is_enabled(SERVICE)}; then echo Starts at boot; fi
"""
# By default, corosync-qnetd also admits clients without TLS. One with this cluster's name could then keep the vote from it.
# Debian's package starts the server, so a new one may be running. Its options are the administrator's choice if they have -s,
# or if it runs with others than those in its file. Each step can be repeated, since the first certificate is signed afterwards.
_REQUIRE_TLS: Final = f"""
options={_OPTIONS}
wanted=$(echo " $options " | sed 's/ -s req / /' | xargs)
running=$wanted
if corosync-qnetd-tool -s >/dev/null 2>&1; then
    running=$(tr '\\0' '\\n' </proc/$(xargs <{_PID_FILE})/cmdline | sed '1d; /^-f$/d' | xargs)
fi
if ! ls "$db"/cluster-*.crt >/dev/null 2>&1 && ! corosync-qnetd-tool -l 2>/dev/null | grep -q 'Node ID' &&
    [ "$running" = "$wanted" ] && ! echo " $wanted" | grep -q ' -[46df]*s'; then
    if ! echo " $options " | grep -q ' -s req '; then
        for file in {_OPTION_FILES} /etc/default/{SERVICE}; do [ ! -e $file ] || break; done
        mkdir -p "${{file%/*}}"
        printf '\\n# Added by corosyncctl device add.\\nCOROSYNC_QNETD_OPTIONS="%s"\\n' "-s req${{options:+ $options}}" >>$file
    fi
    if corosync-qnetd-tool -s >/dev/null 2>&1; then
        {server_service.stop(SERVICE)} >/dev/null
        for attempt in 1 2 3 4 5 6 7 8 9 10; do [ ! -e {_PID_FILE} ] || sleep 1; done
    fi
fi
"""
_START: Final = f"""
if [ ! -e "$db/cert9.db" ] && [ ! -e "$db/cert8.db" ]; then
    corosync-qnetd-certutil -i -G >/dev/null
    if id coroqnetd >/dev/null 2>&1; then chgrp -R coroqnetd "$db"; fi
fi
{_REQUIRE_TLS}
{server_service.enable(SERVICE)}
{server_service.start(SERVICE, _OPTIONS)}
for attempt in 1 2 3 4 5 6 7 8 9 10; do
    corosync-qnetd-tool -s >/dev/null 2>&1 && exit
    sleep 1
done
echo "corosync-qnetd did not start; see its log" >&2; exit 1
"""
# The lock keeps two clusters from being issued the same serial number.
_SIGN: Final = """
exec 9<"$db"
if command -v flock >/dev/null; then flock 9; fi
file=$(mktemp)
trap 'rm -f "$file"' EXIT
printf %s "$request" | base64 -d >"$file"
corosync-qnetd-certutil -s -c "$file" -n "$cluster" >/dev/null
base64 <"$db/cluster-$cluster.crt"
"""


class ServerState(NamedTuple):
    """The state of the corosync-qnetd host."""

    authority: str
    """The server's CA certificate in base64; empty if it has none yet."""
    port: int | None
    """The listening port; None unless corosync-qnetd is running."""
    clients: frozenset[int]
    """The ids of the nodes that are connected under the cluster's name."""
    signed_before: bool
    """Whether the server has already issued a certificate for the cluster's name."""
    admits_plain_clients: bool = False
    """Whether it is running, and does not require TLS."""
    enabled: bool = False
    """Whether it starts at boot."""

    def differs_from(self, other: ServerState) -> bool:
        """Return whether the server has been set up differently. Its clients come and go by themselves."""
        return self._replace(clients=other.clients) != other


class Server:
    """The corosync-qnetd host of one cluster. Each method raises Failed."""

    def __init__(self, ssh: Ssh, host: TargetHost, cluster: str) -> None:
        """Initialise the object without contacting the host."""
        self.host = host
        self._ssh = ssh
        self._cluster = cluster

    def inspect(self) -> ServerState:
        """Return the state. Raises Failed if the server is not installed or does not verify clients."""
        output = self._run(_INSPECT)
        port = re.search(r"^QNetd address:.*:(\d+)$", output, re.MULTILINE)
        if port and not re.search(r"^TLS:\s*(Supported|Required) \(client certificate required\)", output, re.MULTILINE):
            raise Failed(
                f"corosync-qnetd on {self.host.name} does not use TLS with client certificates; remove '-s off' and '-c off' "
                "from COROSYNC_QNETD_OPTIONS there, and restart it"
            )
        clients = frozenset(map(int, re.findall(r"^ +Node ID (\d+):", output, re.MULTILINE)))
        is_optional = re.search(r"^TLS:\s*Supported", output, re.MULTILINE) is not None
        return ServerState(
            authority=pem_body(output),
            port=int(port[1]) if port else None,
            clients=clients,
            signed_before="Signed before" in output,
            admits_plain_clients=is_optional,
            enabled="Starts at boot" in output,
        )

    def start(self) -> ServerState:
        """Create the certificate authority if there is none, make a new server require TLS, and start and enable the service."""
        self._run(_START)
        state = self.inspect()
        if not state.authority:
            raise Failed(f"{DATABASE} on {self.host.name} has no certificate '{AUTHORITY}'; see corosync-qnetd-certutil(8)")
        return state

    def sign(self, request: str) -> str:
        """Return the cluster's certificate for a signing request. Both are in base64."""
        return "".join(self._run(f"request={shlex.quote(request)}{_SIGN}").split())

    def _run(self, script: str) -> str:
        # The shell reads the whole ``{ }`` group before running it, so no command can consume the rest of the script from
        # standard input.
        text = f"set -e; db={DATABASE}; cluster={shlex.quote(self._cluster)}\n{{\n{script}\n}} </dev/null\n"
        reply = self._ssh.run({self.host: ["sh", "-s"]}, text.encode(), SECONDS)[self.host]
        if reply.error:
            raise Failed(f"{self.host.name}: {reply.error}")
        return reply.output
