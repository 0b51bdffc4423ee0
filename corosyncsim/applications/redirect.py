"""Redirects a built-in function for simulated code, wherever the program has stored a reference to it.

Assigning to ``time.monotonic`` would miss ``from time import monotonic``, default arguments and a dataclass's
``default_factory``. freezegun searches the modules for such references, which finds only the first kind. time-machine changes the
function object itself, but only for the time of day. This module does that for any function of a C module.

CPython calls such a function as ``definition->function(self, arguments...)``, where ``self`` is its module. The object is given
another definition, whose C function is the interpreter's own "call this object", and a callable ``self``. No ctypes callback is
involved, so exceptions propagate as usual. Both fields are written at once under the GIL, so other threads can keep calling.
"""

from __future__ import annotations

import ctypes
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import cache
from types import BuiltinFunctionType, ModuleType
from typing import Any, Final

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


_new_function: Final = ctypes.PYFUNCTYPE(ctypes.py_object, ctypes.POINTER(_Definition), ctypes.py_object, ctypes.c_void_p)(
    ("PyCFunction_NewEx", ctypes.pythonapi)
)


@contextmanager
def redirected(module: ModuleType, name: str, replacement: Replacement) -> Iterator[None]:
    """Have simulated code call ``replacement`` instead. A function that the test itself has replaced is left alone."""
    function = getattr(module, name)
    if not isinstance(function, BuiltinFunctionType):
        yield
        return
    target = ctypes.cast(id(function) + object.__basicsize__, ctypes.POINTER(_Target))
    real, simulated = _targets(function, replacement)
    try:
        target[0] = simulated
        yield
    finally:
        target[0] = real


@cache
def _targets(function: BuiltinFunctionType, replacement: Replacement) -> tuple[_Target, _Target]:
    """Return the real target and its substitute. They are never freed, since another thread may still be in a call."""
    original, module = _Target.from_buffer_copy(_Target.from_address(id(function) + object.__basicsize__)), function.__self__
    if not isinstance(module, ModuleType) or original.self != id(module) or original.definition[0].flags not in _CALLERS:
        raise SimulationError(f"{function.__name__}() cannot be simulated on this build of Python; use a supported one")
    real = _new_function(original.definition, module, None)

    def call(*arguments: Any, **keywords: Any) -> Any:
        loop = this_thread.loop
        return real(*arguments, **keywords) if loop is None else replacement(loop, real, *arguments, **keywords)

    # As long as its self is a module, the function keeps its repr, and is pickled by name.
    substitute = type("Redirection", (ModuleType,), {"__call__": staticmethod(call)})(module.__name__)
    ctypes.pythonapi.Py_IncRef(ctypes.py_object(substitute))  # The reference that the function object will hold.
    definition = _Definition.from_buffer_copy(original.definition[0])
    definition.function = ctypes.cast(ctypes.pythonapi[_CALLERS[definition.flags]], ctypes.c_void_p)
    return original, _Target(ctypes.pointer(definition), id(substitute))
