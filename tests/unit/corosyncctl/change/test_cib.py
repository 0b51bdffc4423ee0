"""What the commands do with the CIB of a host that joins or leaves. The hosts are scripted, but their CIBs are real files."""

import shutil
from unittest.mock import Mock

import pytest

from corosyncctl.__main__ import main
from corosyncctl.cluster.codec import decode, encode
from corosyncctl.commands import agent
from corosyncctl.pacemaker import stored_cib
from corosyncd.config import source
from tests.unit.corosyncctl.scripted_cluster import FILE, Cluster, file_of, scripted

pytestmark = pytest.mark.extensive

ADD = "node add n4=192.0.2.4,198.51.100.4"
REMOVE = "node remove n3"


def setup_of(*ids, name="test"):
    return f"setup --force --name {name} " + " ".join(f"n{id}=192.0.2.{id}" for id in ids)


def cib(*ids, name="test", epoch=10, resources=True):
    nodes = "".join(f'<node id="{id}" uname="N{id}"/>' for id in ids)
    return (
        f'<cib admin_epoch="0" epoch="{epoch}"><configuration><crm_config><cluster_property_set id="cib-bootstrap-options">'
        f'<nvpair name="cluster-name" value="{name}"/></cluster_property_set></crm_config>'
        f'<nodes>{nodes}<node id="guest" uname="guest" type="remote"/></nodes>'
        f"<resources>{'<primitive/>' * resources}</resources></configuration></cib>"
    )


OWN, EXAMPLE = cib(1, 2, 3), cib(1, name="debian", epoch=50, resources=False)


@pytest.fixture
def cluster(monkeypatch, tmp_path):
    class Hosts(Cluster):
        def folder(self, node, name="cib"):
            (tmp_path / str(node) / name).mkdir(parents=True, exist_ok=True)
            return tmp_path / str(node) / name

        def store(self, cibs):
            for node, text in cibs.items():
                for name in ("cib.xml", "cib-1.raw"):
                    (self.folder(node) / name).write_text(text)

        def having(self, pattern):
            return sorted({int(path.relative_to(tmp_path).parts[0]) for path in tmp_path.glob(f"*/{pattern}")})

        def enter(self, node):
            monkeypatch.setattr(stored_cib, "FILE", self.folder(node) / "cib.xml")

        def inspect(self, node, request):
            self.enter(node)
            return super().inspect(node, request) | {"cib": encode(stored_cib.read())}

        def serve(self, name, node, request):
            self.enter(node)
            operation, run = agent.HANDLERS[name]
            return encode(run("", decode(operation.request, request)))

        def cib_set_aside(self, node, request):
            return self.serve("cib-set-aside", node, request)

        def cib_delete(self, node, request):
            assert node not in self.members
            return self.serve("cib-delete", node, request)

    made = scripted(monkeypatch, Hosts)
    monkeypatch.setattr("corosyncctl.commands.nodes.Removal", Mock())
    monkeypatch.setattr(stored_cib.tools, "is_running", lambda: False)
    return made


def run(line):
    return main(line.split())


JOINING = {
    "another cluster's": ({1: OWN}, cib(4, 5, name="staging"), True),
    "a namesake's": ({1: OWN}, cib(4), True),
    "a former node's": ({2: OWN}, cib(1, 2, 3, 4, epoch=99), True),
    "the example's": ({1: OWN}, EXAMPLE, True),
    "a namesake's, for a cluster without resources": ({1: cib(1, 2, 3, resources=False)}, cib(4), True),
    "another cluster's, for one without a CIB": ({}, cib(4, name="staging"), True),
    "one with other nodes, for a cluster without a CIB": ({}, cib(4, 5), True),
    "the last copy": ({}, cib(1, 2, 3, 4), False),
    "the last copy, from before a renaming": ({}, cib(1, 2, 3, 4, name="old"), False),
    "the last copy, beside the example's": ({1: EXAMPLE}, cib(1, 4, name="debian"), False),
    "a namesake's, for a cluster without a CIB": ({}, cib(4), True),
    "the example's with resources, for a cluster without a CIB": ({}, cib(1), True),
    "the last copy, beside a reinstalled node's": ({1: cib(1, 2, 3, resources=False)}, cib(1, 2, 3, 4), False),
}


