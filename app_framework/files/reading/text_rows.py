"""The queries over the texts of files that decide the types of their columns.

A sample proposes notations. A query then looks for texts in all rows that contradict them. Such texts are added to the
sample, until there are none.
"""

# ruff: noqa: S608 - names are quoted, texts are literals

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from itertools import islice

from app_framework._internal.tabular.quoting import quote
from app_framework._internal.tabular.rows import whole
from app_framework._internal.tabular.sessions import Session
from app_framework.files.parsing.notation import Notation, matches
from app_framework.files.reading.column_candidates import ColumnCandidates, Findings, Search, write_is_long

SAMPLE_ROWS, SAMPLE_ROWS_MIN, SAMPLE_CELLS = 1_000, 20, 200_000
"""The number of rows that propose types: fewer if they have many columns."""
COLUMNS_MANY = 100
"""The number of columns from which their values are searched as rows. Plans grow with the square of the number."""
COLUMNS_AT_ONCE = 1_000

_TEXTS = '"#texts"'
_VALUES = '"#values"'
_VALUE = "#value"


@dataclass(frozen=True, slots=True)
class Digits:
    """The size of the numbers in a column."""

    whole: int  # the most digits before the decimal sign
    fraction: int  # the most digits after it
    has_letters: bool  # whether there is an exponent or a word
    has_words: bool  # whether there is a word, such as NaN
    loses_whole: bool  # whether a double would change a whole number
    longest: str


