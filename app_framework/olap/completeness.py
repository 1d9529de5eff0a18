"""The warnings of results and of lists of members: whether they allow caching, and whether a request accepts them."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import TYPE_CHECKING

from app_framework._internal.result_warnings import DROPPED, ResultWarning, has_faults, is_incomplete
from app_framework.olap.errors import IncompleteAnswerError

if TYPE_CHECKING:
    from app_framework.olap.cellset import CellSet
    from app_framework.olap.execution.cellstream import CellStream
    from app_framework.olap.query import Unavailable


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
