"""The quick ``dataclass`` decorator gives classes the same behaviour as the standard one."""

import dataclasses
from contextlib import suppress
from itertools import product

import pytest

from corosyncd import data_classes


def behaviour(decorator):
    @decorator
    class Empty:
        pass

    @decorator
    class Base:
        number: int

    @decorator
    class Derived(Base):
        text: str = "a"
        secret: bytes = dataclasses.field(default=b"", repr=False)
        position: int = dataclasses.field(default=0, compare=False)
        unhashed: list = dataclasses.field(default_factory=list, hash=False)

    values = [Empty(), Empty(), Base(1), Base(1), Base(2), Derived(1), Derived(1, "b"), Derived(1, secret=b"key")]
    values += [Derived(1, position=3), Derived(1, unhashed=[1]), (1,), None]
    cyclic = Derived(1)
    cyclic.unhashed.append(cyclic)
    distinct = None
    with suppress(TypeError):
        distinct = len(set(values))
    with suppress(dataclasses.FrozenInstanceError):
        cyclic.number = 2
    changed = dataclasses.asdict(dataclasses.replace(values[5], text="c"))
    equal = [one == other for one, other in product(values, repeat=2)]
    return repr([*values, cyclic]), equal, distinct, changed, hasattr(cyclic, "__dict__")


@pytest.mark.parametrize(("frozen", "slots", "eq"), list(product([False, True], repeat=3)))
def test_classes_behave_as_standard_dataclasses(frozen, slots, eq):
    options = {"frozen": frozen, "slots": slots, "eq": eq}
    assert behaviour(data_classes.dataclass(**options)) == behaviour(dataclasses.dataclass(**options))


def test_own_method_is_not_silently_replaced():
    with pytest.raises(TypeError, match="Own defines __repr__"):
        data_classes.dataclass()(type("Own", (), {"__repr__": lambda self: "own"}))
