"""The checkers are independent of the code that they judge."""

import ast
from pathlib import Path

import corosyncsim
from devtools.lab import group_deliveries


def test_checkers_take_only_data_types_from_the_daemon():
    """An oracle that shares a rule or a constant with the code under test changes along with its bugs."""
    package = Path(corosyncsim.__file__).parent
    others = package / "model/recorder.py", Path(group_deliveries.__file__)
    imported = {
        alias.name
        for path in (*package.glob("checkers/*.py"), *package.glob("record/*.py"), *others)
        for node in ast.walk(ast.parse(path.read_text()))
        if isinstance(node, ast.ImportFrom) and (node.module or "").startswith("corosyncd")
        for alias in node.names
    }
    assert imported == {"Configuration", "ConfigurationKind", "LogEvent", "RingId", "TotemConfig", "Value"}
