"""The configuration of a cluster of two nodes, and its quorum device's server on the lab's third host."""

import shutil
from typing import Final

import yaml

from corosyncctl.commands.new_cluster import NewNode, configuration
from corosyncctl.config_files.editor import editor
from corosyncctl.device import heuristic, settings
from corosynclab import Lab

NODES: Final = (1, 2)
SERVER: Final = 3
NAME: Final = "lab"
HEARTBEAT_SECONDS: Final = 8.0
"""The interval between corosync-qdevice's messages to the server, with the default timeout."""
CERTUTIL: Final = "corosync-qdevice-net-certutil"


def configure(lab: Lab, *, device: bool, recommended: bool) -> None:
    """Write both nodes' files, with a quorum device or else two_node.

    If ``recommended``, they have the timers of ``setup`` and the heuristic of ``device add``, and otherwise the defaults.
    """
    del lab.nodelist[len(NODES) :]
    nodes = [NewNode(f"node{number}", (lab[number].address,)) for number in NODES]
    written = yaml.safe_load(configuration(nodes, NAME, two_node=not device))
    for node in map(lab.__getitem__, NODES):
        lab.configure(node, totem=written["totem"] if recommended else {"cluster_name": NAME}, quorum=written["quorum"])
        if device:
            file = editor(node.file.name, node.file.read_text())
            settings.add(file, lab[SERVER].address, settings.DEFAULT_PORT, settings.DEFAULT_ALGORITHM)
            heuristic.put(file, lab[SERVER].address if recommended else "")
            node.file.write_text(file.text)


def start_server(lab: Lab) -> None:
    """Issue the cluster's certificate, and start corosync-qnetd."""
    server, first, second = lab[SERVER], lab[NODES[0]], lab[NODES[1]]
    issued, database = server.folder / "etc/qnetd/nssdb", "etc/qdevice/net/nssdb"
    server.run("corosync-qnetd-certutil", "-i")
    first.run(CERTUTIL, "-i", "-c", issued / "qnetd-cacert.crt")
    first.run(CERTUTIL, "-r", "-n", NAME)
    server.run("corosync-qnetd-certutil", "-s", "-c", first.folder / database / "qdevice-net-node.crq", "-n", NAME)
    first.run(CERTUTIL, "-M", "-c", issued / f"cluster-{NAME}.crt")
    shutil.copytree(first.folder / database, second.folder / database)
    with server.output.open("a") as log:
        server.popen("corosync-qnetd", "-f", "-S", "local_socket_file=/run/qnetd.sock,lock_file=/run/qnetd.pid", stdout=log)
