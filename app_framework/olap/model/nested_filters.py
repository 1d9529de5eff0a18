"""The filters of a query, including those in its alternatives and definitions."""

from __future__ import annotations

from collections.abc import Iterator, Mapping

from app_framework.olap.query import CubeQuery, is_period

Filters = Mapping[str, object]


def has_periods(query: CubeQuery) -> bool:
    """Return whether a filter of a query is a relative period."""
    return any(is_period(body) for _, filters in iterate_filters(query) for body in filters.values())


def iterate_filters(query: CubeQuery) -> Iterator[tuple[str, Filters]]:
    """Yield each mapping of levels to filters in a query, with its field."""
    yield from _iterate_nested_filters("", {"where": query.where, "any": query.any})
    for name, body in query.definitions.items():
        if "filter" in body:
            yield from _iterate_nested_filters(f"define.{name}.", body)


def _iterate_nested_filters(place: str, body: Mapping[str, object]) -> Iterator[tuple[str, Filters]]:
    where = body.get("where")
    alternatives = body.get("any")
    if isinstance(where, Mapping):
        yield f"{place}where", where
    for position, alternative in enumerate(alternatives if isinstance(alternatives, list | tuple) else ()):
        if isinstance(alternative, Mapping):
            yield f"{place}any[{position}]", alternative
