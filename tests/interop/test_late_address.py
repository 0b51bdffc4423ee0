"""A start before the host has its address. In a namespace, so that nothing sent from or to that address leaves the host."""

from corosynclab import Lab


def test_a_missing_address_is_named_and_the_node_joins_once_it_has_it():
    with Lab(2, namespaces=True) as lab:
        late = lab[2]
        lab.configure(late, system={"local_node": "2"})
        address = late.run("ip", "-4", "-brief", "address", "show", "eth0").stdout.split()[2]
        late.run("ip", "address", "del", address, "dev", "eth0")
        assert f"this host does not have the address {late.address} yet" in late.run(*late.command("-t")).stderr
        for node in lab:
            node.start()
        late.wait_members({2})
        late.run("ip", "address", "add", address, "dev", "eth0")
        late.wait_members({1, 2})
