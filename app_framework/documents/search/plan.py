"""Statements that find the documents of a query, with and without indexes.

Indexes are updated in the background, so they lack the newest changes. A statement that uses one therefore has two
parts, which SQLite merges in the order of the query. The first finds documents in the index, without those that have
changed since its update. The second finds the changed documents in the change log.
"""

# ruff: noqa: S608 - all values are bound

from __future__ import annotations

import re
import sqlite3
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from decimal import Decimal

from app_framework._internal.text.json_text import write
from app_framework.documents.errors import DocumentQueryError
from app_framework.documents.model.query import (
    ID,
    DocumentQuery,
    HasPrefix,
    InRange,
    NoneOf,
    OneOf,
    Test,
    kind_of,
)
from app_framework.documents.search.index_file import IDS, Index, IndexView
from app_framework.documents.search.relevance import Ranking, SearchWords
from app_framework.documents.search.sql import Parameters, all_of, any_of, around, order_terms
from app_framework.documents.storage.database_file import PARTITION

FEW = 10_000
"""The number of documents up to which an index for a condition is better than one for the order."""
WORDS_MAX = 50
NUMBERS_MAX = 20
"""The number of numbers in one condition that are looked up one by one in an index."""


@dataclass(frozen=True, slots=True)
class DocumentQueryPlan:
    """The statement that finds documents.

    Args:
        sql: selects the row and the id of each document, and the values of its order.
        values: the bound values.
        index: the index that it uses; None if it reads all documents.
    """

    sql: str
    values: Mapping[str, object]
    index: Index | None


@dataclass(frozen=True, slots=True)
class _DocumentSource:
    """A part of the statement."""

    tables: str  # the tables, among them the documents as `d`
    condition: str  # what else must hold
    order: Sequence[tuple[str, str]] = ()  # the values of the order, if the index has them
    key: str = "d.key"  # the id of the document


def plan(
    connection: sqlite3.Connection, query: DocumentQuery, after: Sequence[object], view: IndexView | None
) -> DocumentQueryPlan:
    """Return the statement for a query.

    Args:
        connection: counts the entries of indexes.
        query: the query.
        after: the position after which the documents begin; empty for the beginning.
        view: the indexes; None without any.
    """
    parameters = Parameters()
    index, sources = _Chooser(connection, query, after, view, parameters).choose() if view else (None, [])
    sources = sources or [_DocumentSource("documents d", f"d.partition = {PARTITION}")]
    return _build_statement(query, after, index, sources, parameters)


def plan_search(
    query: DocumentQuery, after: Sequence[object], index: Index, ranking: Ranking | None
) -> DocumentQueryPlan:
    """Return the statement for a query with words, which needs an index for full text.

    Args:
        query: the query.
        after: the position after which the documents begin; empty for the beginning.
        index: the index for full text.
        ranking: the order by relevance; None if the query has an order of its own.
    """
    parameters = Parameters()
    if ranking is None:
        tables = f"indexes.{index.table} i CROSS JOIN documents d ON d.id = i.rowid"
        words = parameters.bind(parse_search(query.search or "").text)
        source = _DocumentSource(tables, f"i.{index.table} MATCH {words}")
    else:
        tables = f"({ranking.write_select(parameters)}) i CROSS JOIN documents d ON d.id = i.document"
        source = _DocumentSource(tables, "1", [("i.rank", "''")])
    return _build_statement(query, after, index, [source], parameters)


def parse_search(text: str) -> SearchWords:
    """Return the query of SQLite's full-text search for words that must all occur, or must not after a hyphen.

    >>> parse_search('engine "on fire" turb* -diesel').text
    '("engine" "on fire" "turb"*) NOT "diesel"'

    Raises:
        DocumentQueryError: there are no words that must occur, or words of other systems that combine them.
    """
    words: dict[str, list[str]] = {"": [], "-": []}
    for match in _WORDS.finditer(text):
        word = match["phrase"] if match["phrase"] is not None else match["word"]
        if match["word"] in ("OR", "NOT", "|", "||") and not text.isupper():
            raise DocumentQueryError(
                "search",
                f"{word!r} does not combine words: all must occur, and none after a hyphen, such as -diesel. For "
                "alternatives, send several queries. To find the word itself, write it in quotes",
            )
        if any(letter.isalnum() for letter in word):
            words[match["sign"]].append(f'"{word}"{match["star"]}')
    if not words[""] or sum(map(len, words.values())) > WORDS_MAX:
        raise DocumentQueryError(
            "search",
            f'`search` has 1 to {WORDS_MAX} words, such as: engine "on fire" turb* -diesel. One must occur',
        )
    found = " ".join(words[""])
    return SearchWords(tuple(words[""]), " NOT ".join([f"({found})", *words["-"]]) if words["-"] else found)


_WORDS = re.compile(r'(?P<sign>(?<!\S)-(?=["\w])|)(?:"(?P<phrase>[^"]*)"|(?P<word>[^\s"*]+))(?P<star>\*?)')