@pytest.mark.parametrize(("members", "joiner", "is_set_aside"), JOINING.values(), ids=JOINING)
def test_a_joining_host_keeps_only_the_last_copy(cluster, capsys, members, joiner, is_set_aside):
    cluster.store(members | {4: joiner})
    assert run(ADD) == run(ADD) == 0
    assert cluster.having("cib.bak*/cib.xml") == [4] * is_set_aside
    assert cluster.having("cib/*") == [*members, *[4] * (not is_set_aside)]
    assert ("/4/cib.bak" in capsys.readouterr().out) == is_set_aside


def test_a_skipped_node_may_have_the_cib(cluster):
    cluster.form(1, 2, 3, 4, 5)
    cluster.members.discard(3)
    cluster.store({6: cib(6)})
    assert (run("node add n6=192.0.2.6,198.51.100.6 --skip n3"), cluster.having("cib/*")) == (0, [])


def test_a_backup_counts_as_a_cib_and_an_earlier_one_is_not_overwritten(cluster):
    cluster.store({1: OWN})
    (cluster.folder(4) / "cib-7.raw").write_text(cib(4, 5))
    (cluster.folder(4, "cib.bak") / "cib.xml").write_text("earlier")
    assert run(ADD) == 0
    assert [cluster.having(each) for each in ("cib/*", "cib.bak/cib.xml", "cib.bak.2/cib-7.raw")] == [[1], [4], [4]]


def test_a_host_that_was_given_the_file_by_hand_still_loses_its_cib(cluster):
    cluster.files[4] = file_of(1, 2, 3, 4)
    cluster.store({1: OWN, 4: cib(1, 2, 3, 4, epoch=99)})
    assert (run(ADD), cluster.having("cib/*")) == (0, [1])


def test_a_stopped_node_that_is_added_again_keeps_the_latest_version(cluster):
    cluster.members.discard(3)
    cluster.store({1: OWN, 3: cib(1, 2, 3, 9, epoch=11)})
    assert (run("node add n3=192.0.2.3,198.51.100.3"), cluster.having("cib/*")) == (0, [1, 3])


def test_a_stopped_node_that_is_added_again_keeps_the_only_resources(cluster):
    cluster.members.discard(3)
    cluster.store({1: EXAMPLE, 3: cib(3)})
    assert (run("node add n3=192.0.2.3,198.51.100.3"), cluster.having("cib/*")) == (0, [1, 3])


@pytest.mark.parametrize(
    ("stored", "is_running", "is_refused"),
    [(cib(1, 2, 3, epoch=11), False, True), (cib(1, 2, 3, epoch=11), True, False), (OWN, False, False), (EXAMPLE, False, False)],
    ids=["later", "later than a live one", "the same", "the example's"],
)
def test_a_node_that_has_lost_its_file_does_not_lose_the_latest_version(cluster, capsys, stored, is_running, is_refused):
    cluster.members.discard(3)
    del cluster.files[3]
    cluster.store({1: OWN, 3: stored})
    inspect = cluster.inspect
    cluster.inspect = lambda node, request: inspect(node, request) | {"dependents": {"pacemaker_silent": is_running and node < 3}}
    assert run("node add n3=192.0.2.3,198.51.100.3") == is_refused
    assert cluster.having("cib/*") == ([1, 3] if is_refused else [1])
    assert ("n3 has a later Pacemaker configuration" in capsys.readouterr().err) == is_refused


@pytest.mark.parametrize(
    ("file", "kept"), [(None, [1]), (FILE.replace("name: test", "name: old"), [1, 3])], ids=["new", "renamed"]
)
def test_config_sync_treats_only_a_new_node_as_joining(cluster, file, kept):
    cluster.members.discard(3)
    cluster.files = {node: text for node, text in (cluster.files | {3: file}).items() if text}
    cluster.store({1: OWN, 3: cib(1, 2, 3, name="old")})
    assert (run("config sync --force"), cluster.having("cib/*")) == (0, kept)


