"""Finds the logging calls in the daemon's source."""

import ast
from functools import cache

from corosyncd.log.levels import WORDS
from tests.support.checkout import ROOT

SOURCE = ROOT / "corosyncd"


@cache
def calls():
    """The event name, the field names and the level of each logging call."""
    found = []
    for path in SOURCE.rglob("*.py"):
        source = path.read_text()
        bound = {}
        for node in ast.walk(ast.parse(source)) if "log" in source else ():
            match node:
                case ast.Assign([ast.Name(variable)], ast.Call(ast.Attribute(attr="bind"), [], keywords)):
                    bound[variable] = keywords
                case ast.Call(ast.Attribute(receiver, method), [*_, name], keywords) if method in (*WORDS, "log"):
                    logger = ast.unparse(receiver)
                    fields = {keyword.arg for keyword in keywords + bound.get(logger, [])} - {"subsystem"}
                    if ("log" in logger or logger in bound) and "message" not in fields:
                        names = [name.body, name.orelse] if isinstance(name, ast.IfExp) else [name]
                        found += [(each.value, fields, method) for each in names]
    return found
