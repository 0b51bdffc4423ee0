"""Sphinx extension that generates the reference for ``--json`` from ``devtools.json_outputs``."""

from __future__ import annotations

import ast
import json
from collections.abc import Iterator
from types import NoneType
from typing import Any, Final, Literal, NotRequired, get_args, get_origin, get_type_hints, is_typeddict

from docutils import nodes
from sphinx.application import Sphinx
from sphinx.pycode import ModuleAnalyzer
from sphinx.util.docutils import SphinxDirective

from devtools import json_outputs
from devtools.json_outputs import cluster, configuration, diagnosis

_MODULES: Final = (cluster, configuration, diagnosis)
"""Modules that define base classes come first."""

_SCALARS: Final = {bool: "boolean", int: "integer", float: "number", str: "string", NoneType: "null"}


def _describe(kind: Any, used: list[Any]) -> str:
    """Return a type in Markdown, and add the objects that it mentions to ``used``."""
    origin, arguments = get_origin(kind), get_args(kind)
    if is_typeddict(kind):
        used += [kind] * (kind not in used)
        return f"[{kind.__name__}](#json-{kind.__name__.lower()})"
    if origin is Literal:
        return " or ".join(f"`{json.dumps(value)}`" for value in arguments)
    if origin is NotRequired:
        return f"{_describe(arguments[0], used)}; optional"
    if origin in (list, dict):
        item = _describe(arguments[-1], used)
        return f"{'array' if origin is list else 'object'} of {f'({item})' if ' or ' in item else item}"
    return " or ".join(_describe(each, used) for each in arguments) if arguments else _SCALARS[kind]


def _meanings() -> dict[str, dict[str, str]]:
    """Return each class's field docstrings. Inherited ones are found in the source, because a TypedDict has no bases."""
    found: dict[str, dict[str, str]] = {}
    for module in _MODULES:
        analyzer = ModuleAnalyzer.for_module(module.__name__)
        docs = analyzer.find_attr_docs()
        for node in ast.parse(analyzer.code).body:
            if isinstance(node, ast.ClassDef):
                inherited = {name: text for base in node.bases for name, text in found.get(ast.unparse(base), {}).items()}
                own = {name: " ".join(lines).strip() for (kind, name), lines in docs.items() if kind == node.name}
                found[node.name] = inherited | own
    return found


def _markdown() -> Iterator[str]:
    used: list[Any] = []
    yield "## Commands\n\n| Command | Each line |\n|---|---|"
    yield from (f"| `{command}` | {_describe(kind, used)} |" for command, kind in json_outputs.OUTPUTS.items())
    meanings = _meanings()
    for kind in used:  # The loop appends the types that the fields refer to.
        yield f"\n(json-{kind.__name__.lower()})=\n## {kind.__name__}\n\n{kind.__doc__}\n"
        yield "| Field | Type | Meaning |\n|---|---|---|"
        for name, hint in get_type_hints(kind, include_extras=True).items():
            yield f"| `{name}` | {_describe(hint, used)} | {meanings[kind.__name__][name]} |"


class JsonOutputs(SphinxDirective):
    """A table of the commands, and a section for each object."""

    def run(self) -> list[nodes.Node]:
        for module in (json_outputs, *_MODULES):
            self.env.note_dependency(str(module.__file__))
        return self.parse_text_to_nodes("\n".join(_markdown()), allow_section_headings=True)


def setup(app: Sphinx) -> None:
    app.add_directive("json-outputs", JsonOutputs)