@pytest.mark.parametrize(("stored", "kept"), [(cib(1, 2, 3, epoch=11), [1, 3]), (cib(3, 7), [1])], ids=["own", "foreign"])
def test_a_node_whose_damaged_file_is_repaired_keeps_the_latest_version(cluster, stored, kept):
    cluster.members.discard(3)
    cluster.files[3] = "totem: ["
    cluster.store({1: OWN, 3: stored})
    assert (run("config sync --force"), cluster.having("cib/*")) == (0, kept)


def test_the_cib_goes_before_any_file_changes(cluster):
    cluster.store({1: OWN, 4: cib(4, 5)})
    cluster.failing = {("cib-set-aside", 4)}
    assert (run(ADD), cluster.changes()) == (1, [("cib-set-aside", 4)])


@pytest.mark.parametrize("line", [ADD, REMOVE])
def test_a_dry_run_touches_no_cib(cluster, line):
    cluster.store({1: OWN, 3: OWN, 4: cib(4, 5)})
    assert (run(f"{line} --dry-run"), cluster.changes(), cluster.having("cib/*")) == (0, [], [1, 3, 4])


def test_a_host_whose_pacemaker_still_runs_is_refused(cluster, capsys):
    cluster.store({1: OWN, 4: cib(4, 5)})
    cluster.extra = {"dependents": {"pacemaker_silent": True}}
    assert (run(ADD), cluster.changes()) == (1, [])
    assert "Pacemaker is running on n4" in capsys.readouterr().err


NEW = {
    "a removed host": (setup_of(1), {1: OWN}, []),
    "hosts from two clusters": (setup_of(1, 2), {1: cib(1, 7), 2: cib(2, 8)}, []),
    "two hosts of a cluster without resources": (setup_of(1, 2), dict.fromkeys((1, 2), cib(1, 2, 3, resources=False)), []),
    "a host with an earlier version": (setup_of(1, 2), {1: cib(1, 2, epoch=11), 2: OWN}, [1]),
    "one host with resources, and the example": (setup_of(1, 2), {1: cib(1, name="debian"), 2: EXAMPLE}, [1]),
    "its own hosts": (setup_of(1, 2, 3), {1: OWN, 2: OWN, 3: OWN}, [1, 2, 3]),
    "its own hosts, under another name": (setup_of(1, 2, 3, name="other"), {1: OWN, 3: OWN}, [1, 3]),
    "its own hosts, after a renaming": (setup_of(1, 2, 3), {1: OWN, 3: cib(1, 2, 3, name="old")}, [1, 3]),
    "its own hosts, and others": (setup_of(1, 2, 3, 4, 5), {1: OWN, 4: EXAMPLE, 5: cib(5, 6)}, [1]),
}


@pytest.mark.parametrize(("line", "cibs", "kept"), NEW.values(), ids=NEW)
def test_setup_keeps_only_a_cib_of_its_own_hosts(cluster, line, cibs, kept):
    cluster.files, cluster.members, cluster.in_force = {}, set(), ""
    cluster.store(cibs)
    assert run(line) == run(line) == 0
    assert (cluster.having("cib/*"), cluster.having("cib.bak/cib.xml")) == (kept, sorted(cibs.keys() - kept))


DROPPING = {
    "one host of three is replaced": (setup_of(1, 2, 4), {1: OWN, 2: OWN}),
    "one host of two is replaced": (setup_of(1, 4), {1: cib(1, 2), 4: EXAMPLE}),
    "a host is dropped": (setup_of(1, 2, name="other"), {1: OWN, 2: OWN}),
    "a stale entry": (setup_of(1, 2, 3, 4), dict.fromkeys((1, 2, 3), cib(1, 2, 3, 9))),
    "the spare has resources": (setup_of(1, 2, 4), {1: OWN, 2: OWN, 4: cib(4, epoch=99)}),
    "only an earlier version fits": (setup_of(1, 2, 4), {1: cib(1, 2, epoch=9), 2: OWN}),
}


