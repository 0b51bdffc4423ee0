"""A loadable engine behaves the same in the pure and the compiled build, and under the API's former names."""

from array import array

import pytest

from corosyncd.engines.api import HEADER_SIZE, Description, Engine, MulticastClass, Unconfirmed
from corosyncd.engines.testing import Cluster, Node


class Loadable(Engine):
    description = Description("loadable", 8, "loadable", "", 1, 1, {0}, tracked=["a."])


def test_former_names_warn_and_reach_the_current_ones():
    def run_former_engine():
        class Former(Engine):
            description = Description("former", 8, "former", "", 1, 1, {0}, unanswered={0}, open_during_sync=1)

            def __init__(self, host, kept=None):
                super().__init__(host, kept=kept)

            def sync_step(self):
                self.host.keep(b"%d" % self.host.room())
                self.host.sync_step_done()
                return True

            def reports_quorum(self, request_id):
                return True

        return Former.description, Cluster(Former, [1])[1].host

    with pytest.warns(DeprecationWarning, match="is deprecated") as caught:
        description, host = run_former_engine()
    assert (host.saved_state, host.said) == (b"%d" % host.free_room, ["sync_process_done"])
    assert description.one_way == {0}
    assert description.serves_during_sync is True
    assert {warning.filename for warning in caught} == {__file__}
    assert [str(warning.message).partition(" is deprecated")[0] for warning in caught] == [
        "Description.unanswered",
        "Description.open_during_sync",
        "Engine.sync_step",
        "Engine.reports_quorum",
        "the argument kept",
        "host.keep",
        "host.room",
        "host.sync_step_done",
    ]


@pytest.mark.parametrize("positional", [False, True])
def test_orders_warns_and_sets_control_messages(positional):
    functions = {0: Unconfirmed.REPEATED}
    required = ("former", 8, "former", "")
    arguments, keywords = ((1, 0, (), (), False, 1, (), functions), {}) if positional else ((), {"orders": functions})
    with pytest.warns(DeprecationWarning, match="Description.orders is deprecated; use control_messages") as caught:
        description = Description(*required, *arguments, **keywords)
    assert description.control_messages == description.orders == functions
    assert [warning.filename for warning in caught] == [__file__]


def test_description_holds_the_declared_types():
    assert (type(Loadable.description.flow_controlled), Loadable.description.tracked) == (frozenset, ("a.",))


def test_arguments_arrive_with_the_declared_types():
    node = Node(Loadable, 1)
    host = node.engine.host
    host.save_state(blob=bytearray(b"state"))
    host.respond(node.connect(), memoryview(b"reply"))
    host.multicast(0, [array("H", [257])], int(MulticastClass.SYNC))
    host.set_quorate(1, [1], (1, 10))
    assert repr((node.host.saved_state, node.host.responses[0][1])) == "(b'state', b'reply')"
    ((kind, message),) = node.host.multicasts
    assert kind is MulticastClass.SYNC
    assert message[HEADER_SIZE:] == b"\1\1"
    assert list(map(str, node.host.quorate[0])) == ["True", "(1,)", "1.a"]


@pytest.mark.parametrize("arguments", [(5,), ("text",), (b"", b""), ()])
def test_wrong_arguments_raise_type_error(arguments):
    with pytest.raises(TypeError):
        Node(Loadable, 1).engine.host.save_state(*arguments)


def test_attributes_follow_the_host():
    node = Node(Loadable, 1)
    assert node.engine.host.in_sync
    node.host.in_sync = False
    assert not node.engine.host.in_sync
