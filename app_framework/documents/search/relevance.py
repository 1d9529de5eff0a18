"""Relevance of documents for a search, which stays the same for all pages of the search.

SQLite's rank (BM25) depends on the whole index: on the average length of the documents, and on the number of documents
with each word. So every write moves every rank, and can change their order. A cursor therefore has these statistics as
they were for the first page, and later pages compute the same formula from them. The rank of a document then depends
only on its own content, also on another replica.
"""

# ruff: noqa: S608 - all values are bound

from __future__ import annotations

import functools
import math
import sqlite3
from collections.abc import Iterator, Sequence
from contextlib import closing
from dataclasses import dataclass

from app_framework.documents.search.sql import Parameters

K1 = 1.2
B = 0.75
"""The constants of BM25 in SQLite."""
WEIGHT_MIN = 1e-6
"""The weight that SQLite gives to a phrase in half of all documents or more."""
LENGTH_BYTES_MAX = 5
"""The longest variable-length integer with the number of words in a document."""


@dataclass(frozen=True, slots=True)
class SearchWords:
    """The words of a search, in the syntax of SQLite's full-text search."""

    phrases: tuple[str, ...]  # the words and phrases that must occur
    text: str  # the whole query, also with those that must not


@dataclass(frozen=True, slots=True)
class TextStatistics:
    """The properties of a whole index on which ranks depend."""

    average_length: float  # in words
    weights: tuple[float, ...]  # the inverse document frequency of each phrase

    @classmethod
    def read(cls, connection: sqlite3.Connection, table: str, words: SearchWords) -> TextStatistics:
        """Return the present statistics of an index in the schema ``indexes``."""
        # https://sqlite.org/fts5.html#averages_record_format
        (averages,) = connection.execute(f"SELECT block FROM indexes.{table}_data WHERE id=1").fetchone()
        documents, length = [*_read_varints(averages), 0, 0][:2]
        weights = []
        for phrase in words.phrases:
            count = f"SELECT count(*) FROM indexes.{table} WHERE {table} MATCH ?"
            (hits,) = connection.execute(count, (phrase,)).fetchone()
            weight = math.log((documents - hits + 0.5) / (hits + 0.5))
            weights.append(weight if weight > 0 else WEIGHT_MIN)
        return cls(length / documents if length else 1.0, tuple(weights))


@dataclass(frozen=True, slots=True)
class Ranking:
    """The ranks of the matches in one snapshot of an index. The best match has the lowest rank."""

    table: str  # the index
    words: SearchWords
    wanted: TextStatistics  # the statistics that define the ranks
    present: TextStatistics  # those of the snapshot

    def write_select(self, parameters: Parameters) -> str:
        """Return a statement that selects the row of each match as ``document``, and its ``rank``."""
        if self.wanted == self.present and _is_formula_exact():
            return self.write_native_select(parameters)
        return self.write_computed_select(parameters)

    def write_native_select(self, parameters: Parameters) -> str:
        """Return the statement with SQLite's own ranks, which is quicker, but uses the present statistics."""
        words = parameters.bind(self.words.text)
        return f"SELECT rowid AS document, rank FROM indexes.{self.table} WHERE {self.table} MATCH {words}"

    def write_computed_select(self, parameters: Parameters) -> str:
        """Return the statement with the operations of SQLite's `fts5Bm25Function`, in the same order.

        SQL has no access to the frequency f of a phrase in a document. But the rank for that phrase alone is
        proportional to wf / (wf + damping), where w is an argument. So a tiny and a huge w reveal f / damping.
        """
        bind = parameters.bind
        table = self.table
        numbers = range(len(self.words.phrases))
        matches = f"SELECT rowid FROM indexes.{table} WHERE {table} MATCH {bind(self.words.text)}"
        # With the plus sign, SQLite searches once, and not again for each row.
        ratios = " UNION ALL ".join(
            f"SELECT rowid AS document, {number} AS phrase, bm25({table}, 1e-30) / bm25({table}, 1e30) * 1e30 AS ratio "
            f"FROM indexes.{table} WHERE {table} MATCH {bind(phrase)} AND +rowid IN matches"
            for number, phrase in enumerate(self.words.phrases)
        )
        columns = ", ".join(f"max(iif(phrase = {number}, ratio, 0)) AS ratio{number}" for number in numbers)
        terms = []
        for number, weight in enumerate(self.wanted.weights):
            frequency = f"round(ratio{number} * {_write_damping(self.present, parameters)})"
            damping = _write_damping(self.wanted, parameters)
            terms.append(f"{bind(weight)} * (({frequency} * {bind(K1 + 1)}) / ({frequency} + {damping}))")
        return (
            f"WITH matches AS MATERIALIZED ({matches}), ratios AS MATERIALIZED ({ratios}), "
            f"counts AS (SELECT document, {columns}, "
            f"(SELECT {_write_length(parameters)} FROM indexes.{table}_docsize WHERE id = document) AS length "
            "FROM ratios GROUP BY document), "
            f"ranks AS MATERIALIZED (SELECT document, -({' + '.join(terms)}) AS rank FROM counts) "
            "SELECT document, rank FROM ranks"
        )


def _write_damping(statistics: TextStatistics, parameters: Parameters) -> str:
    bind = parameters.bind
    return f"({bind(K1)} * ({bind(1 - B)} + {bind(B)} * length / {bind(statistics.average_length)}))"


def _write_length(parameters: Parameters) -> str:
    """Return SQL for the number in the column ``sz``. A function in Python would wait for the GIL in every row."""
    all_bytes = parameters.bind(bytes(range(256)))
    number = "0"
    cases = []
    for size in range(1, LENGTH_BYTES_MAX + 1):
        number = f"({number} * 128 + (instr({all_bytes}, substr(sz, {size}, 1)) - 1) % 128)"
        cases.append(f"WHEN {size} THEN {number}")
    return f"CASE length(sz) {' '.join(cases)} END"


def _read_varints(content: Sequence[int]) -> Iterator[int]:
    """Yield SQLite's variable-length integers, which are below 2**56 here.

    >>> [*_read_varints(bytes([5, 0x81, 0x00]))]
    [5, 128]
    """
    number = 0
    for byte in content:
        number = number * 128 + byte % 128
        if byte < 128:
            yield number
            number = 0


@functools.cache
def _is_formula_exact() -> bool:
    """Return whether both statements give the same ranks in every bit, so that one can continue the other.

    They do not if SQLite's compiler has fused multiplications and additions, as is usual on ARM.
    """
    words = SearchWords(("a", "b", "c"), "a b c")
    texts = ["a " * (1 + number % 3) + "b " * (1 + number % 7) + "c " + "d " * number for number in range(40)]
    with closing(sqlite3.connect(":memory:")) as connection:
        connection.execute("ATTACH ':memory:' AS indexes")
        connection.execute("CREATE VIRTUAL TABLE indexes.sample USING fts5(content)")
        connection.executemany("INSERT INTO sample VALUES(?)", [(text,) for text in [*texts, *"aabd" * 40]])
        connection.commit()
        statistics = TextStatistics.read(connection, "sample", words)
        ranking = Ranking("sample", words, statistics, statistics)
        parameters = Parameters()
        native = connection.execute(ranking.write_native_select(parameters), parameters.values).fetchall()
        computed = connection.execute(ranking.write_computed_select(parameters), parameters.values).fetchall()
    return sorted(native) == sorted(computed)