def fields_to_index(query: DocumentQuery) -> list[str]:
    """Return the fields for which indexes would make a query faster."""
    fields = [condition.field for condition in query.where if not isinstance(condition.test, NoneOf)]
    if len(query.order) == 1:
        fields.append(query.order[0].field)
    return [field.name for field in fields if field.text != ID]


def _build_statement(
    query: DocumentQuery,
    after: Sequence[object],
    index: Index | None,
    sources: Sequence[_DocumentSource],
    parameters: Parameters,
) -> DocumentQueryPlan:
    directions = [term.is_descending for term in query.order] or ([False] if query.search else [])
    conditions = ["d.body IS NOT NULL", all_of(query.where, parameters)]
    if query.collection is not None:
        conditions.append(f"d.collection = {parameters.bind(query.collection)}")
    conditions += _write_id_ranges(query, parameters, "d.key")
    if query.any:
        conditions.append(any_of(query.any, parameters))
    names = [(f"v{number}", f"r{number}") for number in range(len(directions))]
    if after:
        sort = [(name, is_descending) for pair, is_descending in zip(names, directions, strict=True) for name in pair]
        conditions.append(_is_after(sort, after, parameters))
    own_order = [order_terms(term.field, parameters) for term in query.order]
    selects = []
    for source in sources:
        terms = zip(names, source.order or own_order, strict=True)
        columns = "".join(f", {term} AS {name}" for pair in terms for name, term in zip(*pair, strict=True))
        where = " AND ".join([source.condition, *conditions])
        selects.append(f"SELECT d.id, {source.key} AS k{columns} FROM {source.tables} WHERE {where}")
    order = [
        f"{name} {'DESC' if is_descending else 'ASC'} NULLS LAST"
        for pair, is_descending in zip(names, directions, strict=True)
        for name in pair
    ]
    limit = parameters.bind(query.limit + 1)
    offset = parameters.bind(query.offset)
    sql = f"{' UNION ALL '.join(selects)} ORDER BY {', '.join([*order, 'k'])} LIMIT {limit} OFFSET {offset}"
    return DocumentQueryPlan(sql, parameters.values, index)


def _write_id_ranges(query: DocumentQuery, parameters: Parameters, column: str) -> list[str]:
    """Return conditions on a column with ids, so that SQLite finds them quickly. The exact ones stand beside them."""
    return [
        _write_id_range(condition.test, parameters, column) for condition in query.where if condition.field.text == ID
    ]


def _write_id_range(test: Test, parameters: Parameters, column: str) -> str:
    bind = parameters.bind
    if isinstance(test, HasPrefix) and (after := _find_prefix_end(test.prefix)):
        return f"{column} >= {bind(test.prefix)} AND {column} < {bind(after)}"
    if isinstance(test, OneOf) and all(isinstance(member, str) for member in test.members):
        return f"{column} IN (SELECT value FROM json_each({bind(write(test.members))}))"
    if isinstance(test, InRange) and isinstance(test.low, str):
        return f"{column} >= {bind(test.low)}"
    return "1"


def _is_after(sort: Sequence[tuple[str, bool]], position: Sequence[object], parameters: Parameters) -> str:
    """Return SQL that is true for rows after a position.

    Args:
        sort: the columns of the order before the id, and whether each is descending. Null comes last in both cases.
        position: the values of these columns, and the id.
        parameters: the bound values.
    """
    *values, key = position
    condition = f"k > {parameters.bind(key)}"
    for (name, is_descending), value in reversed(list(zip(sort, values, strict=True))):
        if value is None:
            condition = f"({name} IS NULL AND {condition})"
            continue
        bound = parameters.bind(value)
        sign = "<" if is_descending else ">"
        condition = f"({name} {sign} {bound} OR {name} IS NULL OR ({name} = {bound} AND {condition}))"
    return condition


