"""Results of queries over documents: they are read from one snapshot of the file while they are sent.

A query runs in two steps. The first statement finds documents and their order. It sorts only ids and the values of the
order, so that its memory does not depend on the size of the documents. The second one reads each document.
"""

# ruff: noqa: S608 - all values are bound

from __future__ import annotations

import asyncio
import json
import sqlite3
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from dataclasses import replace
from functools import partial

from app_framework._internal.text.json_text import quoted
from app_framework.documents.errors import CursorExpiredError, DocumentQueryTimeoutError, TextIndexBehindError
from app_framework.documents.model.query import ID, LAST_MODIFIED, METADATA, DocumentQuery
from app_framework.documents.search.cursors import Cursor
from app_framework.documents.search.index_file import TEXT, DocumentIndexes, Index, IndexView
from app_framework.documents.search.plan import DocumentQueryPlan, fields_to_index, parse_search, plan, plan_search
from app_framework.documents.search.relevance import Ranking, TextStatistics
from app_framework.documents.search.sql import SQLITE_MIN, Parameters, add_functions, in_collection, value_of
from app_framework.documents.storage.database_file import CONFLICTED, PARTITION, DatabaseFile
from app_framework.documents.storage.document import metadata_text, time_text, with_metadata
from app_framework.storage.errors import DatabaseFileError

PIECE_CHARS = 64 << 10
QUERY_THREADS = ThreadPoolExecutor(8, thread_name_prefix="document-queries")
"""The threads for the queries of a node. Further queries wait, and their time limit counts."""
SLOW_S = 0.1
"""The time for finding documents after which indexes are created for a query."""
WAIT_S = 2.0
"""The longest time that a query waits for the index for full text."""
STEPS_BETWEEN_CHECKS = 2_000
"""The number of steps of SQLite's virtual machine after which the time limit is checked."""


