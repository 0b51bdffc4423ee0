"""A stand-in for the example corosync.conf of a distribution's package, and for dpkg's record of it."""

import hashlib

EXAMPLE = """\
totem {
    version: 2
    cluster_name: debian
}
nodelist {
    node {
        name: node1
        nodeid: 1
        ring0_addr: 127.0.0.1
        #ring1_addr: 192.168.1.1
    }
}
"""


def record_in_dpkg(file, folder):
    """Put a dpkg-query in ``folder`` that reports the file's present content as the package's."""
    digest = hashlib.md5(file.read_bytes()).hexdigest()
    program = folder / "dpkg-query"
    program.write_text(f"#!/bin/sh\nprintf ' {file} {digest}\\n /etc/default/corosync 0123'\n")
    program.chmod(0o755)
