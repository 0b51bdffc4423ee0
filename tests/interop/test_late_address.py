"""A start before the host has its address. In a namespace, so that nothing sent from or to that address leaves the host."""

import sys

import pytest

from corosynclab.lab import ENCRYPTED_KNET
from tests.interop.labs import new_lab


@pytest.mark.parametrize(("transport", "local_node"), [("knet", "2"), ("udpu", "node2"), ("udp", "node2")])
def test_a_missing_address_is_named_and_the_node_joins_once_it_has_it(transport, local_node):
    with new_lab(2, totem=ENCRYPTED_KNET if transport == "knet" else {"transport": transport}) as lab:
        late = lab[2]
        lab.configure(late, system={"local_node": local_node})
        address = late.run("ip", "-4", "-brief", "address", "show", "eth0").stdout.split()[2]
        late.run("ip", "address", "del", address, "dev", "eth0")
        assert f"this host does not have the address {late.address} yet" in late.run(*late.command("-t")).stderr
        for node in lab:
            node.start()
        late.wait_members({2})
        late.run("ip", "address", "add", address, "dev", "eth0")
        lab.wait_ring({1, 2})


ANY_ADDRESS = "echo 1 | tee /proc/sys/net/ipv4/ip_nonlocal_bind /proc/sys/net/ipv6/ip_nonlocal_bind"
ELSEWHERE = """import sys
from corosyncd.config.addresses import is_elsewhere
print(*filter(is_elsewhere, sys.argv[1:]))
print(*(each for each in sys.argv[1:] if is_elsewhere(each, only_up=False)))
"""


@pytest.mark.parametrize("transport", ["udpu", "udp"])
def test_a_node_that_could_be_quorate_alone_waits_although_any_address_can_be_bound(transport):
    with new_lab(2, totem={"transport": transport}, quorum={"two_node": 1, "wait_for_all": 0}) as lab:
        late = lab[2]
        lab.configure(late, system={"local_node": "node2"})
        address = late.run("ip", "-4", "-brief", "address", "show", "eth0").stdout.split()[2]
        late.run("sh", "-ec", f"{ANY_ADDRESS}; ip address del {address} dev eth0")
        assert f"{late.address} yet; the daemon waits for it" in late.run(*late.command("-t")).stderr
        for node in lab:
            node.start()
        late.wait_logged(f"this host to get the address {late.address}")
        late.run("ip", "address", "add", address, "dev", "eth0")
        lab.wait_ring({1, 2})


@pytest.mark.parametrize("setting", ["true", ANY_ADDRESS])
def test_an_address_is_local_only_if_an_interface_has_it(setting):
    script = """ip link add here type veth peer name there; ip link add off type veth peer name far
        echo 1000 >/proc/sys/net/ipv6/conf/here/dad_transmits; ip link set here up; ip link set there up
        ip address add 192.0.2.1/24 dev here; ip address add 192.0.2.2/24 dev here label here:1
        ip address add 2001:db8::1/64 dev here nodad; ip address add fe80::1/64 dev here nodad
        ip address add 2001:db8::7/64 dev here; ip address add 198.51.100.1 dev off"""
    local = ["127.0.0.1", "127.0.3.4", "::1", "192.0.2.1", "192.0.2.2", "2001:DB8:0::1", "fe80::1%here"]
    foreign = ["192.0.2.3", "192.0.2.255", "2001:db8::2", "2001:db8::7", "fe80::1%there"]
    with new_lab(1) as lab:
        lab[1].run("sh", "-ec", f"{setting}; {script}")
        lines = lab[1].run(sys.executable, "-c", ELSEWHERE, *local, *foreign, "198.51.100.1").stdout.splitlines()
    assert [line.split() for line in lines] == [[*foreign, "198.51.100.1"], foreign]
