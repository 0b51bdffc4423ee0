"""Names resolve as in upstream's totemip_parse, wherever a configuration may have one."""

import socket
from dataclasses import replace

import pytest

from corosyncctl.diagnose.collect import network
from corosyncd.config.load import THIS_HOST, load
from corosyncd.config.resolver import SystemResolver, lookup

HOSTS_FILE = {
    "four": ["192.0.2.1"],
    "six": ["2001:db8::6"],
    "both": ["192.0.2.2", "2001:db8::2", "192.0.2.3", "2001:db8::3"],
    "group": ["239.1.2.3"],
}
DNS = {"four": ["2001:db8::99"], "six": ["192.0.2.99"]}


@pytest.fixture(autouse=True)
def name_service(monkeypatch):
    """``hosts: files dns``: the first source that has an address of the requested family decides."""
    real = socket.getaddrinfo

    def getaddrinfo(name, port, family=socket.AF_UNSPEC, type=0, proto=0, flags=0):
        if name == "unanswered":
            raise socket.gaierror(socket.EAI_AGAIN, "Temporary failure in name resolution")
        for source in (HOSTS_FILE, DNS):
            found = [(socket.AF_INET6 if ":" in each else socket.AF_INET, each) for each in source.get(name, ())]
            if found := [(own, type, 0, "", (address, 0)) for own, address in found if family in (own, socket.AF_UNSPEC)]:
                return found
        return real(name, port, family, type, proto, socket.AI_NUMERICHOST)

    monkeypatch.setattr(socket, "getaddrinfo", getaddrinfo)


def loaded(tmp_path, totem, node, own_address):
    file = tmp_path / "corosync.yaml"
    file.write_text(f"totem: {{version: 2, cluster_name: c, {totem}}}\nnodelist: {{node: [{{{node}}}]}}\n")
    host = replace(THIS_HOST, name=lambda: "elsewhere", addresses=lambda: [own_address], is_elsewhere=lambda _: False)
    host = replace(host, state_directory=lambda: str(tmp_path))
    outcome = load(str(file), host=host)
    assert outcome.errors == []
    return outcome


@pytest.fixture(autouse=True)
def no_reverse_names(monkeypatch):
    monkeypatch.setattr(SystemResolver, "reverse", lambda _self, _address: None)


@pytest.mark.parametrize(
    ("ip_version", "expected"),
    [
        ("ipv6-4", ["192.0.2.1", "2001:db8::6", "2001:db8::2"]),
        ("ipv4-6", ["192.0.2.1", "2001:db8::6", "192.0.2.2"]),
        ("ipv4", ["192.0.2.1", "192.0.2.99", "192.0.2.2"]),
        ("ipv6", ["2001:db8::99", "2001:db8::6", "2001:db8::2"]),
    ],
)
def test_the_hosts_file_decides_unless_it_lacks_the_only_allowed_family(ip_version, expected):
    names = ("four", "six", "both")
    assert [SystemResolver(ip_version).lookup(name) for name in names] == expected
    assert [lookup(name, ip_version) for name in names] == expected


def test_silent_name_servers_are_told_from_an_unknown_name():
    with pytest.raises(TimeoutError):
        SystemResolver("ipv6-4").lookup("unanswered")
    assert SystemResolver("ipv6-4").lookup("unknown") is None


def test_the_local_node_is_found_by_an_address_of_either_family(tmp_path):
    outcome = loaded(tmp_path, "transport: udpu, ip_version: ipv4", "ring0_addr: both, nodeid: 1", "2001:db8::3")
    assert outcome.local.address == "192.0.2.2"


def test_a_node_id_is_derived_from_the_ipv4_address_on_an_ipv6_ring(tmp_path):
    local = loaded(tmp_path, "transport: udpu", "ring0_addr: both", "2001:db8::2").local
    assert (local.address, local.node_id) == ("2001:db8::2", 0xC0000202)


def test_the_multicast_group_may_be_a_name(tmp_path):
    outcome = loaded(tmp_path, "transport: udp, interface: {mcastaddr: group}", "ring0_addr: four", "192.0.2.1")
    assert outcome.settings["udp"]["address"] == "239.1.2.3"


@pytest.mark.parametrize(("ip_version", "address"), [("ipv6-4", "2001:db8::2"), ("ipv4", "192.0.2.2")])
def test_diagnosis_pings_the_address_that_the_daemon_uses(monkeypatch, ip_version, address):
    pinged = []
    monkeypatch.setattr(network.shutil, "which", lambda name: name)
    monkeypatch.setattr(network, "output_of", lambda command, *_, **__: pinged.append(command[-1]))
    network.ping_all([("node", "both", 1500)], ip_version=ip_version)
    assert pinged == [address, address]