class DocumentAnswer:
    """The result of a query. Close it at the end, because it holds a snapshot of the file.

    Args:
        file: the documents.
        query: the query.
        indexes: the indexes of the documents; None to read all documents.
        started_s: the time on `time.monotonic` from which the time limit counts; now without one.

    Raises:
        DocumentQueryError: the cursor does not belong to the query.
        CursorExpiredError: the cursor cannot be continued.
    """

    def __init__(
        self,
        file: DatabaseFile,
        query: DocumentQuery,
        *,
        indexes: DocumentIndexes | None = None,
        started_s: float | None = None,
    ) -> None:
        if sqlite3.sqlite_version_info < SQLITE_MIN:
            needed = ".".join(map(str, SQLITE_MIN))
            raise DatabaseFileError(str(file.path), f"queries need SQLite {needed}; this is {sqlite3.sqlite_version}")
        self.conflicted = 0
        """The number of documents that were left out because their conflict is open. It is known with the first one."""
        self.is_stale = False
        """Whether this page or an earlier one may lack matches, because the index for full text was behind."""
        self.cursor: str | None = None
        """The cursor of the next page. It is known after the last document, and None if there is none."""
        self._query = query
        self._deadline_s = (time.monotonic() if started_s is None else started_s) + query.timeout_s
        self._after = Cursor.of(query)
        self._needed = 0  # the last change that the index for full text must have, so that no match is left out
        self._is_closed = False
        self._lock = threading.Lock()
        self._stack = ExitStack()
        self._file = file
        self._indexes = indexes
        self._view: IndexView | None = None
        if query.search is not None:
            parse_search(query.search)  # refuses it before anything is sent
        self._connection: sqlite3.Connection

    def _open(self) -> None:
        """Begin the snapshot. This is done by the first thread that reads."""
        if self._must_end():
            raise DocumentQueryTimeoutError(self._query.timeout_s)
        if self._indexes is None:
            self._connection = self._stack.enter_context(self._file.snapshot())
        else:
            if self._query.search is not None:
                self._needed = self._find_needed()
                self._indexes.request(self._query.collection, [TEXT])
                wait_s = min(WAIT_S, self._query.timeout_s / 2)
                self._indexes.wait_for_text(self._query.collection, self._needed, wait_s)
            self._connection, self._view = self._stack.enter_context(self._indexes.snapshot())
        self._stack.callback(self._connection.set_progress_handler, None, 0)
        self._connection.set_progress_handler(self._must_end, STEPS_BETWEEN_CHECKS)
        add_functions(self._connection)

    def _find_needed(self) -> int:
        """Return the last change before the search began. Later ones may be missing, so no page waits for them."""
        log, number = self._after.start or ("", 0)
        return min(number, self._file.end) if log == self._file.log else self._file.end

    def _must_end(self) -> bool:
        return self._is_closed or time.monotonic() > self._deadline_s

    def close(self) -> None:
        """End the snapshot. A step that is running in another thread is interrupted."""
        self._is_closed = True
        with self._lock:
            self._stack.close()

    def __enter__(self) -> DocumentAnswer:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def pieces(self) -> Iterator[bytes]:
        """Yield the result as JSON. A piece ends after about `PIECE_CHARS`.

        Raises:
            DocumentQueryTimeoutError: the query takes too long. What was sent before has no end, so clients notice it.
        """
        texts = self.texts()
        is_first = True
        is_last = False
        while not is_last:
            with self._lock:  # `close` waits for it
                parts, is_last = _take_piece(texts)
            piece = ",".join(parts)
            if is_first:
                piece = f'{{"stale":{json.dumps(self.is_stale)},"conflicted":{self.conflicted},"results":[{piece}'
            elif parts:
                piece = f",{piece}"
            if is_last:
                piece = f'{piece}],"cursor":{json.dumps(self.cursor)}}}'
            is_first = False
            yield piece.encode()

    def texts(self) -> Iterator[str]:
        """Yield each document as JSON text.

        Raises:
            DocumentQueryTimeoutError: the query takes too long.
        """
        try:
            yield from self._texts()
        except sqlite3.OperationalError:
            if self._must_end():
                raise DocumentQueryTimeoutError(self._query.timeout_s) from None
            raise

    def _texts(self) -> Iterator[str]:
        self._open()
        self.conflicted = self._count_conflicted()
        parameters = Parameters()
        id_ = parameters.bind("the id of the row")
        columns = ", ".join(["d.key, d.collection, d.vector, d.modified, d.metadata", *self._columns(parameters)])
        read = f"SELECT {columns} FROM documents d WHERE d.id={id_}"
        names = [quoted(field.text) for field in self._query.fields]
        values = parameters.values
        for values[id_[1:]] in self._found():
            if self._must_end():
                raise DocumentQueryTimeoutError(self._query.timeout_s)
            key, collection, vector, modified, own, *content = self._connection.execute(read, values).fetchone()
            metadata = metadata_text(key, collection, vector, modified, own)
            if self._query.fields:
                own_texts = {ID: quoted(key), LAST_MODIFIED: quoted(time_text(modified))}
                content = [
                    own_texts.get(field.text, text) for field, text in zip(self._query.fields, content, strict=True)
                ]
                found = [f"{name}:{text}" for name, text in zip(names, content, strict=True) if text is not None]
                yield f"{{{','.join([*found, f'{quoted(METADATA)}:{metadata}'])}}}"
            else:
                yield with_metadata(content[0], metadata)

    def _columns(self, parameters: Parameters) -> Iterator[str]:
        """Yield the expressions for the content of a document."""
        if not self._query.fields:
            yield "d.body"
        for field in self._query.fields:
            yield value_of(field, parameters).text

    def _found(self) -> Iterator[int]:
        """Yield the rows of the documents in their order, and set the cursor at the end."""
        query = self._query
        found = self._plan()
        if found is None:
            return
        if found.index is not None and self._indexes is not None:
            self._indexes.note_use(found.index)
        last: tuple[object, ...] = ()
        started_s = time.monotonic()
        searched_s = 0.0
        try:
            rows = self._connection.execute(found.sql, found.values)  # this finds the first document, or sorts all
            for number in range(query.limit + 1):
                row = rows.fetchone()
                searched_s += time.monotonic() - started_s
                if row is None:
                    return
                if number == query.limit:
                    self.cursor = replace(self._after, position=last).encode(query)
                    return
                last = (*row[2:], row[1])
                yield row[0]
                started_s = time.monotonic()
        finally:
            if self._indexes is not None and (searched_s > SLOW_S or time.monotonic() > self._deadline_s):
                self._indexes.request(query.collection, fields_to_index(query))

    def _plan(self) -> DocumentQueryPlan | None:
        """Return the statement that finds the documents; None if words are searched and there is no index yet."""
        query = self._query
        if query.search is None:
            return plan(self._connection, query, self._after.position, self._view)
        index = self._view.find(query.collection, TEXT) if self._view else None
        if self._view is None or index is None or not index.is_complete:
            has_gaps = True
        else:
            # A document that the index lacks may have changed again since the search began.
            is_behind = self._file.gaps.count(self._view.position, self._needed) > 0
            has_gaps = is_behind and self._has_documents_after(self._view.position)
        if has_gaps and self._after.position and not query.order:
            raise TextIndexBehindError
        self.is_stale = has_gaps or self._after.has_gaps
        if index is None:
            return None
        self._after = replace(self._after, has_gaps=self.is_stale, start=(self._file.log, self._needed))
        ranking = None if query.order else self._continue_ranking(index, query.search)
        return plan_search(query, self._after.position, index, ranking)

    def _has_documents_after(self, after: int) -> bool:
        """Return whether a document of the query's collection had its last change after a place in the change log."""
        parameters = Parameters()
        bind = parameters.bind
        sql = (
            "SELECT 1 FROM log l CROSS JOIN documents d ON d.partition=l.partition AND d.key=l.key "
            f"AND d.sequence=l.sequence WHERE l.partition={PARTITION} AND l.sequence>{bind(after)} "
            f"AND d.body IS NOT NULL AND {in_collection(self._query, parameters)} LIMIT 1"
        )
        return self._connection.execute(sql, parameters.values).fetchone() is not None

    def _continue_ranking(self, index: Index, search: str) -> Ranking:
        """Return the ranks that the first page has used, and record their statistics for the next page.

        Raises:
            CursorExpiredError: the cursor has no statistics.
        """
        if self._after.position and self._after.statistics is None:
            raise CursorExpiredError("it lacks the statistics by which the page before was ranked")
        words = parse_search(search)
        present = TextStatistics.read(self._connection, index.table, words)
        ranking = Ranking(index.table, words, self._after.statistics or present, present)
        self._after = replace(self._after, statistics=ranking.wanted)
        return ranking

    def _count_conflicted(self) -> int:
        """Return the number of documents with an open conflict."""
        sql = "SELECT count(*) FROM documents WHERE state=? AND body IS NULL"
        values = [CONFLICTED]
        if self._query.collection is not None:
            return int(
                self._connection.execute(f"{sql} AND collection=?", [*values, self._query.collection]).fetchone()[0]
            )
        return int(self._connection.execute(sql, values).fetchone()[0])


async def in_query_thread[**P, T](read: Callable[P, T], *args: P.args, **kwargs: P.kwargs) -> T:
    """Call a function that reads a file in one of the `QUERY_THREADS`."""
    return await asyncio.get_running_loop().run_in_executor(QUERY_THREADS, partial(read, *args, **kwargs))


def _take_piece(texts: Iterator[str]) -> tuple[list[str], bool]:
    """Return the next texts, until they are large enough for one piece, and whether they are the last ones."""
    parts = list[str]()
    size = 0
    for text in texts:
        parts.append(text)
        size += len(text)
        if size >= PIECE_CHARS:
            return parts, False
    return parts, True
