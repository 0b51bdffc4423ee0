"""What containers do differently: libqb's file-system sockets, and a configuration file that is a mount of its own."""

import sys

import pytest

from devtools.lab.operated import operated

pytestmark = pytest.mark.interop


def make_private(node, folder, kept):
    """Give the node a copy-on-write ``folder``, in which only ``kept`` remains shared."""
    own = f"/run/private{folder}"
    script = f"mkdir -p {own}/upper {own}/work {own}/root; cd {own}; "
    script += f"mount -t overlay -o lowerdir={folder},upperdir=upper,workdir=work overlay root; "
    script += f"mount --rbind {kept} root{str(kept).removeprefix(folder)}; " if str(kept).startswith(f"{folder}/") else ""
    node.run("sh", "-ec", f"{script}mount --rbind root {folder}")


@pytest.mark.parametrize("upstream", [(), (1,)], ids=["corosyncd", "Corosync"])
def test_both_kinds_of_client_find_the_file_system_sockets(upstream):
    with operated(1, upstream=upstream) as cluster:
        node = cluster[1]
        make_private(node, "/etc", "/etc/corosync")
        make_private(node, "/tmp", cluster.lab.folder)
        node.run("sh", "-ec", "mkdir -p /etc/libqb; touch /etc/libqb/force-filesystem-sockets")
        node.start()
        assert cluster.ctl(1, "wait --quorate --timeout 30")[0] == 0
        assert "Quorate:          Yes" in node.run("/usr/sbin/corosync-quorumtool", "-s").stdout
        node.run(sys.executable, "-c", "import libcpg; libcpg.Cpg().close()")
        node.stop()
        assert node.run("find", "/tmp", "/run", "-maxdepth", "1", "-name", "quorum").stdout == ""


def test_a_mounted_file_is_refused_before_any_node_is_changed():
    with operated(2) as cluster:
        cluster.stand_in_for_ssh()
        cluster.lab.start()
        before = [node.file.read_text() for node in cluster.lab]
        cluster[2].run("mount", "--bind", *[f"/etc/corosync/{cluster[2].file.name}"] * 2)
        status, text = cluster.ctl(1, "config set totem.token=2500")
        assert (status, "is a mount point" in text, "Nothing was changed" in text) == (1, True, True), text
        assert [node.file.read_text() for node in cluster.lab] == before
