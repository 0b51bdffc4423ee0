"""Every field of the ring has one owner."""

import ast
import re
from pathlib import Path

MODULES = sorted((Path(__file__).parents[3] / "corosyncd/totem").rglob("*.py"))
INTERFACE = {"corosyncd.totem.protections.protections", "corosyncd.totem.protections.view"}


def foreign_assignments(source):
    nodes = list(ast.walk(ast.parse(source)))
    stores = [ast.unparse(node) for node in nodes if isinstance(node, ast.Attribute) and isinstance(node.ctx, ast.Store)]
    own = {*stores, *(f"self.{ast.unparse(node.target)}" for node in nodes if isinstance(node, ast.AnnAssign))}
    return [store for store in stores if f"self.{store.rpartition('.')[2]}" not in own and "statistics." not in store]


def test_modules_assign_only_their_own_fields():
    assert foreign_assignments("self.a = other.a = 1; state.token.b += 1") == ["state.token.b"]
    assert len(MODULES) > 30
    foreign = [(path.name, store) for path in MODULES for store in foreign_assignments(path.read_text())]
    # The quarantine's records are plain data, which belongs to its decisions. Only a transition changes the state.
    records = [
        store for name, store in foreign if name == "decisions.py" and re.search(r"\b(record|stay|_count|_quarantine)\b", store)
    ]
    assert [each for each in foreign if each[1] not in records] == []
    assert {store.rpartition(".")[2] for store in records}.isdisjoint({"state", "since", "stay"})


def reached_through(source, name):
    """Return the attribute chains that continue past ``name`` and one of its attributes, or end in a private one."""
    chains = [ast.unparse(node).split(".") for node in ast.walk(ast.parse(source)) if isinstance(node, ast.Attribute)]
    tails = [chain[chain.index(name) + 1 :] for chain in chains if name in chain]
    return [".".join(tail) for tail in tails if len(tail) > 1 or (tail and tail[0].startswith("_"))]


def test_protocol_uses_only_the_interface_of_the_protections():
    assert reached_through("state.protections.a(); protections._b; state.protections.c.d()", "protections") == ["_b", "c.d"]
    for path in [path for path in MODULES if "protections" not in path.parts]:
        source = path.read_text()
        imported = {node.module for node in ast.walk(ast.parse(source)) if isinstance(node, ast.ImportFrom)}
        inner = {module for module in imported if ".protections" in module} - INTERFACE
        assert (path.name, inner, reached_through(source, "protections")) == (path.name, set(), [])


def test_only_the_decisions_change_a_nodes_state():
    changing = [path.name for path in MODULES if ".apply(Event." in path.read_text()]
    deciding = re.compile(r"quarantine\.(suspect|release|adopt|review)\(")
    assert changing == ["decisions.py"]
    assert [path.name for path in MODULES if "detectors" in path.parts and deciding.search(path.read_text())] == []
