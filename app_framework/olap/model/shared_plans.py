"""What all readers of the same rules may share, because only the model, the day and a query decide it.

Whatever is not known here is not shared, so a new kind of filter or a new part of plans is safe by default.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Hashable
from dataclasses import fields, is_dataclass
from datetime import date, datetime, time
from decimal import Decimal
from functools import cache
from types import MappingProxyType
from typing import TYPE_CHECKING, Any
from uuid import UUID

from app_framework.olap.long_queries import is_long

if TYPE_CHECKING:
    from app_framework.olap.model.cube_model import CubeModel
    from app_framework.olap.planner.plan import QueryPlan
    from app_framework.olap.query import CubeQuery

KEY_CHARS_MAX = 4_000
"""Nothing is remembered for a longer query."""

PLAIN_PARTS = frozenset({
    "cube", "tree", "joins", "conditions", "keys", "totals", "aggregates", "measures", "order", "limit", "offset",
    "top", "having", "choosing", "time_zone", "hints", "roles",
})  # fmt: skip
"""The parts of a plan that only filters, groups and sorts rows. Of these, only `tree` depends on a rule."""

_CHOOSING_DATA = frozenset({"branch", "version", "min_version", "timeout", "unavailable", "fresh"})
_SCALARS = frozenset({type(None), str, bool, int, float, Decimal, date, UUID})


def recall[T](
    find_model: Callable[[CubeQuery], CubeModel], query: CubeQuery, key: Hashable, derive: Callable[[], T | None]
) -> T | None:
    """Return a value that the model of a query remembers for it under a key; None if the caller has to derive it."""
    if (text := write_query_key(query)) is None:
        return None
    model = find_model(query)

    def derive_from_model() -> T | None:
        value = derive()
        return value if find_model(query) is model else None  # a commit may have changed a calendar meanwhile

    return model.remember((key, text), derive_from_model)


def has_only(plan: QueryPlan, parts: Collection[str]) -> bool:
    """Return whether a plan has no other parts than some."""
    return all(getattr(plan, part.name) == part.default for part in fields(plan) if part.name not in parts)


def write_query_key(query: CubeQuery) -> str | None:
    """Return a text that is the same only for queries with the same plan; None if the plan must not be remembered.

    Neither `==` nor JSON would do: one confuses 1 and true, and the other lacks the periods of a range.

    >>> from app_framework.olap import CubeQuery
    >>> len({write_query_key(CubeQuery(["n"], where={"paid": value}, timeout=value + 1)) for value in (1, True, 1)})
    2
    """
    if is_long(query):
        return None
    try:
        names = query.__dataclass_fields__  # also those of a subclass
        key = "".join([_write(getattr(query, name)) for name in names if name not in _CHOOSING_DATA])
    except TypeError, ValueError, RecursionError:
        return None
    return key if len(key) <= KEY_CHARS_MAX else None


def _write(value: Any) -> str:
    """Return all that a value holds. Subclasses may hold more than they show, so only exact types are known."""
    kind: Any = type(value)
    if kind in _SCALARS:
        return f"{value!r},"
    if kind is tuple or kind is list:
        return f"[{''.join(map(_write, value))}]"
    if kind is dict or kind is MappingProxyType:
        return f"{{{''.join([_write(key) + _write(item) for key, item in value.items()])}}}"
    if kind is datetime or kind is time:
        return f"{value!r}{value.utcoffset()},"
    return f"{kind.__name__}({''.join([_write(getattr(value, name)) for name in _list_fields(kind)])})"


@cache
def _list_fields(kind: Any) -> tuple[str, ...]:
    if not is_dataclass(kind) or "__dataclass_fields__" not in vars(kind):
        raise TypeError(f"{kind.__name__} is no known part of a query")
    return tuple(part.name for part in fields(kind))
