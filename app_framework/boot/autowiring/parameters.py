"""Reads what a parameter asks for: one component or all of a type, at once or lazily, and by which name."""

from __future__ import annotations

from collections import OrderedDict, abc, deque
from collections.abc import Callable, Mapping
from dataclasses import dataclass, replace
from enum import Enum
from typing import Any, NewType, get_args, get_origin

from app_framework.boot.autowiring.forms import (
    alternatives,
    is_alias,
    is_plain_value,
    is_union,
    union_of,
    unwrap,
    unwrap_optional,
)
from app_framework.boot.injection import Lazy, Named

_COLLECTIONS: Mapping[Any, Callable[[Any], Any]] = {
    **dict.fromkeys((list, abc.Sequence, abc.Iterable, abc.Collection), list),
    **dict.fromkeys((dict, abc.Mapping), dict),
}
"""The class that is injected for each collection that is first of all a request for components."""
_RARE_COLLECTIONS: Mapping[Any, Callable[[Any], Any]] = {
    **{collection: collection for collection in (tuple, set, frozenset, deque, OrderedDict)},
    abc.MutableSequence: list,
    abc.MutableMapping: dict,
    abc.MutableSet: set,
    abc.Set: frozenset,
}
"""The same for collections that are first of all values. A bean of exactly such a type is preferred to its items."""


class Multiplicity(Enum):
    """The number of components that a parameter accepts."""

    ONE = "one"
    LIST = "list"
    DICT = "dict"


@dataclass(frozen=True, slots=True)
class Parameter:
    """One parameter of a factory, a handler or a marked method."""

    name: str  # the parameter's name, which also decides between several candidates
    type: Any  # the type of the component, without the ``list[…]`` or ``| None`` around it. None if there is no hint.
    want: Multiplicity = Multiplicity.ONE  # the number of components
    qualifier: str | None = None  # the component's name, if the hint requires one with `Named`
    has_default: bool = False  # whether the parameter has a default value
    is_optional: bool = False  # whether it accepts None
    labels: tuple[object, ...] = ()  # the aliases and the metadata of `Annotated` around `type`
    is_lazy: bool = False  # whether it receives a `Lazy`
    has_lazy_value: bool = False  # whether the None of `is_optional` is inside the `Lazy`
    has_lazy_items: bool = False  # whether the items of the collection are `Lazy`
    whole: Parameter | None = None  # for a collection: the request for one bean that is the collection
    made_by: object = None  # for ``self`` of a bean method: the class of the component
    fastapi_marker: str = ""  # the name of a marker in its default or its hint that only FastAPI reads, such as Depends

    @property
    def is_many(self) -> bool:
        """Whether it receives all components of its type."""
        return self.want is not Multiplicity.ONE

    @property
    def is_required(self) -> bool:
        """Whether there must be a component for it."""
        return not (self.has_default or self.is_optional or self.is_many)

    @property
    def is_deferred(self) -> bool:
        """Whether its components are looked up later, so that they need not exist before."""
        return self.is_lazy or self.has_lazy_items

    @property
    def is_rare_collection(self) -> bool:
        """Whether it is a tuple, a set or the like, and not a list or a dict."""
        return self.whole is not None and get_origin(self.whole.type) in _RARE_COLLECTIONS

    @property
    def is_indirect(self) -> bool:
        """Whether the hint names its components by an alias or a `NewType`, or inside more than a list or a dict."""
        if isinstance(self.type, NewType):
            return True
        if self.whole is None:
            return any(map(is_alias, self.labels)) or (self.is_lazy and self.is_optional)
        is_plain = get_args(self.whole.type)[-1] == self.type and not self.whole.is_indirect
        return self.is_lazy or self.is_rare_collection or not is_plain

    @property
    def collection(self) -> Callable[[Any], Any]:
        """The class of the collection that it receives."""
        origin = get_origin(self.whole.type) if self.whole else None
        return _COLLECTIONS.get(origin) or _RARE_COLLECTIONS.get(origin, list)

    @property
    def types(self) -> tuple[Any, ...]:
        """The types of which it may receive a component."""
        is_single = isinstance(self.type, type) or not is_union(self.type)
        members = (self.type,) if is_single else tuple(unwrap(argument)[0] for argument in get_args(self.type))
        return (*members, self.whole.type) if self.whole else members


def read_parameter(name: str, hint: Any, has_default: bool = False) -> Parameter:
    """Read a parameter from its hint.

    >>> found = read_parameter("ports", list[int] | None)
    >>> found.type, found.is_many, found.is_optional
    (<class 'int'>, True, True)
    """
    if hint is None or isinstance(hint, type):
        return Parameter(name, hint, has_default=has_default)
    core, labels, is_optional = unwrap_optional(hint)
    is_lazy = get_origin(core) is Lazy
    has_lazy_value = False
    if is_lazy:
        core, inner, has_lazy_value = unwrap_optional(get_args(core)[0])
        labels = (*labels, *inner)
    if has_default and is_union(core):  # in ``size: Policy | int = 7``, the number is not meant to be injected
        members = tuple(alternative for alternative in alternatives(core) if not is_plain_value(unwrap(alternative)[0]))
        core = union_of(members) if members else None
    single = Parameter(
        name,
        core,
        qualifier=next((label.name for label in labels if isinstance(label, Named)), None),
        has_default=has_default,
        is_optional=is_optional or has_lazy_value,
        labels=tuple(label for label in labels if not isinstance(label, Named)),
        is_lazy=is_lazy,
        has_lazy_value=has_lazy_value,
    )
    return _read_collection(single) or single


def _read_collection(whole: Parameter) -> Parameter | None:
    """Return the request for the items of a collection, or None if the type is not a collection of components."""
    origin = get_origin(whole.type)
    arguments = get_args(whole.type)
    collection = _COLLECTIONS.get(origin) or _RARE_COLLECTIONS.get(origin)
    if collection is None or not arguments:
        return None
    is_dict = collection in (dict, OrderedDict)
    if (is_dict and unwrap(arguments[0])[0] is not str) or (collection is tuple and arguments[1:] != (...,)):
        return None
    item, labels, _ = unwrap_optional(arguments[-1] if is_dict else arguments[0])
    has_lazy_items = get_origin(item) is Lazy
    if has_lazy_items:
        item, inner, _ = unwrap_optional(get_args(item)[0])
        labels = (*labels, *inner)
    if origin in _RARE_COLLECTIONS and is_plain_value(item):
        return None
    want = Multiplicity.DICT if is_dict else Multiplicity.LIST
    return replace(whole, type=item, want=want, labels=labels, has_lazy_items=has_lazy_items, whole=whole)
