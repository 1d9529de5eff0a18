"""The state of a cube beside its model and its versions, for callers that cache results."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from hashlib import blake2b
from typing import TYPE_CHECKING

from app_framework._internal.result_warnings import DROPPED, ResultWarning, has_faults, is_incomplete
from app_framework.database.versions.branches import MASTER
from app_framework.olap.base_cube import as_base
from app_framework.olap.errors import IncompleteAnswerError
from app_framework.olap.long_queries import is_long, run_off_loop

if TYPE_CHECKING:
    from app_framework.olap.access.own_rows import OwnRows
    from app_framework.olap.cellset import CellSet
    from app_framework.olap.execution.cellstream import CellStream
    from app_framework.olap.interfaces import Queryable
    from app_framework.olap.query import CubeQuery, Unavailable


def read_state(cube: Queryable) -> str:
    """Return a text that changes with the model, and whenever the same versions may give other values or warnings."""
    return cube.fingerprint + as_base(cube).read_condition()


def describe_state(cube: Queryable) -> str:
    """Return the `state` that clients get. While it is the same, versions alone tell whether a result has changed."""
    base = as_base(cube)
    text = cube.fingerprint + (base.read_lasting_condition() or base.read_condition())
    return blake2b(text.encode("utf-8", "surrogatepass"), digest_size=16).hexdigest()


def find_own_rows(cube: Queryable, query: CubeQuery) -> OwnRows | None:
    """Return the only rows that can affect the result of a query, None if every commit may."""
    base = as_base(cube)
    # `min-version` may choose another copy, whose versions say nothing about the rows of this one.
    return base.find_own_rows() if query.branch == MASTER and base.reads_here(query) else None


async def confirm_same_rows(cube: Queryable, query: CubeQuery, old: Mapping[str, int], new: Mapping[str, int]) -> bool:
    """Return whether it is certain that a query reads the same rows in some versions as in earlier ones.

    Unlike `has_same_rows`, this looks at the changed rows, which may all be those of other readers.
    """
    if query.branch != MASTER:
        return False
    if await run_off_loop(lambda: has_same_rows(cube, query, old, new), if_long=is_long(query)):
        return True
    own = find_own_rows(cube, query)
    if own is None or len(new) != 1 or old.keys() != new.keys():
        return False
    [since], [until] = old.values(), new.values()
    await own.catch_up(until)
    return own.find_last_change(until) <= since <= until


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


def check_complete(missing: Sequence[ResultWarning], unavailable: Unavailable) -> None:
    """Check that a result with some warnings lacks no rows, unless its request accepts that.

    Raises:
        IncompleteAnswerError: it does, or its tables differ between nodes.
    """
    if unavailable == "fail" and any(map(is_incomplete, missing)):
        action = 'The health endpoint has the cause. To read the result anyway, send "unavailable": "partial".'
        if all(warning.get("reason") == DROPPED for warning in missing if is_incomplete(warning)):
            action = 'Filter later dates. To read the result anyway, send "unavailable": "partial".'
        raise IncompleteAnswerError(missing, action)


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