@pytest.mark.parametrize(("line", "cibs"), DROPPING.values(), ids=DROPPING)
def test_setup_does_not_drop_the_resources_of_the_cluster_that_its_hosts_come_from(cluster, capsys, line, cibs):
    cluster.members, cluster.in_force = set(), ""
    cluster.store(cibs)
    assert (run(line), cluster.changes()) == (1, [])
    assert "corosyncctl node remove and node add" in capsys.readouterr().err
    for node in cibs:
        shutil.rmtree(cluster.folder(node))
    assert run(line) == 0


def test_an_interrupted_setup_keeps_every_version_of_the_cib(cluster):
    cluster.files, cluster.members, cluster.in_force = {}, set(), ""
    cluster.store({1: OWN, 2: cib(1, 2, 3, epoch=11)})
    cluster.failing = {("write", 2)}
    assert run(setup_of(1, 2, 3, name="other")) == 1
    cluster.failing = set()
    assert (run(setup_of(1, 2, 3, name="other")), cluster.having("cib/*")) == (0, [1, 2])


@pytest.mark.parametrize("other", [cib(2), cib(1, 2, name="staging")], ids=["other nodes", "one common node"])
def test_setup_does_not_choose_between_two_clusters(cluster, capsys, other):
    cluster.files, cluster.members = {}, set()
    cluster.store({1: cib(1), 2: other})
    assert (run(setup_of(1, 2)), cluster.changes()) == (1, [])
    assert "n1 and n2 have the Pacemaker resources of different clusters" in capsys.readouterr().err


@pytest.mark.parametrize(("stored", "kept"), [(OWN, []), (cib(1), [1]), (EXAMPLE.replace("N1", "N9"), [1])])
def test_config_new_sets_aside_the_resources_of_other_nodes(cluster, monkeypatch, tmp_path, stored, kept):
    monkeypatch.setattr(source, "DEFAULT_FILES", (f"{tmp_path}/corosync.yaml", f"{tmp_path}/corosync.conf"))
    cluster.store({1: stored})
    cluster.enter(1)
    line = f"config new n1=192.0.2.1 --key-file {tmp_path}/key"
    assert (run(f"{line} --output {tmp_path}/draft.yaml"), cluster.having("cib/*")) == (0, [1])
    assert (run(line), cluster.having("cib/*")) == (0, kept)


def test_config_new_does_not_drop_the_resources_of_the_configured_cluster(cluster, monkeypatch, tmp_path, capsys):
    monkeypatch.setattr(source, "DEFAULT_FILES", (f"{tmp_path}/corosync.yaml", f"{tmp_path}/corosync.conf"))
    (tmp_path / "corosync.yaml").write_text(FILE)
    cluster.store({1: OWN})
    cluster.enter(1)
    assert run(f"config new --force n1=192.0.2.1 n2=192.0.2.2 --key-file {tmp_path}/key") == 1
    assert (cluster.having("cib/*"), (tmp_path / "corosync.yaml").read_text()) == ([1], FILE)
    assert "a cluster with n3" in capsys.readouterr().err


STAYING = {
    "the same": (OWN, True),
    "a later version": (cib(1, 2, 3, epoch=11), True),
    "a later version, under a new name": (cib(1, 2, 3, name="new", epoch=11), True),
    "an earlier version": (cib(1, 2, 3, epoch=9), False),
    "none": (None, False),
    "the example's": (EXAMPLE, False),
    "a reinstalled node's": (cib(1, 2, 3, epoch=50, resources=False), False),
    "a namesake's": (cib(8, 9, epoch=50), False),
}


@pytest.mark.parametrize(("staying", "is_deleted"), STAYING.values(), ids=STAYING)
def test_a_removed_host_keeps_only_the_last_current_copy(cluster, capsys, staying, is_deleted):
    cluster.store({3: OWN} | ({2: staying} if staying else {}))
    (cluster.folder(3, "pengine") / "pe-input-1.bz2").touch()
    assert run(REMOVE) == 0
    assert [3 in cluster.having(each) for each in ("cib/cib.xml", "cib/*", "pengine/*")] == [not is_deleted] * 3
    assert ("because no remaining node has that version" in capsys.readouterr().out) != is_deleted


