"""On udp and udpu, no frame that corosyncd originates needs IP fragments, and Corosync's larger ones are accepted."""

import pytest

from corosyncd.totem.wire import ENCAPSULATED, MCAST
from corosynclab import DEADLINE
from libcpg import ConfigurationChange, Cpg, Deliver
from tests.interop.labs import new_lab, use_ipv6

pytestmark = pytest.mark.interop

MESSAGE = bytes(range(250)) * 20
OUTSIDE_RECOVERY = f"udp length > 1000 @th,{8 * (8 + MCAST.offsets['encapsulated'])},8 != {ENCAPSULATED}"


def delivered(client):
    return next(event.data for event in client.events(DEADLINE) if isinstance(event, Deliver))


def fragments_for_a_recovery(lab):
    """Make node 1 send a message that reaches node 2 only in a recovery, and count its IP fragments."""
    lab.disable_offload()
    lab.start()
    with lab[1].connect(Cpg, timeout=DEADLINE) as sender, lab[2].connect(Cpg, timeout=DEADLINE) as receiver:
        sender.join("sizes")
        receiver.join("sizes")
        next(each for each in sender.events(DEADLINE) if isinstance(each, ConfigurationChange) and len(each.members) == 2)
        lab[2].faults.rule(f"{OUTSIDE_RECOVERY} drop")
        sender.mcast(MESSAGE)
        assert delivered(sender) == MESSAGE
        lab[1].run("corosync-cmapctl", "-s", "runtime.force_gather", "str", "yes")
        assert delivered(receiver) == MESSAGE
    counters = lab[1].run("nstat", "-asz", "IpFragCreates", "Ip6FragCreates").stdout.splitlines()[1:]
    assert len(counters) == 2
    return sum(int(line.split()[1]) for line in counters)


@pytest.mark.parametrize("transport", ["udp", "udpu"])
@pytest.mark.parametrize("version", ["ipv4", "ipv6"])
def test_recovery_frames_fit_the_mtu(transport, version):
    with new_lab(2, totem={"transport": transport, "ip_version": version}) as lab:
        if version == "ipv6":
            use_ipv6(lab)
        assert fragments_for_a_recovery(lab) == 0


def test_fragmented_recovery_frames_of_corosync_are_accepted():
    with new_lab(2, totem={"transport": "udpu"}, upstream=(1,)) as lab:
        assert fragments_for_a_recovery(lab) > 0
