"""Redirects a built-in function for simulated code, wherever the program has stored a reference to it.

Assigning to ``time.monotonic`` would miss ``from time import monotonic``, default arguments and a dataclass's
``default_factory``. freezegun searches the modules for such references, which finds only the first kind. time-machine changes the
function object itself, but only for the time of day. This module does that for any function of a C module.

CPython calls such a function as ``definition->function(self, arguments...)``, where ``self`` is its module. The object is given
another definition, whose C function is the interpreter's own "call this object", and a callable ``self``. No ctypes callback is
involved, so exceptions propagate as usual. Both fields are written at once under the GIL, so other threads can keep calling.

The C API has no such function for ``METH_FASTCALL`` without keywords. That kind of function is first given the entry point of the
kind with keywords, which suits either definition, because a C function ignores a further argument.
"""

from __future__ import annotations

import ctypes
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from importlib import import_module
from types import BuiltinFunctionType, ModuleType
from typing import Any, Final, NamedTuple

from corosyncsim.applications.sandbox import SimulationError, this_thread

Replacement = Callable[..., object]
"""Takes the simulation's loop, the real function, and the caller's arguments."""

_VARARGS, _KEYWORDS, _NOARGS, _ONE_ARGUMENT, _FASTCALL = 0x1, 0x2, 0x4, 0x8, 0x80
_CALLERS: Final = {
    _NOARGS: "PyObject_CallObject",
    _VARARGS: "PyObject_CallObject",
    _VARARGS | _KEYWORDS: "PyObject_Call",
    _ONE_ARGUMENT: "PyObject_CallOneArg",
    _FASTCALL | _KEYWORDS: "PyObject_Vectorcall",
}
"""The function of the C API that has the signature of each calling convention."""


class _Definition(ctypes.Structure):
    """``PyMethodDef``."""

    _fields_ = (("name", ctypes.c_void_p), ("function", ctypes.c_void_p), ("flags", ctypes.c_int), ("doc", ctypes.c_void_p))


class _Target(ctypes.Structure):
    """The fields of ``PyCFunctionObject`` that follow the object's header."""

    _fields_ = (("definition", ctypes.POINTER(_Definition)), ("self", ctypes.c_void_p))


class _Function(ctypes.Structure):
    """``PyCFunctionObject`` without its header."""

    _fields_ = (("target", _Target), ("module", ctypes.c_void_p), ("weak", ctypes.c_void_p), ("vectorcall", ctypes.c_void_p))


class _State(NamedTuple):
    target: _Target
    vectorcall: int | None


_new_function: Final = ctypes.PYFUNCTYPE(ctypes.py_object, ctypes.POINTER(_Definition), ctypes.py_object, ctypes.c_void_p)(
    ("PyCFunction_NewEx", ctypes.pythonapi)
)
_originals: Final[dict[int, _State]] = {}
"""By the function's id, since its hash changes with its target."""


class Redirections:
    """Replacements for built-in functions, by names such as ``os.kill``. Those that this build of Python lacks are skipped."""

    def __init__(self, replacements: Mapping[str, Replacement]) -> None:
        self._pending = dict(replacements)
        self._changes: list[tuple[_Function, _State]] = []

    def _find_functions(self) -> None:
        """A function that the test itself has replaced is left alone, and looked for again the next time."""
        for name in list(self._pending):
            module, _, attribute = name.partition(".")
            function = getattr(import_module("posix" if module == "os" else module), attribute, None)
            if isinstance(function, BuiltinFunctionType):
                self._changes.append((_fields(function), _substitute(function, self._pending[name])))
                del self._pending[name]

    @contextmanager
    def applied(self) -> Iterator[None]:
        """Have simulated code call the replacements instead."""
        self._find_functions()
        previous = [(fields, _state(fields)) for fields, _ in self._changes]
        try:
            for fields, state in self._changes:
                fields.vectorcall = state.vectorcall
                fields.target = state.target
            yield
        finally:
            for fields, state in previous:
                fields.target = state.target
                fields.vectorcall = state.vectorcall


def _fields(function: object) -> _Function:
    return _Function.from_address(id(function) + object.__basicsize__)


def _state(fields: _Function) -> _State:
    return _State(_Target.from_buffer_copy(fields), fields.vectorcall)


def _substitute(function: BuiltinFunctionType, replacement: Replacement) -> _State:
    """Return the state in which a function calls its replacement."""
    original, module = _originals.setdefault(id(function), _state(_fields(function))).target, function.__self__
    is_known = isinstance(module, ModuleType) and _fields(function).target.self == id(module)
    if not is_known or original.definition[0].flags not in (*_CALLERS, _FASTCALL):
        raise SimulationError(f"{function.__name__}() cannot be simulated on this build of Python; use a supported one")
    assert isinstance(module, ModuleType)
    real = _new_function(original.definition, ctypes.cast(original.self, ctypes.py_object), None)

    def call(*arguments: Any, **keywords: Any) -> Any:
        loop = this_thread.loop
        return real(*arguments, **keywords) if loop is None else replacement(loop, real, *arguments, **keywords)

    # As long as its self is a module, the function keeps its repr, and is pickled by name.
    substitute = type("Redirection", (ModuleType,), {"__call__": staticmethod(call)})(module.__name__)
    definition = _Definition.from_buffer_copy(original.definition[0])
    if definition.flags == _FASTCALL:
        definition.flags |= _KEYWORDS
    definition.function = ctypes.cast(ctypes.pythonapi[_CALLERS[definition.flags]], ctypes.c_void_p)
    model = _new_function(ctypes.pointer(definition), substitute, None)
    ctypes.pythonapi.Py_IncRef(ctypes.py_object((function, definition, model)))  # Another thread may be in a call at any time.
    return _state(_fields(model))