class TextRows:
    """Rows whose values are texts.

    Args:
        session: runs the queries.
        query: the SQL of the rows.

    Attributes:
        may_be_blank: whether some rows may have no value at all, as far as `narrow` has found out.
    """

    def __init__(self, session: Session, query: str) -> None:
        self.may_be_blank = True
        self._session = session
        self._rows = f"({query})"
        self._query = query

    def narrow(self, columns: Sequence[ColumnCandidates]) -> None:
        """Leave each column only the notations that hold for all rows."""
        if len(columns) > COLUMNS_MANY:
            self._unpivot_and_sample(columns)
            while any(column.list_searches(_VALUE) for column in columns):
                self._search_unpivoted(columns)
            return
        self._sample(self._rows, columns, _choose_sample_size(columns))
        # Even without a search, a malformed row must be found before the table is loaded.
        searches = _list_searches(columns) or {column: [] for column in columns}
        while searches:
            self._search(searches)
            searches = _list_searches(columns)

    def find_years(self, text: str, notation: Notation) -> dict[int, str]:
        """Return the years of the dates in a column, each with an example."""
        query = f"SELECT year({notation.read(text)}), min({text}) FROM {self._rows} GROUP BY 1"
        return {year: str(example) for year, example in self._session.rows(query) if isinstance(year, int)}

    def find_words(self, text: str, limit: int) -> list[str]:
        """Return the first texts of a column that have no digits."""
        words = f"SELECT DISTINCT {text} AS word FROM {self._rows}"
        query = f"FROM ({words}) WHERE word <> '' AND NOT regexp_matches(word, '[0-9]') ORDER BY 1 LIMIT {limit}"
        return [str(word) for (word,) in self._session.rows(query)]

    def has_long_numbers(self, text: str, notation: Notation) -> bool:
        """Return whether a double would lose a digit of a number in a column."""
        return bool(self._session.rows(f"SELECT 1 FROM {self._rows} WHERE {write_is_long(text, notation)} LIMIT 1"))

    def count_digits(self, text: str, notation: Notation) -> Digits:
        """Return the size of the numbers in a column that has some."""
        plain = notation.read(text)
        digits = f"regexp_replace({plain}, '[eE].*', '')"
        power = f"coalesce(TRY_CAST(nullif(regexp_extract({plain}, '[eE](.*)', 1), '') AS INTEGER), 0)"
        changed = f"coalesce(TRY_CAST({plain} AS HUGEINT) <> TRY_CAST(TRY_CAST({plain} AS DOUBLE) AS HUGEINT), true)"
        before, after, has_letters, has_words, loses_whole, longest = self._session.rows(
            f"SELECT max(length(ltrim(split_part({digits}, '.', 1), '+-0')) + {power}),"
            f" greatest(max(length(rtrim(split_part({digits}, '.', 2), '0')) - {power}), 0),"
            f" bool_or(regexp_matches({plain}, '[a-zA-Z]')),"
            f" bool_or(regexp_matches({plain}, '^[-+]?[a-zA-Z]')),"
            f" bool_or({matches(plain, '[-+]?[0-9]+')} AND {changed}),"
            f" max((length({text}), {text}))[2] FROM {self._rows}"
        )[0]
        return Digits(whole(before), whole(after), bool(has_letters), bool(has_words), bool(loses_whole), str(longest))

    def _sample(self, rows: str, columns: Iterable[ColumnCandidates], size: int) -> None:
        undecided = [column for column in columns if column.possible]
        if not undecided:
            return
        names = ", ".join(quote(column.name) for column in undecided)
        sample = self._session.rows(f"SELECT {names} FROM {rows} LIMIT {size}")
        for column, texts in zip(undecided, zip(*sample, strict=True), strict=False):
            column.add(str(text) for text in texts if text is not None)

    def _search(self, searches: dict[ColumnCandidates, list[Search]]) -> None:
        """Run the searches of all columns in one query."""
        texts = [column.text for column in searches]
        is_blank = " AND ".join(f"nullif({text}, '') IS NULL" for text in texts)
        aggregates = [f"any_value(CASE WHEN {is_blank} THEN true END)"]
        for own in searches.values():
            aggregates += [search.sql for search in own]
        results = iter(self._session.rows(f"SELECT {', '.join(aggregates)} FROM {self._rows}")[0])
        has_blank = next(results) is not None
        for column, own in searches.items():
            column.learn(_read_findings(own, islice(results, len(own))))
        has_more_nulls = texts != [column.text for column in searches]
        self.may_be_blank = has_more_nulls or (self.may_be_blank and has_blank)

    def _unpivot_and_sample(self, columns: Sequence[ColumnCandidates]) -> None:
        """Store a row for each value, with the place of its column."""
        self._session.execute(f"CREATE OR REPLACE TEMP TABLE {_TEXTS} AS {self._query}")
        self._session.execute(f"CREATE OR REPLACE TEMP TABLE {_VALUES} (place BIGINT, {quote(_VALUE)} VARCHAR)")
        for first in range(0, len(columns), COLUMNS_AT_ONCE):
            part = columns[first : first + COLUMNS_AT_ONCE]
            names = ", ".join(quote(column.name) for column in part)
            places = f"unnest(range({first}, {first + len(part)}))"
            self._session.execute(f"INSERT INTO {_VALUES} SELECT {places}, unnest([{names}]) FROM {_TEXTS}")
            self._sample(_TEXTS, part, _choose_sample_size(columns))

    def _search_unpivoted(self, columns: Sequence[ColumnCandidates]) -> None:
        """Run one query for all columns that have the same searches."""
        alike: dict[str, dict[int, list[Search]]] = {}
        for place, column in enumerate(columns):
            if searches := column.list_searches(_VALUE):
                alike.setdefault(", ".join(search.sql for search in searches), {})[place] = searches
        for aggregates, by_place in alike.items():
            places = ", ".join(map(str, by_place))
            query = f"SELECT place, {aggregates} FROM {_VALUES} WHERE place IN ({places}) GROUP BY place"
            results = {place: found for place, *found in self._session.rows(query)}
            for place, searches in by_place.items():
                columns[place].learn(_read_findings(searches, results.get(place, [None] * len(searches))))


def _choose_sample_size(columns: Sequence[ColumnCandidates]) -> int:
    return max(SAMPLE_ROWS_MIN, min(SAMPLE_ROWS, SAMPLE_CELLS // len(columns)))


def _list_searches(columns: Iterable[ColumnCandidates]) -> dict[ColumnCandidates, list[Search]]:
    """Return the columns whose notation is not decided, with their searches."""
    return {column: searches for column in columns if (searches := column.list_searches(column.name))}


def _read_findings(searches: Iterable[Search], results: Iterable[object]) -> Findings:
    texts = (None if text is None else str(text) for text in results)
    return Findings(dict(zip(searches, texts, strict=True)))
