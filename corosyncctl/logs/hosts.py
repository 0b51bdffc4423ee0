"""Fetches the end of Corosync's log from hosts, which need only a POSIX shell and its utilities."""

from __future__ import annotations

from collections.abc import Iterable
from datetime import datetime, tzinfo
from typing import Final

from corosyncctl.logs.reader import Log, Reader
from corosyncctl.ssh import Reply, Ssh, TargetHost
from corosyncctl.tool import Failed

FETCHED_LINES: Final = 10_000
SEARCHED_BYTES: Final = 64 << 20
"""How much of the end of a log file is searched."""
WITH_PREDECESSOR: Final = rf"""
with_predecessor() {{
    [ -f "$1" ] && [ -r "$1" ] || return
    old=$(ls -td -- "$1".[0-9]* "$1"-[0-9]* | head -n 1)
    if [ -f "$old" ] && [ $(wc -c <"$1") -lt {SEARCHED_BYTES // 8} ] && [ $(wc -c <"$old") -lt {SEARCHED_BYTES // 8} ]; then
        case $old in *.gz) gzip -dc;; *.xz) xz -dc;; *.bz2) bzip2 -dc;; *.zst) zstd -dc;; *) cat;; esac <"$old"
        echo
    fi
    tail -c {SEARCHED_BYTES} <"$1"
}}
"""
"""A shell function that prints the end of a log file, after its latest rotated file if both are small."""

# Prints the host's name and UTC offset, then the log. $1, if given, replaces the log file that the configuration names.
_SCRIPT: Final = rf"""
export LC_ALL=C
configured() {{
    awk '{{ sub(/^[ \t]+/, ""); sub(/[ \t\r]+$/, "") }}
        /^#/ {{ next }}
        /[{{]$/ {{ if (depth++ == 0) logging = /^logging[ \t]*[{{]/; next }}
        /^[}}]/ {{ depth--; next }}
        logging && depth == 1 {{ key = $0; sub(/[ \t]*:.*/, "", key); sub(/^[^:]*:[ \t]*/, ""); value[key] = $0 }}
        END {{ if ((value["to_logfile"] value["to_file"]) ~ /yes|on/ && value["timestamp"] != "off") print value["logfile"] }}
    ' "${{COROSYNC_MAIN_CONFIG_FILE:-/etc/corosync/corosync.conf}}"
}}
{WITH_PREDECESSOR}
ending() {{
    tr -s '\000' '\n' | grep -E "$1" | grep -Ev 'Retransmit List: | (debug|trace) +\[' | tail -n {FETCHED_LINES} | cut -b 1-2048
}}
journal() {{
    journalctl -q --no-pager -t corosync -n {5 * FETCHED_LINES} -o json "$@"
}}
{{
    file=${{1-$(configured)}}
    log=$(with_predecessor "$file" | ending .)
    [ -n "$log" ] || log=$({{ journal --output-fields=MESSAGE,PRIORITY,_PID,_SOURCE_REALTIME_TIMESTAMP || journal; }} | ending .)
    for syslog in /var/log/syslog /var/log/messages; do
        [ -n "$log" ] || log=$(with_predecessor $syslog | ending ' corosync\[')
    done
}} </dev/null 2>/dev/null
if [ -z "$log" ]; then
    echo "found no readable Corosync log in ${{file:+$file, }}the journal or syslog" >&2
    exit 1
fi
printf '%s %s\n%s\n' "$(uname -n)" "$(date +%z)" "$log"
"""


def fetch(ssh: Ssh, hosts: Iterable[TargetHost], file: str | None = None) -> dict[TargetHost, Log | str]:
    """Return each host's log, or why there is none. Retransmit lists and debug messages are left out.

    The first source that has lines is used: the log file with its last rotated file, the journal, or syslog. ``file`` overrides
    the log file in the host's corosync.conf, and an empty string means that there is none.
    """
    command = ("sh", "-s", "--", *(() if file is None else (file,)))
    replies = ssh.run(dict.fromkeys(hosts, command), _SCRIPT.encode())
    return {host: reply.error or _log(reply) for host, reply in replies.items()}


def _log(reply: Reply) -> Log | str:
    head, *lines = reply.output.split("\n")
    try:
        name, zone = name_and_zone(head)
    except Failed as error:
        return str(error)
    return Reader([name]).read(enumerate(lines, 1), zone=zone)


def name_and_zone(head: str) -> tuple[str, tzinfo | None]:
    """Parse a host's name and UTC offset. The zone is None if it is the local one. Raises Failed."""
    name, _, offset = head.rpartition(" ")
    try:
        zone = datetime.strptime(offset, "%z").tzinfo
    except ValueError:
        raise Failed("its date command does not print the UTC offset") from None
    # Prefer the local time zone if its offset matches, because a bare offset has no rules for daylight saving time.
    return name, None if offset == f"{datetime.now().astimezone():%z}" else zone
