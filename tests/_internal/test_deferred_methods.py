"""Dataclasses with deferred methods behave like any others."""

from __future__ import annotations

import inspect
import pprint
import sys
from dataclasses import FrozenInstanceError, dataclass, field
from typing import Any

import pytest

from app_framework._internal.deferred_methods import defer_dataclass_methods


def define(module: str = "app_framework", **options: bool) -> Any:
    @dataclass(frozen=True, **options)
    class Point:
        __module__ = module
        x: int
        notes: list[object] = field(default_factory=list, compare=False)

    return Point


def observe(cls: Any) -> list[object]:
    child, point = type("Child", (cls,), {}), cls(1)
    point.notes.append(point)
    with pytest.raises(FrozenInstanceError):
        point.x = 2
    with pytest.raises(FrozenInstanceError):
        del point.x
    compared = [child(1) == child(1), child(1) == point, point == cls(1), point == cls(2), hash(point)]
    return [*compared, pprint.pformat(cls(1), width=5), repr(point), inspect.signature(cls), cls.__eq__.__qualname__]


@pytest.mark.parametrize("slots", [False, True])
def test_first_and_later_calls_give_what_python_gives(slots: bool) -> None:
    with defer_dataclass_methods():
        deferred = define(slots=slots)
    assert observe(deferred) == observe(deferred) == observe(define(slots=slots))


def test_only_our_methods_are_deferred_and_only_until_their_first_call() -> None:
    with defer_dataclass_methods():
        ours, theirs = define(), define(__name__)
    usual = define().__hash__.__code__
    assert theirs.__hash__.__code__ == usual
    assert (ours.__hash__.__code__ == usual) == (sys.version_info >= (3, 13))
    hash(ours(1))
    assert ours.__hash__.__code__ == usual