@dataclass(frozen=True, slots=True)
class _Chooser:
    """Chooses the index that leaves the fewest documents to look at."""

    connection: sqlite3.Connection
    query: DocumentQuery
    after: Sequence[object]
    view: IndexView
    parameters: Parameters

    def choose(self) -> tuple[Index | None, Sequence[_DocumentSource]]:
        """Return the index, and the parts of the statement that use it; none if no index helps."""
        ordered = self._by_order()
        count, index, entries = self._by_condition()
        if index is not None and (count <= FEW or ordered is None):
            tables = f"(SELECT DISTINCT document FROM ({entries})) i CROSS JOIN documents d ON d.id = i.document"
            return index, [_DocumentSource(tables, self._unchanged), self._changed]
        return (ordered[0], [*ordered[1], self._changed]) if ordered else (None, [])

    @property
    def _unchanged(self) -> str:
        return f"d.sequence <= {self.parameters.bind(self.view.position)}"

    @property
    def _changed(self) -> _DocumentSource:
        """The documents that have changed since the indexes were updated."""
        return _DocumentSource(
            "log l CROSS JOIN documents d ON d.partition = l.partition AND d.key = l.key AND d.sequence = l.sequence",
            f"l.partition = {PARTITION} AND l.sequence > {self.parameters.bind(self.view.position)}",
        )

    def _by_condition(self) -> tuple[int, Index | None, str]:
        """Find the condition that the fewest documents meet, among those with an index.

        Returns:
            The number of these documents, the index, and the statement that selects their ids from it.
        """
        best: tuple[int, Index | None, str] = (2**62, None, "")
        for condition in self.query.where:
            if condition.field.text == ID:  # the documents themselves have an index for it
                continue
            index = self.view.find(self.query.collection, condition.field.name)
            entries = _entries(condition.test, self.parameters) if index is not None else ""
            if index is not None and entries:
                found = f"SELECT document FROM indexes.{index.table} WHERE {entries}"
                sql = f"SELECT count(*) FROM ({found} LIMIT {FEW + 1})"
                count = self.connection.execute(sql, self.parameters.values).fetchone()[0]
                if count < best[0]:
                    best = count, index, found
        return best

    def _by_order(self) -> tuple[Index, Sequence[_DocumentSource]] | None:
        """Return an index that has the documents in the order of the query."""
        query = self.query
        bind = self.parameters.bind
        if not query.order:
            index = self.view.find(None, IDS)
            if index is None or query.collection is None:
                return None
            tables = f"indexes.{index.table} i CROSS JOIN documents d ON d.id = i.document AND d.key = i.key"
            conditions = [f"i.collection = {bind(query.collection)}", self._unchanged]
            conditions += _write_id_ranges(query, self.parameters, "i.key")
            return index, [_DocumentSource(tables, " AND ".join(conditions), key="i.key")]
        index = self.view.find(query.collection, query.order[0].field.name)
        if index is None or index.field == IDS or len(query.order) > 1:
            return None
        tables = f"indexes.{index.table} i CROSS JOIN documents d ON d.id = i.document"
        order = [("i.value", "i.rest")]
        nulls = _DocumentSource(tables, f"i.value IS NULL AND {self._unchanged}", order)
        if self.after and self.after[0] is None:
            return index, [nulls]
        begin = "i.value IS NOT NULL"
        if self.after:
            begin = f"i.value {'<=' if query.order[0].is_descending else '>='} {bind(self.after[0])}"
        return index, [_DocumentSource(tables, f"{begin} AND {self._unchanged}", order), nulls]


def _entries(test: Test, parameters: Parameters) -> str:
    """Return SQL for the entries of an index that a test may accept; an empty text if an index does not help.

    An index has numbers and truth values as floating-point numbers. SQLite orders them before texts.
    """
    bind = parameters.bind
    if isinstance(test, HasPrefix):
        after = _find_prefix_end(test.prefix)
        return f"value >= {bind(test.prefix)} AND value < {bind(after) if after else _AFTER_TEXTS}"
    if isinstance(test, InRange):
        is_text = "text" in (kind_of(test.low), kind_of(test.high))
        if is_text:
            last = f"value <= {bind(test.high)}" if test.high is not None else f"value < {_AFTER_TEXTS}"
            return f"value >= {bind(test.low or '')} AND {last}"
        first = f"value >= {bind(around(test.low)[0])}" if isinstance(test.low, int | Decimal) else "1"
        last = f"value <= {bind(around(test.high)[1])}" if isinstance(test.high, int | Decimal) else "1"
        return f"{first} AND {last} AND value < {_FIRST_TEXT}"
    return " OR ".join(_members(test.members, parameters)) if isinstance(test, OneOf) else ""


_FIRST_TEXT = "''"
_AFTER_TEXTS = "x''"


def _members(members: Sequence[object], parameters: Parameters) -> Iterable[str]:
    bind = parameters.bind
    texts = [member for member in members if isinstance(member, str)]
    numbers = [member for member in members if isinstance(member, int | Decimal) and not isinstance(member, bool)]
    if texts:
        yield f"value IN (SELECT value FROM json_each({bind(write(texts))}))"
    ranges = [around(number) for number in numbers]
    if len(ranges) > NUMBERS_MAX:
        ranges = [(min(low for low, _ in ranges), max(high for _, high in ranges))]
    for low, high in ranges:
        yield f"value BETWEEN {bind(low)} AND {bind(high)}"
    for truth in (True, False):
        if any(member is truth for member in members):
            yield f"value = {float(truth)}"
    if None in members:
        yield "value IS NULL"


def _find_prefix_end(prefix: str) -> str:
    """Return the first text after all texts with a prefix; an empty one if there is none.

    >>> _find_prefix_end("ab"), _find_prefix_end("a\U0010ffff"), _find_prefix_end("")
    ('ac', 'b', '')
    """
    prefix = prefix.rstrip("\U0010ffff")
    if not prefix:
        return ""
    code = ord(prefix[-1]) + 1
    return prefix[:-1] + chr(0xE000 if code == 0xD800 else code)
