"""The state of a cube beside its model and its versions, for callers that cache results."""

from __future__ import annotations

from collections.abc import Mapping
from hashlib import blake2b
from typing import TYPE_CHECKING

from app_framework.database.versions.branches import MASTER
from app_framework.olap.long_queries import is_long, run_off_loop

if TYPE_CHECKING:
    from app_framework.olap.access.own_rows import OwnRows
    from app_framework.olap.interfaces import Queryable
    from app_framework.olap.query import CubeQuery


def read_state(cube: Queryable) -> str:
    """Return a text that changes with the model, and whenever the same versions may give other values or warnings."""
    return cube.fingerprint + cube.read_condition()


def describe_state(cube: Queryable) -> str:
    """Return the `state` that clients get. While it is the same, versions alone tell whether a result has changed."""
    text = cube.fingerprint + (cube.read_lasting_condition() or cube.read_condition())
    return blake2b(text.encode("utf-8", "surrogatepass"), digest_size=16).hexdigest()


def find_own_rows(cube: Queryable, query: CubeQuery) -> OwnRows | None:
    """Return the only rows that can affect the result of a query, None if every commit may."""
    # `min-version` may choose another copy, whose versions say nothing about the rows of this one.
    return cube.find_own_rows() if query.branch == MASTER and cube.reads_here(query) else None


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
    return is_later and cube.has_same_rows(query, old, new)
