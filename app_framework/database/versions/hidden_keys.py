"""The ids of the rows that a branch hides, including those that master has written with a following branch's keys.

Comparing all keys in each query would take several times as long as the query. A branch stores the ids of the rows that
it has replaced, so only the rows that master has written since are compared, each of them once.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence

from app_framework._internal.tabular.rows import Row, whole
from app_framework.database.versions.version import Branch

IDS_MAX = 2_048
"""The most ids that a statement lists. With more, it compares the keys."""
FINDINGS_MAX = 16
"""The number of versions whose ids are remembered, because readers of several versions overlap."""


class HiddenKeys:
    """The findings for one branch. Several threads may use them.

    Args:
        branch: its state when it was created, or when the database was opened.
        is_new: whether it was just created. Otherwise all rows are compared once, because a start may change keys.
    """

    def __init__(self, branch: Branch, *, is_new: bool) -> None:
        self._first = branch
        self._initial = {branch.base: frozenset[int]()} if is_new else {}
        self._found: dict[str, dict[int, frozenset[int] | None]] = {}  # by table and version of master
        self._stored: dict[str, tuple[int, frozenset[int] | None]] = {}  # by table, with the branch's last change

    def find_stored_ids(self, branch: Branch, table: str, read: Callable[[], Sequence[Row]]) -> frozenset[int] | None:
        """Return the ids that the branch has stored, None if there are too many. They are read once after a write."""
        written = branch.changed or branch.version
        known = self._stored.get(table)
        if known is None or known[0] != written:
            ids = frozenset(whole(row[0]) for row in rows) if len(rows := read()) <= IDS_MAX else None
            known = self._stored[table] = written, ids
        return known[1]

    def find_ids(
        self, branch: Branch, table: str, changed: int, read: Callable[[int | None], Sequence[Row]]
    ) -> frozenset[int] | None:
        """Return the ids of the rows that only their key hides; None if there are too many, or one has no id.

        Args:
            branch: the state that is read.
            table: the name of the table.
            changed: a version from which on master's table is unchanged.
            read: returns these ids among the rows that were added after a version, or among all rows.
        """
        if branch.changed < self._first.changed:  # an earlier branch with the same name
            return None
        found = self._found.get(table, self._initial)
        since = max((version for version in found if version <= branch.base), default=None)
        known = frozenset[int]() if since is None else found[since]
        if known is None or (since is not None and since >= min(changed, branch.base)):
            return known
        rows = read(since)
        if known and len(known) + len(rows) > IDS_MAX:  # master may have replaced most of them again
            known = frozenset()
            rows = read(None)
        ids = None if len(rows) > IDS_MAX or (None,) in rows else known | {whole(row[0]) for row in rows}
        self._found[table] = dict(sorted({**found, branch.base: ids}.items())[-FINDINGS_MAX:])
        return ids
