"""An optional engine that keeps failing is disabled, and the node stays up."""

import struct

import pytest

from coroipc.caller import BlockingCaller
from coroipc.errors import LibraryError
from corosynclab import Lab, wait_until
from corosynclab.faults import kill, pause
from libcmap import Cmap
from tests.cluster.steps import crash_three_times, ctl
from tests.support.series import series


@pytest.mark.parametrize("engine", series(["tests.cluster.stopping_engine:Stopping", "docs.examples.engine:Example"], 0, in_ci=1))
def test_third_crash_disables_loadable_engine(engine):
    name = engine.partition(":")[2].lower()
    with Lab(2, engines=[{"name": name, "import": engine, "id": 8}]) as lab:
        lab.start()
        node = lab[1]
        with node.quorum() as quorum:
            crash_three_times(node, name)
            node.wait_logged(f"Engine {name} is disabled")
            lab[2].stop()
            node.next_membership(quorum, {1})
            lab.start(2)
            node.next_membership(quorum, {1, 2}, quorate=True)
        assert f"engine {name} is disabled" in ctl(node, "status")[1]
        with pytest.raises(LibraryError, match=f"nothing listens on the socket '{name}@"):
            BlockingCaller(name, instance=node.instance)


@pytest.mark.extensive
@pytest.mark.parametrize(("policy", "is_disabled"), [({}, True), ({"crash_policy": "restart"}, False)])
def test_an_engine_continues_after_lost_messages_only_on_request(policy, is_disabled):
    with Lab(2, engines=[{"name": "example", "import": "docs.examples.engine:Example", "id": 8, **policy}]) as lab:
        lab.start()
        node = lab[1]
        pause(pid := node.pid_of("example"))
        with BlockingCaller("example", instance=lab[2].instance) as caller, node.connect(Cmap) as cmap:
            caller.call(struct.pack("<i4xi4x", 0, 20) + b"lost")
            wait_until(lambda: cmap.get("runtime.services.example.0.rx") == 1, "the message to reach the paused engine")
        kill(pid)
        node.wait_logged("Engine example is disabled" if is_disabled else "Engine example is back")
        node.wait_logged("may have lost 1 message")
        assert ("engine example is disabled" in ctl(node, "status")[1]) == is_disabled
