"""Reads the next documents of a subscription from the file of a replica.

Documents are read in rounds. The first batch of a round fixes its horizon: the changes that the replica knows then. The
following batches have only the rest of these changes, so a round ends however much is written, and the progress needs
only a few ranges of ids. A document that changes again waits for the next round. Each round begins where the first
batch of the round before it ended, so that documents which change all the time take turns.
"""

# ruff: noqa: S608 - all values are bound

from __future__ import annotations

import sqlite3
import time
from collections.abc import Iterator
from dataclasses import dataclass, replace
from typing import Literal

from app_framework.documents.model.change_vector import EMPTY, ChangeVector
from app_framework.documents.model.query import DocumentQuery
from app_framework.documents.model.restarts import Restarts, remove_markers
from app_framework.documents.search.sql import Parameters, add_functions, fulfils, in_collection
from app_framework.documents.storage.database_file import CONFLICTED, PARTITION, SINGLE, DatabaseFile
from app_framework.documents.storage.document import metadata_text, with_metadata
from app_framework.documents.storage.number_gaps import NumberGaps
from app_framework.documents.tasks.subscription import IdRange, ReadDocuments

Wanted = Literal["documents", "deletions", "conflicts"]
"""The documents that a reader gets: those that people see, also deleted ones, or also those in an open conflict."""

CHANGES_MAX = 10_000
"""The number of changes up to which the change log finds documents. Beyond it, all documents are visited."""
STEPS_AT_ONCE = 10_000
"""The number of SQLite's steps after which the time limit of a count is checked."""
VISITED_AT_ONCE = 5_000
"""The number of documents after which the time limit is checked."""

_DOCUMENT = "SELECT key, collection, vector, modified, metadata, body FROM documents WHERE id=?"
_VISITED = """SELECT max(key) FROM (
SELECT key FROM documents WHERE partition=:partition AND key>:first AND key<=:last ORDER BY key LIMIT :count)"""
DELETED = '{"@deleted":true}'
"""The metadata of a deleted document in a batch."""
_AFTER_ALL_IDS = "\U0010ffff" * 129
"""A text after every id: ids have at most 512 bytes."""


@dataclass(frozen=True, slots=True)
class SubscriptionBatch:
    """Some documents of a subscription."""

    documents: tuple[str, ...]  # the documents with their `@metadata`, as JSON texts
    progress: ReadDocuments  # the progress when they are processed
    is_last: bool  # whether the replica has no further ones


def read_batch(
    file: DatabaseFile,
    query: DocumentQuery,
    progress: ReadDocuments,
    *,
    size: int,
    chars_max: int,
    time_s: float,
    wanted: Wanted = "documents",
) -> SubscriptionBatch:
    """Return the next documents. This reads the file, so call it in a thread.

    Args:
        file: the file of a replica.
        query: the documents that belong to the subscription.
        progress: the documents that were processed.
        size: the largest number of documents.
        chars_max: the size of all documents after which the batch ends early.
        time_s: the time after which the search ends, also without a document.
        wanted: whether deletions belong to it, too. A deleted document is an object with only `@metadata`, in which
            `@deleted` is true.
    """
    until_s = time.monotonic() + time_s
    unconfirmed = file.unconfirmed
    with file.snapshot() as connection:
        reader = NewDocuments(connection, file.log, query, wanted=wanted)
        restarts = file.restarts_in(connection)
        progress = _rewind(progress, file.log, unconfirmed, restarts)
        documents: list[str] = []

        def fill(rows: Iterator[tuple[str, int | None]]) -> str | None:
            """Add documents to the batch. Return the id at which it has ended; None if it has room for more."""
            nonlocal chars_max
            for id_, row in rows:
                if row is not None:
                    documents.append(reader.read_text(row))
                    chars_max -= len(documents[-1])
                if len(documents) >= size or chars_max <= 0 or time.monotonic() > until_s:
                    return id_
            return None

        # Another replica may have begun the round, with changes that this one lacks.
        horizon = remove_markers(progress.horizon).common(reader.known)
        last = fill(reader.rows_up_to(progress, horizon))
        progress = progress.after(last, restarts.mark(horizon))
        if last is None:
            last = fill(reader.rows(progress))
            progress = progress.after_sweep(last, restarts.mark(reader.known))
        return SubscriptionBatch(tuple(documents), progress, is_last=last is None)


