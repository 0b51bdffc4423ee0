"""Rolling upgrades from the real code of 1.3.0, and rollbacks to it."""

import pytest

from libcpg.replication import Entry
from libcpg.replication.dictionary_state import write_command
from libcpg.replication.managed_state import ManagedState
from tests.simulation.replication.steps import ask, read, submit, write
from tests.simulation.replication.world import World


@pytest.mark.extensive
@pytest.mark.parametrize("order", [(1, 2, 3), (3, 2, 1)], ids=["leader first", "leader last"])
@pytest.mark.parametrize("end", [World.stop, World.kill, World.erase])
def test_upgrade_and_rollback_keep_keys_and_tokens(end, order, tmp_path, caplog):
    world, tokens, keys = World(3, machine=ManagedState, old=order, directory=tmp_path), [], []
    for node in order * 2:
        keys.append(str(len(keys)))
        submit(world, node, write_command(keys[-1], b"value"))
        end(world, node)
        world.old ^= {node}
        world.start(node)
        assert read(world, node) == b""
        tokens += [ask(world, each, f"{keys[-1]} {each}", waits=False).token for each in order]
    assert sorted(set(tokens) - {0}) == tokens
    assert write(world, 1, "own", b"", ephemeral=True) == b""
    assert [world[1].state.entry(key) for key in keys] == [Entry(b"value", int(key) + 1, None) for key in keys]
    assert [each.message for each in caplog.records if each.levelname == "ERROR"] == []
