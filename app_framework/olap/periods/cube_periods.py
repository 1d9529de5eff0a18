"""The relative periods in a query to any cube, which may or may not have a resolver."""

from __future__ import annotations

from typing import TYPE_CHECKING

from app_framework.olap.errors import QueryError
from app_framework.olap.periods.relative_dates import Expansion
from app_framework.olap.query import CubeQuery

if TYPE_CHECKING:
    from app_framework.olap.interfaces import Queryable


def may_need_members(cube: Queryable, query: CubeQuery) -> bool:
    """Return whether `pin_periods` may look up the periods of ranges of dates for a query to any cube."""
    dates = cube.dates
    return dates is not None and dates.may_need_members(query)


async def pin_periods(cube: Queryable, query: CubeQuery) -> CubeQuery:
    """Return a query to any cube with a date in each of its relative periods."""
    dates = cube.dates
    return query if dates is None else await dates.pin(query)


def resolve_periods(cube: Queryable, query: CubeQuery) -> CubeQuery:
    """Return a query to any cube with plain filters instead of its relative periods. This blocks the calling thread.

    Raises:
        QueryError: a period has an error.
    """
    dates = cube.dates
    plain = Expansion(query) if dates is None else dates.expand(dates.pin_sync(query))
    if plain.problems:
        raise QueryError.of(plain.problems)
    return plain.query