@pytest.mark.parametrize("nodes", [(3,), (3, 7)])
def test_a_removed_host_keeps_the_cib_of_another_cluster_with_the_same_name(cluster, nodes):
    cluster.store({1: OWN, 3: cib(*nodes, epoch=2)})
    assert (run(REMOVE), cluster.having("cib/*")) == (0, [1, 3])


def test_a_removed_host_loses_its_cib_if_the_last_node_has_already_forgotten_it(cluster):
    cluster.form(1, 2)
    cluster.store({1: cib(1, epoch=11), 2: cib(1, 2)})
    assert (run("node remove n2"), cluster.having("cib/*")) == (0, [1])


@pytest.mark.parametrize("nodes", [(3,), (3, 7)])
def test_a_removal_spares_a_host_that_now_belongs_to_another_cluster_with_the_same_name(cluster, capsys, nodes):
    cluster.members.discard(3)
    cluster.files[3] = file_of(*nodes)
    assert (run(REMOVE), cluster.changes()) == (1, [])
    assert "belongs to another cluster; to leave that host alone, add --skip n3" in capsys.readouterr().err
    assert (run(f"{REMOVE} --skip n3"), cluster.files[3]) == (0, file_of(*nodes))


@pytest.mark.parametrize(
    "file", [FILE.replace("name: n", "name: old"), FILE.replace("192.0.2", "10.0.0")], ids=["names", "addresses"]
)
def test_a_removal_accepts_a_host_whose_file_is_out_of_date(cluster, file):
    cluster.members.discard(3)
    cluster.files[3] = file
    assert (run(REMOVE), 3 in cluster.files) == (0, False)


@pytest.mark.parametrize("nodes", [(3, 7), (1, 3, 7)])
def test_a_removal_deletes_only_this_clusters_versions_that_were_set_aside(cluster, nodes):
    cluster.store({1: OWN, 3: OWN})
    for name, text in {"cib.bak": cib(*nodes, epoch=2), "cib.bak.2": cib(1, 3, epoch=2)}.items():
        (cluster.folder(3, name) / "cib.xml").write_text(text)
    assert (run(REMOVE), cluster.having("cib.bak/*"), cluster.having("cib.bak.2")) == (0, [3], [])


def test_a_removal_deletes_the_files_of_cibsecret_that_another_node_has(cluster, capsys):
    cluster.store({1: OWN, 2: OWN, 3: OWN})
    for node, resource in ((2, "power"), (3, "power"), (3, "unsynced")):
        (cluster.folder(node, f"lrm/secrets/{resource}") / "password").write_text("secret")
    assert (run(REMOVE), cluster.having("lrm/secrets/power/*"), cluster.having("lrm/secrets/unsynced/*")) == (0, [2], [3])
    assert "lrm/secrets/unsynced/password, which no remaining node has" in capsys.readouterr().out


def test_a_dry_run_announces_the_deletion(cluster, capsys):
    cluster.store({1: OWN, 3: OWN})
    assert run(f"{REMOVE} --dry-run") == 0
    assert "The Pacemaker configuration of n3 would be deleted." in capsys.readouterr().out
    cluster.store({3: cib(1, 2, 3, epoch=11)})
    assert run(f"{REMOVE} --dry-run") == 0
    assert "n3 would keep its Pacemaker configuration" in capsys.readouterr().out


def test_a_rerun_of_an_interrupted_removal_deletes_the_cib(cluster):
    cluster.store({1: OWN, 3: OWN})
    cluster.failing = {("cib-delete", 3)}
    assert run(REMOVE) == 1
    cluster.failing = set()
    assert (run(REMOVE), cluster.having("cib/*")) == (0, [1])


def test_a_named_instance_leaves_the_hosts_cib_alone(cluster, monkeypatch):
    cluster.store({1: OWN})
    cluster.enter(1)
    copy = stored_cib.read()
    monkeypatch.setenv("COROSYNC_INSTANCE", "other")
    assert (stored_cib.set_aside(), stored_cib.delete([copy]), cluster.having("cib/cib.xml")) == (None, False, [1])