def count_new(
    file: DatabaseFile, query: DocumentQuery, progress: ReadDocuments, *, time_s: float, wanted: Wanted = "documents"
) -> int | None:
    """Return the number of documents that are not processed; None if counting takes longer than `time_s`.

    Among many changes, it also counts those that came from other nodes and are processed. This reads the file, so call
    it in a thread. See `read_batch`.
    """
    until_s = time.monotonic() + time_s
    unconfirmed = file.unconfirmed
    with file.snapshot() as connection:
        progress = _rewind(progress, file.log, unconfirmed, file.restarts_in(connection))
        connection.set_progress_handler(lambda: time.monotonic() > until_s, STEPS_AT_ONCE)
        try:
            return NewDocuments(connection, file.log, query, wanted=wanted).count(progress)
        except sqlite3.OperationalError:  # the time is over
            return None
        finally:
            connection.set_progress_handler(None, 0)


def _rewind(progress: ReadDocuments, log: str, unconfirmed: int | None, restarts: Restarts) -> ReadDocuments:
    """Return the progress without the numbers that nodes with earlier disks have given out again."""

    def rewind(known: ChangeVector) -> ChangeVector:
        # This file may be an earlier one, too, before it has recorded its own restart.
        if unconfirmed is not None and restarts.find_reused(known):
            known = ChangeVector({**dict(known), log: min(known[log], unconfirmed)})
        return restarts.rewind(known)

    return progress.map_known(rewind)


