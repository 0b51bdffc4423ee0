"""Checks the output of ``corosyncctl … --json`` against the documented shapes."""

import json
from typing import Literal, NotRequired, get_args, get_origin, get_type_hints, is_typeddict

from devtools.json_outputs import OUTPUTS
from devtools.json_outputs.diagnosis import Event


def deviations(value, kind, path="$"):
    """Yield each missing field, undocumented field and wrong type."""
    origin, arguments = get_origin(kind), get_args(kind)
    if is_typeddict(kind) and isinstance(value, dict):
        hints = get_type_hints(kind, include_extras=True)
        for name, hint in hints.items():
            if name in value:
                yield from deviations(value[name], hint, f"{path}.{name}")
            elif get_origin(hint) is not NotRequired:
                yield f"{path}.{name} is missing"
        yield from (f"{path}.{name} is not documented" for name in value if name not in hints and kind is not Event)
    elif origin in (list, dict) and isinstance(value, origin):
        for key, item in value.items() if origin is dict else enumerate(value):
            yield from deviations(item, arguments[-1], f"{path}[{key}]")
    elif arguments and origin not in (list, dict, Literal):
        yield from min((list(deviations(value, each, path)) for each in arguments), key=len)
    elif not (value in arguments if origin is Literal else type(value) is kind or (kind, type(value)) == (float, int)):
        yield f"{path} is {value!r}, not {kind}"


def checked(command, line):
    """Parse one line of the command's output, assert that it has the documented shape, and return it."""
    words = command.split()
    name = max((name for name in OUTPUTS if name.split()[0] == words[0] and set(name.split()) <= set(words)), key=len)
    value = json.loads(line)
    assert list(deviations(value, OUTPUTS[name])) == [], command
    return value
