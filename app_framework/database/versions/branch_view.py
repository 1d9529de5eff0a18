"""The differences between a branch and master, as SQL for readers."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from itertools import pairwise
from typing import Literal

from app_framework._internal.tabular.quoting import quote
from app_framework._internal.tabular.version_columns import ID
from app_framework.database.versions.version import Branch

GAPS_MAX = 16
"""The most ranges of ids that a scan tests. Unlike a join, they cost nothing in blocks without a hidden row."""


@dataclass(frozen=True, slots=True)
class OwnRows:
    """The changes of a branch to one table, as SQL."""

    added: str
    hidden: str  # has the values of `columns` in the rows of master that the branch leaves out
    columns: Sequence[str]
    ids: frozenset[int] | None = None  # the ids of these rows, if they are few

    def subtract(self, rows: str) -> str:
        """Return those of master's rows that the branch keeps. They must have their ids."""
        if self.ids is not None and len(gaps := _write_gaps(self.ids)) <= GAPS_MAX:
            return f"(FROM {rows} WHERE {quote(ID)} IS NULL OR {' OR '.join(gaps)})"
        return match_rows(rows, "ANTI", self.hidden, self.columns)

    def intersect(self, rows: str) -> str:
        """Return those of master's rows that the branch leaves out. They must have their ids."""
        return match_rows(rows, "SEMI", self.hidden, self.columns)


@dataclass(frozen=True, slots=True)
class BranchView:
    """The differences between a branch and master, for readers that reuse what they know about master."""

    state: Branch
    newest: int  # the newest version of master that the reader sees
    changed: Mapping[str, int]  # for each table with a history, a version from which on master has not changed it
    own: Mapping[str, OwnRows]  # for each table to which the branch has written


def _write_gaps(ids: frozenset[int]) -> list[str]:
    """Return a condition for each range of other ids.

    >>> _write_gaps(frozenset({1, 2, 7}))
    ['"#id" BETWEEN 3 AND 6', '"#id" > 7']
    """
    ends = [0, *sorted(ids)]
    inner = [f"{quote(ID)} BETWEEN {low + 1} AND {high - 1}" for low, high in pairwise(ends) if high > low + 1]
    return [*inner, f"{quote(ID)} > {ends[-1]}"]


def match_rows(rows: str, join: Literal["SEMI", "ANTI"], hidden: str, columns: Sequence[str]) -> str:
    """Return the rows that equal a hidden row in some columns, or the others, as SQL."""
    same = " AND ".join(f"left_out.{quote(column)} = base.{quote(column)}" for column in columns)
    return f"(FROM {rows} AS base {join} JOIN {hidden} AS left_out ON {same})"