class NewDocuments:
    """Finds the documents of a query that are not processed, in one snapshot of a file.

    Args:
        connection: the snapshot.
        log: the log id of the file.
        query: the documents.
        wanted: what belongs to them beside the documents that readers see.
        known: further changes that are processed, whatever the progress is.

    Attributes:
        known: every change that the file knew at this moment.
    """

    def __init__(
        self,
        connection: sqlite3.Connection,
        log: str,
        query: DocumentQuery,
        *,
        wanted: Wanted = "documents",
        known: ChangeVector = EMPTY,
    ) -> None:
        add_functions(connection)
        meta = dict(connection.execute("SELECT name, value FROM meta"))
        self.known = ChangeVector.parse(meta["seen"]).advance(log, int(meta["end"]))
        base, _, base_known = meta["base"].partition(" ")
        self._base = int(base)
        self._base_known = ChangeVector.parse(base_known)
        self._gaps = NumberGaps.parse(meta.get("gaps", ""))
        self._connection = connection
        self._log = log
        parameters = Parameters()
        self._processed = known
        self._is_for_replicas = wanted == "conflicts"
        without_body = {"documents": "0", "deletions": f"d.state != {CONFLICTED}", "conflicts": "1"}[wanted]
        is_wanted = f"d.body IS NOT NULL AND {fulfils(query, parameters)}"
        self._condition = f"{in_collection(query, parameters)} AND ({is_wanted} OR d.body IS NULL AND {without_body})"
        self._values = parameters.values

    def read_text(self, row: int) -> str:
        """Return a document with its `@metadata`."""
        key, collection, vector, modified, own, body = self._connection.execute(_DOCUMENT, (row,)).fetchone()
        if body is None:
            own = DELETED
        return with_metadata(body or "{}", metadata_text(key, collection, vector, modified, own))

    def count(self, progress: ReadDocuments) -> int:
        """Return the number of new documents, see `count_new`."""
        count = 0
        first = ""
        for span in progress.spans:
            last = _AFTER_ALL_IDS if span.last is None else span.last
            after = self._after(span)
            if self._is_in_log(after):
                count += sum(1 for _ in self._new_rows(span, first, last))
            else:
                values = {**self._values, "partition": PARTITION, "first": first, "last": last, "after": after}
                count += self._connection.execute(
                    "SELECT count(*) FROM documents d WHERE d.partition=:partition AND d.sequence>:after "
                    f"AND d.key>:first AND d.key<=:last AND {self._condition}",
                    values,
                ).fetchone()[0]
            first = last
        return count

    def _is_in_log(self, after: int) -> bool:
        """Return whether the change log finds the documents after a position faster than a visit of all documents."""
        return self._gaps.count(after, self.known[self._log]) <= CHANGES_MAX

    def _after(self, span: IdRange) -> int:
        """Return the place in the log up to which everything in a range is processed."""
        after = span.known[self._log]
        if after < self._base and span.known.covers(self._base_known):
            return self._base  # the file began as a copy, and everything in it is processed
        return after

    def rows(self, progress: ReadDocuments) -> Iterator[tuple[str, int | None]]:
        """Yield the id and the row of each new document, and ids without a row up to which there is none.

        The ids begin after the start of the progress, and wrap around; see `ReadDocuments.after_sweep`.
        """
        for first, span in progress.list_ranges():
            yield from self._visit(span, first)

    def rows_up_to(self, progress: ReadDocuments, horizon: ChangeVector) -> Iterator[tuple[str, int | None]]:
        """Yield the same as `rows`, but from the first id on, and without documents that changed after a horizon."""
        for first, span in replace(progress, start="").list_ranges():
            if not span.known.covers(horizon):
                yield from self._visit(span, first, IdRange(span.last, span.known.merge(horizon)))

    def _visit(self, span: IdRange, first: str, goal: IdRange | None = None) -> Iterator[tuple[str, int | None]]:
        last = _AFTER_ALL_IDS if span.last is None else span.last
        for start, end in self._ranges(first, last, self._after(span)):
            yield from self._new_rows(span, start, end, goal)
            if end != _AFTER_ALL_IDS:
                yield end, None

    def _new_rows(self, span: IdRange, first: str, last: str, goal: IdRange | None = None) -> Iterator[tuple[str, int]]:
        """Yield the id and the row of each new document in a range of ids, unless it is still new at a goal."""
        goal_after = 0 if goal is None else self._after(goal)
        for row, id_, vector, state, is_news, sequence in self._rows(first, last, self._after(span)):
            # A strategy may show a document of a conflict without a new version.
            is_new = state != SINGLE or (is_news and self._is_for_replicas)
            version = ChangeVector.parse(vector)
            if goal is not None and sequence > goal_after and (is_new or not goal.known.covers(version)):
                continue
            if is_new or not (span.known.covers(version) or self._processed.covers(version)):
                yield id_, row

    def _ranges(self, first: str, last: str, after: int) -> Iterator[tuple[str, str]]:
        """Yield ranges of ids that are visited at once."""
        if self._is_in_log(after):
            yield first, last
            return
        values = {"partition": PARTITION, "last": last, "count": VISITED_AT_ONCE}
        while (end := self._connection.execute(_VISITED, {**values, "first": first}).fetchone()[0]) is not None:
            yield first, end
            first = end
        yield first, last

    def _rows(self, first: str, last: str, after: int) -> Iterator[tuple[int, str, str, int, int, int]]:
        """Yield the columns of the documents in a range that have changed after a position."""
        values = {**self._values, "partition": PARTITION, "first": first, "last": last, "after": after}
        if self._is_in_log(after):
            tables = (
                "log l CROSS JOIN documents d ON d.partition=l.partition AND d.key=l.key AND d.sequence=l.sequence "
                "WHERE l.partition=:partition AND l.sequence>:after"
            )
        else:
            tables = "documents d WHERE d.partition=:partition AND d.sequence>:after"
        yield from self._connection.execute(
            f"SELECT d.id, d.key, d.vector, d.state, d.is_news, d.sequence FROM {tables} "
            f"AND d.key>:first AND d.key<=:last AND {self._condition} ORDER BY d.key",
            values,
        )
