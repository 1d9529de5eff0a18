"""Finds the frozen branches that this node has rebuilt from other files than those at their creation.

The log has no rows of files. So a node that has the original rows stores their digests there, as the *origin* of the
branch. It outlasts the last such node, and backups have it.
"""

from __future__ import annotations

import json
from collections.abc import Mapping
from dataclasses import replace
from typing import TYPE_CHECKING

from app_framework.errors import FrameworkError, UserError

if TYPE_CHECKING:
    from app_framework.database.commits.commit_log import CommitLog
    from app_framework.distribution.comparison.digests import TableDigests
    from app_framework.distribution.comparison.records import BranchRecord, NodeRecord

Origin = Mapping[str, tuple[str, str]]
"""For each table, its form and the digest of its rows. The form changes with all else that the digest depends on."""


class BranchOrigins:
    """Compares the logged branches of this node with their origins, each once after a start.

    Attributes:
        has_failed: whether the last check could not reach the log.
        is_waiting: whether it has missed an origin that another node may still store.
    """

    def __init__(self, digests: TableDigests) -> None:
        self.has_failed = False
        self.is_waiting = False
        self._digests = digests
        self._checked: set[str] = set()

    async def check(self, log: CommitLog, record: NodeRecord, earlier: Mapping[str, BranchRecord]) -> NodeRecord:
        """Return the record of this node with the `foreign` tables of its branches. Its last run had `earlier` ones."""
        self.has_failed = False
        self.is_waiting = False
        self._checked &= {own.id for own in record.branches.values()}
        branches = dict(record.branches)
        for name, own in record.branches.items():
            if own.id and own.id not in self._checked and (bases := self._digests.describe_base(name)):
                foreign = await self._find_foreign(log, own, earlier.get(own.id), bases)
                branches[name] = replace(own, foreign=foreign, is_rebuilt=own.is_rebuilt or bool(foreign))
        return replace(record, branches=branches)

    async def _find_foreign(
        self, log: CommitLog, own: BranchRecord, before: BranchRecord | None, bases: Origin
    ) -> tuple[str, ...]:
        is_late = own.id in log.late_branches
        known = recall_origin(own, before, bases, is_late=is_late)
        try:
            stored = await log.settle_origin(own.id, json.dumps(known) if known else "")
        except UserError, FrameworkError:
            self.has_failed = True
            stored = json.dumps(known) if known else ""
        else:
            if stored:
                self._checked.add(own.id)
            else:
                self.is_waiting = True
        if stored is None:  # nothing is known about this branch of release 0.8
            return ()
        return list_foreign(json.loads(stored) if stored else None, bases, before, is_late=is_late)


def recall_origin(own: BranchRecord, before: BranchRecord | None, bases: Origin, *, is_late: bool) -> Origin:
    """Return the origin of a branch, as far as this node has had its original rows."""
    if not own.is_rebuilt or (before is None and not is_late):
        return bases
    if before is None or before.is_rebuilt:
        return {}
    return {table: ("", parts.get("0", "")) for table, parts in before.digests.items() if table not in before.written}


def list_foreign(
    origin: Origin | None, bases: Origin, before: BranchRecord | None, *, is_late: bool
) -> tuple[str, ...]:
    """Return the tables whose rows at the base of a branch are not known to be the original ones.

    Args:
        origin: the original rows; None if they are unknown.
        bases: the rows on this node.
        before: the branch in the last run of this node.
        is_late: whether this run has created the branch from the log. Otherwise, its rows are those of the last run.
    """
    foreign = []
    for table, (form, digest) in sorted(bases.items()):
        original_form, original = ("", "") if origin is None else origin.get(table, (form, digest))
        is_comparable = is_late or form == original_form
        if original != digest and (is_comparable or (before is not None and table in before.foreign)):
            foreign.append(table)
    return tuple(foreign)
