"""The rows that the approval of a scenario would change in master, before and after, with their conflicts."""

from __future__ import annotations

from collections import Counter, defaultdict, deque
from collections.abc import Iterator, Sequence
from decimal import localcontext
from typing import TYPE_CHECKING, NamedTuple

from app_framework._internal.tabular.quoting import quote
from app_framework._internal.tabular.version_columns import ID
from app_framework.database import TableSchema
from app_framework.database.errors import WriteRefusedError
from app_framework.database.versions.approval import find_changes, select_records
from app_framework.database.versions.branch_differences import find_difference
from app_framework.database.versions.branches import NO_ROW
from app_framework.studio.scenarios.percentage import EXACT, add_texts
from app_framework.studio.scenarios.rows import TextRow, describe_table, pick_values, read_texts

if TYPE_CHECKING:
    from app_framework.database.engine.duckdb import Cursor
    from app_framework.database.versions.branches import Overlay

REVIEWED_MAX = 200_000
"""The most rows that a reviewed scenario adds to one table, and the most that it removes."""
PAGE_ROWS = 100


class RowChange(NamedTuple):
    """One line of a review."""

    before: TextRow | None  # the row that master has now
    after: TextRow | None  # the row of the scenario
    is_conflict: bool = False
    original: TextRow | None = None  # in a conflict, the row that master had when the scenario changed it

    @property
    def kind(self) -> str:
        """What the approval does with it."""
        if self.is_conflict:
            return "conflict"
        if self.before is None:
            return "added"
        return "deleted" if self.after is None else "changed"


def list_changes(cursor: Cursor, overlay: Overlay, table: TableSchema) -> list[RowChange]:
    """Return the changes of a table to which a scenario has written, with the conflicts first.

    Raises:
        WriteRefusedError: they are too many.
    """

    def read(rows: str) -> list[TextRow]:
        found = read_texts(cursor, table, rows, REVIEWED_MAX + 1)
        if len(found) > REVIEWED_MAX:
            text = f"The scenario changes more than {REVIEWED_MAX:,} rows of table {table.name!r}, too many to review."
            raise WriteRefusedError(text, "TOO_LARGE")
        return found

    follows = overlay.branch.follows
    difference = find_changes(overlay, table) if follows else find_difference(overlay, table)
    if difference is None:
        return []
    removed = read(difference.removed)
    added = read(difference.added)
    if not table.key:
        changes = _pair_by_values(removed, added, lost=read(select_records(overlay, table)[0]) if follows else [])
    elif follows:
        originals = read(f"(FROM {overlay.select_hidden(table)} WHERE {quote(ID)} > {NO_ROW})")
        changes = _pair_by_key(table, removed, added, originals)
    else:
        changes = _pair_by_key(table, removed, added, originals=removed)
    return sorted(changes, key=lambda change: not change.is_conflict)


def describe_changes(table: TableSchema, changes: Sequence[RowChange], offset: int) -> dict[str, object]:
    """Return a page of the changes of a table, with the numbers that sum up all of them."""
    page = changes[offset : offset + PAGE_ROWS]
    return {
        **describe_table(table),
        "counts": Counter(change.kind for change in changes),
        "totals": [*_list_totals(table, changes)],
        "rows": [
            {"kind": row.kind, "before": row.before, "after": row.after, "original": row.original} for row in page
        ],
    }


def _pair_by_key(
    table: TableSchema, removed: list[TextRow], added: list[TextRow], originals: list[TextRow]
) -> Iterator[RowChange]:
    """As in `check_conflicts`, a key conflicts if master's row is no longer the one that the scenario has hidden."""

    def index(rows: list[TextRow]) -> dict[TextRow, TextRow]:
        return {pick_values(table, row, table.key): row for row in rows}

    before, after, original = map(index, (removed, added, originals))
    for key in before | after | original:
        if before.get(key) != original.get(key):
            yield RowChange(before.get(key), after.get(key), is_conflict=True, original=original.get(key))
        elif before.get(key) != after.get(key):
            yield RowChange(before.get(key), after.get(key))


def _pair_by_values(removed: list[TextRow], added: list[TextRow], lost: list[TextRow]) -> Iterator[RowChange]:
    """Nothing records which row without a key has replaced which, so the most similar ones are shown as a pair."""
    gone = Counter(removed)
    new = Counter(added)
    old_rows = [*(gone - new).elements(), *lost]
    new_rows = [*(new - gone).elements()]
    partners = _find_partners(old_rows, new_rows)
    for at, row in enumerate(old_rows):
        after = new_rows[partners[at]] if at in partners else None
        is_lost = at >= len(old_rows) - len(lost)
        yield RowChange(None, after, is_conflict=True, original=row) if is_lost else RowChange(row, after)
    paired = {*partners.values()}
    yield from (RowChange(None, row) for at, row in enumerate(new_rows) if at not in paired)


def _find_partners(old_rows: list[TextRow], new_rows: list[TextRow]) -> dict[int, int]:
    """Return the places of new rows by those of old ones that differ in one column, or in the most changed ones."""
    partners: dict[int, int] = {}
    if not (old_rows and new_rows):
        return partners
    columns = range(len(old_rows[0]))
    unmatched = {
        at: (Counter(row[at] for row in old_rows) - Counter(row[at] for row in new_rows)).total() for at in columns
    }
    changed = sorted((at for at in columns if unmatched[at]), key=lambda at: -unmatched[at])
    attempts = [{at} for at in changed if len(columns) > 1]
    attempts += [{*changed[:count]} for count in range(2, min(len(changed), len(columns) // 2) + 1)]
    free = dict(enumerate(new_rows))
    for ignored in attempts:
        compared = [at for at in columns if at not in ignored]
        candidates = defaultdict[TextRow, deque[int]](deque)
        for place, row in free.items():
            candidates[tuple(row[at] for at in compared)].append(place)
        for place, row in enumerate(old_rows):
            if place not in partners and (similar := candidates.get(tuple(row[at] for at in compared))):
                partners[place] = similar.popleft()
                del free[partners[place]]
    return partners


def _list_totals(table: TableSchema, changes: Sequence[RowChange]) -> Iterator[dict[str, str]]:
    """Yield the sums of each column of numbers that was edited in some row."""
    pairs = [(change.before, change.after) for change in changes if change.before and change.after]
    for at, column in enumerate(table.columns.values()):
        if column.type.numeric and any(before[at] != after[at] for before, after in pairs):
            old = add_texts(change.before[at] for change in changes if change.before)
            new = add_texts(change.after[at] for change in changes if change.after)
            with localcontext(EXACT):
                sums = {"before": old, "after": new, "difference": new - old}
            yield {"column": column.name, **{name: format(total, "f") for name, total in sums.items()}}
