"""The state of a cube beside its model and its versions, for callers that cache results."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import TYPE_CHECKING

from app_framework._internal.result_warnings import ResultWarning, has_faults
from app_framework.olap.base_cube import as_base

if TYPE_CHECKING:
    from app_framework.olap.cellset import CellSet
    from app_framework.olap.execution.cellstream import CellStream
    from app_framework.olap.interfaces import Queryable
    from app_framework.olap.query import CubeQuery


def read_state(cube: Queryable) -> str:
    """Return a text that changes with the model, and whenever the same versions may give other values or warnings."""
    return cube.fingerprint + as_base(cube).read_condition()


def has_same_rows(cube: Queryable, query: CubeQuery, old: Mapping[str, int], new: Mapping[str, int]) -> bool:
    """Return whether it is certain that no table of a query has changed from some versions of master to later ones."""
    is_later = old.keys() == new.keys() and all(old[node] <= new[node] for node in old)
    return is_later and as_base(cube).has_same_rows(query, old, new)


async def catch_up(cube: Queryable, query: CubeQuery) -> None:
    """Wait until a cube knows the commits that a query must see. Call it before looking for a cached result."""
    await as_base(cube).catch_up(query)


def is_cacheable(cells: CellSet | CellStream) -> bool:
    """Return whether the versions of a result decide its rows and its warnings, so that it can be cached."""
    return not has_faults(cells.missing) if cells.missing else not cells.partial


class MarkedMembers(tuple[object, ...]):
    """The members of a level, with the reasons why there may be others."""

    missing: Sequence[ResultWarning] = ()


def attach_warnings(members: Iterable[object], missing: Sequence[ResultWarning]) -> tuple[object, ...]:
    """Return members with their warnings."""
    if not missing:
        return tuple(members)
    marked = MarkedMembers(members)
    marked.missing = missing
    return marked


def list_result_warnings(members: tuple[object, ...]) -> Sequence[ResultWarning]:
    """Return the warnings of a list of members."""
    return members.missing if isinstance(members, MarkedMembers) else ()
