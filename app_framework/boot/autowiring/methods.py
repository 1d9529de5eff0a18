"""Reads the methods that the framework calls: the components that they take, and the events that they listen to."""

from __future__ import annotations

import inspect
from collections.abc import Callable
from dataclasses import dataclass
from logging import getLogger
from typing import Any, NewType, TypeVar, get_origin

from app_framework.boot.autowiring.annotations import named_parameters, read_hints, read_signature
from app_framework.boot.autowiring.forms import alternatives, class_of, is_collection, unwrap
from app_framework.boot.autowiring.matching import Fit, compare, limits_of
from app_framework.boot.origin import describe, locate, type_name

_logger = getLogger(__name__)


@dataclass(eq=False)
class InvalidListenerError(TypeError):
    """Raised when the first parameter of a listener does not name a type of event."""

    method: object
    hint: Any

    def __str__(self) -> str:
        found = "" if self.hint is None else f", and {type_name(self.hint)} cannot be recognized at run time"
        return f"{describe(self.method)} must have a first parameter whose type is the event that it receives{found}"


def method_parameters(cls: type, name: str, given: int = 0) -> list[inspect.Parameter]:
    """Return the parameters of a method after ``self`` and the given ones."""
    method = getattr(cls, name)
    skipped = given + (not isinstance(inspect.getattr_static(cls, name), staticmethod | classmethod))
    code = getattr(inspect.unwrap(method), "__code__", None)
    if code is None or code.co_argcount + code.co_kwonlyargcount <= skipped:
        return []
    return named_parameters(method, skipped)


def read_event_type(cls: type, name: str) -> Any:
    """Return the type of the events that a listener receives, as the second argument of `isinstance`.

    Raises:
        InvalidListenerError: when it does not name one.
        UnresolvableHintError: when its hint cannot be evaluated.
    """
    method = getattr(cls, name)
    skipped = not isinstance(inspect.getattr_static(cls, name), staticmethod | classmethod)
    first = list(read_signature(method).parameters)[skipped:][:1]
    hint = next(iter(read_hints(method, first, cls).values()), None)
    kinds = (
        tuple(_resolve_event_kind(member, method) for member in _list_event_members(hint)) if hint is not None else ()
    )
    if not kinds or None in kinds:
        raise InvalidListenerError(method, hint)
    return kinds


def _list_event_members(hint: Any) -> list[Any]:
    members = [unwrap(alternative)[0] for alternative in alternatives(hint)]
    return [
        member
        for option in members
        for member in (limits_of(option) or (object,) if isinstance(option, TypeVar) else (option,))
    ]


def _resolve_event_kind(hint: Any, method: Callable[..., Any]) -> object:
    if hint is Any:
        return object
    if isinstance(hint, type):
        is_nominal = vars(hint).get("_is_protocol") and not getattr(hint, "_is_runtime_protocol", False)
        return _DeclaredEvents(hint, method) if is_nominal else hint
    if isinstance(hint, NewType) or is_collection(hint) or class_of(hint).__module__ in ("builtins", "collections.abc"):
        return None
    return _DeclaredEvents(hint, method) if get_origin(hint) is not None else None


class _DeclaredEvents:
    """The events whose class declares a type that `isinstance` cannot test, such as ``Created[Order]``."""

    def __init__(self, hint: Any, method: Callable[..., Any]) -> None:
        self._hint = hint
        self._method = method
        self._reported: set[type] = set()

    def __instancecheck__(self, event: object) -> bool:
        fit = compare(getattr(event, "__orig_class__", type(event)), self._hint)
        if fit is Fit.OPEN and type(event) not in self._reported:
            self._reported.add(type(event))
            _logger.warning(
                "%s (%s) does not receive an event of %s, because it does not state its type arguments. "
                "Publish a subclass of %s",
                *(describe(self._method), locate(self._method), type_name(type(event)), type_name(self._hint)),
            )
        return fit > Fit.OPEN
