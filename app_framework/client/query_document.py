"""The JSON document of a query, from arguments as people write them.

>>> query_document("flights", "origin", {"month": range(1, 4)}, order="-flights")
{'measures': ['flights'], 'levels': ['origin'], 'where': {'month': [1, 2, 3]}, 'order': [{'by': 'flights', 'descending': True}]}
"""  # noqa: E501

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from datetime import date, datetime, time
from decimal import Decimal
from typing import Any, Literal, NoReturn, TypeAlias, TypedDict
from uuid import UUID

Names: TypeAlias = str | Iterable[str]
"""One name, or several."""

Order: TypeAlias = str | Mapping[str, Any] | Iterable[str | Mapping[str, Any]]
"""``"flights"``, ``"-flights"`` for descending, ``{"by": "flights", "descending": True}``, or several of these."""

Where: TypeAlias = Mapping[str, Any]
"""A filter for each level or hierarchy."""

Totals: TypeAlias = Literal["none", "grand", "all"]


class ReadOptions(TypedDict, total=False):
    """The further fields of a query and of a drillthrough. None leaves a field out."""

    any: Sequence[Where] | None
    define: Mapping[str, Any] | None
    time_zone: str | None
    branch: str | None
    version: int | Mapping[str, int] | None
    min_version: Mapping[str, int] | None
    fresh: bool | None
    timeout: float | str | None
    captions: Mapping[str, str] | None  # the header of a workbook, by column


class CubeQueryOptions(ReadOptions, total=False):
    """The further fields of a query."""

    having: Where | None
    all_members: Names | None
    top: Mapping[str, Any] | None
    offset: int | None
    unavailable: Literal["fail", "partial"] | None


SHOWN_CHARS_MAX = 80

_MEANT = {
    **dict.fromkeys(("by", "groupby", "group_by", "rows", "index", "dimensions", "level"), "levels"),
    **dict.fromkeys(("filter", "filters", "query"), "where"),
    **dict.fromkeys(("sort", "sort_by", "order_by", "ascending", "descending"), "order"),
    **dict.fromkeys(("head", "n", "max_rows"), "limit"),
    **dict.fromkeys(("measure", "values", "columns"), "measures"),
    **dict.fromkeys(("margins", "total", "subtotals"), "totals"),
}
"""The words of other libraries for the arguments of a query."""


def query_document(
    measures: Names = (), levels: Names = (), where: Where | None = None, order: Order = (), **more: Any
) -> dict[str, Any]:
    """Return the document of a query.

    Args:
        measures: the measures to compute.
        levels: the levels to group by.
        where: the filters. Members can be values of Python, NumPy, pandas, polars and Arrow, also whole columns.
        order: the columns to sort by.
        **more: further fields of a query, with underscores for hyphens. None leaves a field out.

    Raises:
        TypeError: if a query cannot contain a value, or an argument has the name that it has in another library.
    """
    for name in more.keys() & _MEANT.keys():
        raise TypeError(f"a query has no {name!r}. Did you mean: {_MEANT[name]}?")
    document: dict[str, Any] = {"measures": names(measures), "levels": names(levels)}
    if where is not None:
        if not isinstance(where, Mapping):
            raise TypeError(f"`where` maps levels to members, such as {{'month': 3}}, and is not {where!r}")
        document["where"] = json_value(where)
    if terms := read_order(order):
        document["order"] = terms
    for name, value in more.items():
        if value is not None:
            field = name.replace("_", "-")
            document[field] = names(value) if field == "all-members" else json_value(value)
    return document


def names(given: Names) -> list[str]:
    """Return one or several names as a list."""
    return [given] if isinstance(given, str) else [*given]


def json_value(value: object) -> Any:
    """Return a filter, or another part of a query, as a value that JSON can contain.

    NaN, NaT and the missing values of pandas become None, the missing member. Repeated members of a column are left
    out.

    Raises:
        TypeError: if a query cannot contain the value.
    """
    if value is None or isinstance(value, str | bool | int):
        return value
    if isinstance(value, Mapping):
        return {str(key): json_value(item) for key, item in value.items()}
    if isinstance(value, list | tuple):
        return [json_value(item) for item in value]
    if isinstance(value, float | Decimal | date):
        return _plain(value) if value == value else None  # NaN and NaT differ from themselves
    if isinstance(value, time | UUID):
        return str(value)
    if isinstance(value, set | frozenset):
        return sorted(map(json_value, value), key=str)
    return _convert_foreign_value(value)


def plain(value: object) -> object:
    """Return a value as one that JSON can contain: dates, times and decimals as texts, arrays as lists.

    Raises:
        TypeError: if a request cannot contain such a value.
    """
    if isinstance(value, date | time) and value == value:  # NaT of pandas differs from itself
        return value.isoformat()
    return json_value(value)


def _plain(value: float | Decimal | date) -> object:
    """Return a number, date or time as JSON writes it."""
    if isinstance(value, float):
        return value
    if isinstance(value, datetime) and getattr(value, "nanosecond", False):
        _refuse(value, "times have microseconds")
    return str(value) if isinstance(value, Decimal) else value.isoformat()


def _convert_foreign_value(value: Any) -> Any:
    """Return a value of NumPy, pandas, polars or Arrow, none of which has to be installed."""
    if type(value).__name__ == "NAType":
        return None
    if type(value).__name__ == "datetime64":
        moment = value.astype("datetime64[us]")
        if moment != value and moment == moment:  # NaT differs from itself
            _refuse(value, "times have microseconds")
        is_day = str(value.dtype) == "datetime64[D]"
        return json_value((value if is_day else moment).item())
    dimensions = getattr(value, "ndim", None)
    if dimensions == 0 and hasattr(value, "item"):
        plain = value.item()
        return _refuse(value) if type(plain) is type(value) else json_value(plain)
    if hasattr(value, "as_py"):
        return json_value(value.as_py())
    if hasattr(value, "columns"):
        _refuse(value, "take one of its columns")
    if isinstance(value, Iterable) and not isinstance(value, bytes | bytearray) and dimensions in (None, 1):
        members = map(json_value, value)
        return [*{(type(member), str(member)): member for member in members}.values()]
    return _refuse(value)


def _refuse(value: object, reason: str = "") -> NoReturn:
    shown = " ".join(repr(value).split())
    shown = shown if len(shown) <= SHOWN_CHARS_MAX else f"{shown[:SHOWN_CHARS_MAX]}…"
    raise TypeError(f"a request cannot contain {shown}" + (f": {reason}" if reason else ""))


def read_order(order: Order) -> list[dict[str, Any]]:
    """Return an order in the long form of a query."""
    given = [order] if isinstance(order, str | Mapping) else order
    return [
        {"by": term.removeprefix("-"), "descending": term.startswith("-")} if isinstance(term, str) else dict(term)
        for term in given
    ]
