"""The answers of a cube: columns, rows, and the versions of the data."""

from __future__ import annotations

import json
from collections import namedtuple
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from copy import copy
from dataclasses import asdict, dataclass
from datetime import date, datetime, time
from decimal import Decimal
from functools import cached_property, lru_cache, partial
from html import escape
from itertools import product
from typing import TYPE_CHECKING, Any, Self
from uuid import UUID

from app_framework._internal.result_warnings import DOCUMENTS, has_faults
from app_framework._internal.text.format import Format, FormatError, NumberFormat, time_format
from app_framework.client.access.json_answer import JsonAnswer
from app_framework.client.errors import UnavailableProblemError
from app_framework.client.frames import pivot, to_arrow, to_index, to_pandas, to_polars, warn, warn_of_hints
from app_framework.client.query_document import Names, names
from app_framework.client.text import (
    ROLLED_UP,
    cell_text,
    float_texts,
    html_table,
    missing_text,
    terminal_width,
    text_table,
)
from app_framework.errors import ServiceUnavailableError, UserError, did_you_mean, near_matches

if TYPE_CHECKING:
    import pandas
    import polars
    import pyarrow

    from app_framework.client.answer_source import AnswerSource
    from app_framework.client.arrow_cells import ArrowCells
    from app_framework.client.charts import ChartKind

Row = tuple[Any, ...]

SHOWN_MAX = 20
GROUPING = "grouping"
"""The column that marks totals in tables and data frames."""

_ARROW_START = b"\xff\xff\xff\xff"
_NUMBERS = ("int", "uint", "decimal", "double", "float")


@dataclass(frozen=True)
class Column:
    """A column of an answer.

    Args:
        name: the name of the level, or of the measure or column as in the query.
        role: ``level`` or ``measure``. Rows of a drillthrough have the role ``column``.
        type: ``int64``, ``double``, ``decimal(38,2)``, ``string``, ``date`` ….
        format: the number or date format for people, None if the model has none.
    """

    name: str
    role: str
    type: str
    format: str | None = None

    @property
    def is_number(self) -> bool:
        """True if the values are numbers."""
        return self.type.startswith(_NUMBERS)

    def text(self, value: object) -> str:
        """Return a value as text for people, in the column's format if there is one and the value fits it."""
        written = None if value is None else self._writer(value)
        return cell_text(value) if written is None else written

    @cached_property
    def _writer(self) -> Format:
        if self.format is None:
            return _plain
        try:
            if self.is_number:
                return NumberFormat.parse(self.format).write
            write = time_format(self.format)
        except FormatError:  # a newer node may use formats that this client does not know
            return _plain
        return lambda value: write(_time(str(value), self.type))


class Rows(JsonAnswer, Sequence[Row]):
    """Rows with typed columns. They are printed as a table, also in a notebook. A route can return them.

    Decimals are `Decimal`, exact to the last digit; dates and times are text in ISO 8601.

    Args:
        document: the JSON response of a node.

    Attributes:
        cube: the name of the cube.
        columns: the columns of the rows.
        rows: the rows.
        versions: the version of the data of each node that took part.
        partial: whether data is missing, or may be wrong.
        missing: for a partial answer, each node that this concerns, with its `members` and the `reason`.
    """

    accepts_marks = True  # False if the query could have asked for a partial answer, and has not
    _cells: ArrowCells | None = None  # of a large answer

    def __init__(self, document: Mapping[str, Any]) -> None:
        self.cube = str(document["cube"])
        self.columns = tuple(
            _make_column(column["name"], column.get("role", "column"), column["type"], column.get("format"))
            for column in document["columns"]
        )
        exact = [column.type.startswith("decimal") for column in self.columns]
        named = _row_maker(tuple(column.name for column in self.columns))
        self.rows = tuple(named(map(_cell, row, exact)) for row in document["rows"])
        self.versions: Mapping[str, int] = dict(document.get("versions") or {})
        self.partial = bool(document.get("partial"))
        self.missing: Sequence[Mapping[str, Any]] = tuple(document.get("missing") or ())
        self._notices: Sequence[str] = tuple(document.get("notices") or ())

    @cached_property
    def rows(self) -> tuple[Row, ...]:
        """The rows. Those of a large answer become Python values when they are first read."""
        return self._take_rows(None)

    @property
    def note(self) -> str:
        """The sentences that say which data the answer lacks. The text is empty if it lacks nothing."""
        return " ".join([missing_text(self.missing), *self._notices] if self.partial else self._notices)

    @classmethod
    def of_json(cls, text: bytes) -> Self:
        """Parse a JSON response without losing digits of decimals."""
        return cls(json.loads(text, parse_float=Decimal))

    @classmethod
    def of_response(cls, body: bytes) -> Self:
        """Parse a response for which the node has chosen between JSON and Arrow."""
        if not body.startswith(_ARROW_START):
            return cls.of_json(body)
        from app_framework.client.arrow_cells import read_stream

        return cls.of_arrow_cells(*read_stream(body))

    @classmethod
    def of_arrow_cells(cls, document: Mapping[str, Any], cells: ArrowCells) -> Self:
        """Return an answer whose cells stay in Arrow."""
        made = cls({**document, "rows": ()})
        del made.rows
        made._cells = cells
        return made

    @classmethod
    def of_values(cls, document: Mapping[str, Any], rows: Iterable[Iterable[Any]]) -> Self:
        """Return an answer with rows whose values need no conversion."""
        made = cls({**document, "rows": ()})
        made.rows = tuple(map(_row_maker(tuple([column.name for column in made.columns])), rows))
        return made

    def to_dicts(self) -> list[dict[str, Any]]:
        """Return each row as a dictionary by column name. An `AnswerWarning` reports missing data and hints."""
        self._warn()
        names = [column.name for column in self.columns]
        return [dict(zip(names, row, strict=True)) for row in self.rows]

    def to_objects[T](self, kind: Callable[..., T]) -> list[T]:
        """Return each row as an object whose fields have the names of the columns. Dates and times are not text here.

        Args:
            kind: a dataclass, a pydantic model, or any function that takes the columns by name.

        Raises:
            UnavailableProblemError: if the answer lacks data, which objects cannot show. After a query with
                ``unavailable="partial"``, and for the rows of a drillthrough, it is an `AnswerWarning`. So it is
                for entries that are left out, and for documents that do not fit the columns.
        """
        has_conflicts = any(gap.get("conflicts") and gap["source"].startswith(DOCUMENTS) for gap in self.missing)
        is_warning = self.missing and not has_faults(self.missing) and not has_conflicts
        if self.note and not (self.accepts_marks or is_warning):
            detail = f'{self.note} To use such an answer, query with unavailable="partial".'
            problem = {"code": "SERVICE_UNAVAILABLE", "detail": detail, "missing": [*self.missing]}
            raise UnavailableProblemError("", 503, problem)
        rows = self.to_dicts()
        fields = getattr(kind, "model_fields", {})
        for column in self.columns:
            alias = getattr(fields.get(column.name), "validation_alias", None)
            name = alias if isinstance(alias, str) else column.name
            if column.type.startswith(("date", "time", "uuid")):
                for row in rows:
                    row[column.name] = _read_text(row[column.name], column.type)
            if name != column.name:
                for row in rows:
                    row[name] = row.pop(column.name)
        return [kind(**row) for row in rows]

    @property
    def value(self) -> Any:
        """The only value of an answer with one row and one column, as in `to_objects`."""
        if len(self) != 1 or len(self.columns) != 1:
            size = f"{len(self):,} by {len(self.columns)}"
            raise ValueError(f"the answer has {size} cells, not one value; query one measure without levels")
        return self.to_objects(lambda **row: row[self.columns[0].name])[0]

    def to_arrow(self) -> pyarrow.Table:
        """Return the rows as an Arrow table with typed columns.

        Raises:
            MissingLibraryError: if pyarrow is not installed.
        """
        return to_arrow([(column.name, column.type) for column in self.columns], self._list_columns(), self._metadata())

    def to_polars(self) -> polars.DataFrame:
        """Return the rows as a polars data frame.

        Raises:
            MissingLibraryError: if polars or pyarrow is not installed.
        """
        return to_polars(self._frame())

    def to_pandas(self, *, exact: bool = False) -> pandas.DataFrame:
        """Return the rows as a pandas data frame.

        Args:
            exact: whether decimals and dates remain the objects that Python has for them. Otherwise decimals are floats
                and dates are times, which pandas can plot and compute with.

        Raises:
            MissingLibraryError: if pandas or pyarrow is not installed.
        """
        return to_pandas(self._frame(), sum(column.role == "level" for column in self.columns), exact=exact)

    def table(self, rows_max: int | None = None, *, width: int | None = None, exact: bool = True) -> str:
        """Return the rows as a text table with headings.

        Args:
            rows_max: the most rows; None for all.
            width: the characters of a line. Long texts are shortened, and further columns follow below.
            exact: whether floats without a format have all their digits, and not about six.
        """
        return text_table(*self.shown(rows_max, exact=exact), width=width)

    def _take_rows(self, count: int | None) -> tuple[Row, ...]:
        """Return the first rows, or all, without converting the others."""
        if self._cells is None:
            return self.rows[:count]
        columns = [self._cells.list_values(place, count) for place in range(len(self.columns))]
        return tuple(map(_row_maker(tuple(column.name for column in self.columns)), zip(*columns, strict=True)))

    def _list_columns(self) -> Sequence[Any]:
        """Return the cells of each column of `to_arrow`."""
        if self._cells is not None:
            return self._cells.columns
        return [[row[place] for row in self.rows] for place in range(len(self.columns))]

    def _frame(self) -> pyarrow.Table:
        """Return the table that becomes a data frame."""
        self._warn()
        return self.to_arrow()

    def _warn(self) -> None:
        """Issue the remarks as warnings, for a form of the rows that cannot show them."""
        if self.note:
            warn(self.note)

    def _to_document(self) -> dict[str, object]:
        columns = [
            {name: value for name, value in asdict(column).items() if value is not None or column.role == "measure"}
            for column in self.columns
        ]
        document = {"cube": self.cube, "columns": columns, "rows": self.rows, "versions": self.versions}
        return {**document, "partial": self.partial, **_drop_empty(missing=self.missing, notices=self._notices)}

    def _metadata(self) -> dict[str, str]:
        warnings = {"partial": "true", "missing": json.dumps(self.missing, default=str)} if self.partial else {}
        return {"cube": self.cube, "versions": json.dumps(self.versions), **warnings}

    def _add_note(self, table: str) -> str:
        return "\n".join([table, *self.list_remarks()])

    def list_remarks(self) -> list[str]:
        """Return the sentences below a table."""
        return [self.note] if self.note else []

    def shown(self, rows_max: int | None, *, exact: bool) -> tuple[list[str], list[list[str]], set[int], int]:
        """Return the headings, the cells, the indexes of number columns, and the number of omitted rows."""
        heads = [column.name for column in self.columns]
        right = {place for place, column in enumerate(self.columns) if column.role != "level" and column.is_number}
        rows = self._take_rows(None if rows_max is None else max(0, rows_max))
        cells = [self._texts(index, row) for index, row in enumerate(rows)]
        for place, column in enumerate(self.columns):
            if not exact and column.format is None and column.type in ("double", "float") and place in right:
                for cell, text in zip(cells, float_texts([row[place] for row in rows]), strict=True):
                    cell[place] = text
        return heads, cells, right, len(self) - len(rows)

    def _texts(self, index: int, row: Row) -> list[str]:
        return [column.text(value) for column, value in zip(self.columns, row, strict=True)]

    def __getitem__(self, index: Any) -> Any:
        """Return a row by its number, or the values of a column by its name."""
        if not isinstance(index, str):
            return self.rows[index]
        known = [column.name for column in self.columns]
        if index not in known:
            hint = did_you_mean(near_matches(index, known)) or f"There are {', '.join(known)}"
            raise KeyError(f"no column {index!r}. {hint}")
        place = known.index(index)
        return [row[place] for row in self.rows] if self._cells is None else self._cells.list_values(place)

    if not TYPE_CHECKING:

        def __getattr__(self, name: str) -> Any:
            """Say where the methods of data frames are."""
            hint = "" if name.startswith("_") else "; to_pandas() and to_polars() return data frames"
            raise AttributeError(f"{type(self).__name__!r} object has no attribute {name!r}{hint}")

    def __arrow_c_stream__(self, requested_schema: object | None = None) -> object:
        """Return the rows for libraries that read Arrow data, such as DuckDB, polars and Altair."""
        return self._frame().__arrow_c_stream__(requested_schema)

    def __len__(self) -> int:
        return len(self.rows if self._cells is None else self._cells)

    def __getstate__(self) -> dict[str, Any]:
        """Give copies Python values, because their process may lack pyarrow, and no connection to the node."""
        state = {name: value for name, value in vars(self).items() if name not in ("_cells", "source")}
        return {**state, "rows": self.rows}

    def __iter__(self) -> Iterator[Row]:
        return iter(self.rows)

    def __repr__(self) -> str:
        return self._add_note(self.table(SHOWN_MAX, width=terminal_width(), exact=False))

    def _repr_html_(self) -> str:
        """Return the first rows as HTML for a notebook. All values are escaped."""
        remarks = "".join(f"<p>{escape(remark)}</p>" for remark in self.list_remarks())
        return html_table(*self.shown(SHOWN_MAX, exact=False)) + remarks


class Answer(Rows):
    """The answer to a query.

    Attributes:
        grouping: a number for each row. Its bit i is set if level i of the query is rolled up in that row.
        left_out: for each table, the number of documents or entries that are in conflict or do not fit its columns.
        periods: for each relative period in the filters, its words and the days `from` and `to`.
        hints: sentences that keep a reader from misreading the answer, such as that it omits members.
        elapsed_ms: the time that the node needed.
    """

    source: AnswerSource | None = None

    def __init__(self, document: Mapping[str, Any]) -> None:
        super().__init__(document)
        self.grouping: tuple[int, ...] = tuple(document.get("grouping") or ())
        self.left_out: Mapping[str, int] = document.get("leftOut") or {}
        self.periods: Sequence[Mapping[str, str]] = tuple(document.get("periods") or ())
        self.hints: Sequence[str] = tuple(document.get("hints") or ())
        self.elapsed_ms = float(document.get("elapsed_ms") or 0.0)

    @classmethod
    def of_arrow_cells(cls, document: Mapping[str, Any], cells: ArrowCells) -> Self:
        """Return an answer whose cells and groupings stay in Arrow."""
        made = super().of_arrow_cells(document, cells)
        made.grouping = cells.list_grouping()
        return made

    def to_arrow(self) -> pyarrow.Table:
        """Return the answer as an Arrow table. Its last column is ``grouping``.

        Raises:
            MissingLibraryError: if pyarrow is not installed.
        """
        columns = [*((column.name, column.type) for column in self.columns), (GROUPING, "int64")]
        cells = [*self._list_columns(), [*self.grouping]] if self._cells is None else self._cells.columns
        hints = {"hints": json.dumps(self.hints)} if self.hints else {}
        return to_arrow(columns, cells, {**self._metadata(), "partial": json.dumps(self.partial), **hints})

    def to_pandas(self, *, index: bool = False, exact: bool = False) -> pandas.DataFrame:
        """Return the answer as a pandas data frame. With totals, its last column is ``grouping``.

        Args:
            index: whether the levels are the index. Totals then have the label ``(all)`` and no column ``grouping``.
            exact: whether decimals and dates remain the objects that Python has for them. Otherwise decimals are floats
                and dates are times, which pandas can plot and compute with.

        Raises:
            MissingLibraryError: if pandas or pyarrow is not installed.
        """
        frame = super().to_pandas(exact=exact)
        if not index:
            return frame
        rolled_up = [[bool(bits >> i & 1) for bits in self.grouping] for i in range(len(self._levels))]
        return to_index(frame.iloc[:, : len(self.columns)], self._levels, rolled_up)

    def pivot(self, columns: Names, *, exact: bool = False) -> pandas.DataFrame:
        """Return a pandas data frame with the members of a level, or of several, as columns.

        With ``totals``, it has the totals of its rows and of its columns. The cube computes those that the answer
        lacks, from the same version of the data. This blocks, so a coroutine of a node uses `asyncio.to_thread`.

        Args:
            columns: the levels that become columns. The other levels are the index.
            exact: as for `to_pandas`.

        Raises:
            MissingLibraryError: if pandas or pyarrow is not installed.
            ValueError: if the answer does not have one of the levels.
        """
        wanted = names(columns)
        if not wanted or not {*wanted} <= {*self._levels}:
            raise ValueError(f"the columns are levels of the answer: {', '.join(self._levels) or 'it has none'}")
        return pivot(self._with_cross_totals(wanted).to_pandas(index=True, exact=exact), wanted, len(self))

    def plot(self, kind: ChartKind | None = None, *, columns: Names | None = None) -> Any:
        """Return the chart that the Studio draws, as a figure of plotly. A notebook shows it.

        Args:
            kind: ``line``, ``area``, ``bar``, ``stacked``, ``horizontal``, ``scatter``, ``histogram`` or ``heat``. By
                default, dates get lines and other levels get bars.
            columns: the levels whose members get a colour each. The others run along the axis. By default, the date or
                else the first level runs along the axis.

        Raises:
            MissingLibraryError: if plotly is not installed.
            ValueError: if the answer does not have one of the levels, or the numbers for this kind of chart.
        """
        from app_framework.client.charts import ChartModel, plot_answer

        by = None if columns is None else names(columns)
        if not {*(by or ())} <= {*self._levels}:
            raise ValueError(f"the columns are levels of the answer: {', '.join(self._levels) or 'it has none'}")
        model = self.source.describe_for_chart(self) if self.source else ChartModel({}, self.__getitem__)
        return plot_answer(self, model, kind, by)

    def list_remarks(self) -> list[str]:
        """Return the sentences that are shown below the rows."""
        return [*super().list_remarks(), *self.hints]

    def _warn(self) -> None:
        super()._warn()
        warn_of_hints(self.hints)

    def coordinates(self, index: int) -> dict[str, Any]:
        """Return the members of a row for `Cube.drillthrough`, for each level that is not rolled up in it."""
        bits = self.grouping[index]
        return {name: self.rows[index][i] for i, name in enumerate(self._levels) if not bits >> i & 1}

    @property
    def _levels(self) -> list[str]:
        return [column.name for column in self.columns if column.role == "level"]

    def _with_cross_totals(self, columns: Sequence[str]) -> Answer:
        """Return the answer followed by the totals that a pivot table has, and that are no prefix of the levels."""
        across = sum(1 << self._levels.index(name) for name in {*columns})
        known = {*self.grouping}
        crossed = {row & ~across | column & across for row, column in product(known, known)}
        if crossed <= known:
            return self
        whole = copy(self)
        for bits in sorted(crossed - known):
            grouped = [at for at in range(len(self._levels)) if not bits >> at & 1]
            try:
                if self.source is None:
                    raise UserError("this answer is a copy, or does not come from `query`")
                totals = self.source.query_totals(self, grouped)
            except (ServiceUnavailableError, UserError) as error:
                warn(f"some totals of the pivot table are missing: {error}")
                break
            places = [grouped.index(at) if at in grouped else None for at in range(len(self._levels))]
            whole.rows += tuple(
                (*(None if at is None else row[at] for at in places), *row[len(grouped) :]) for row in totals.rows
            )
            whole.grouping += (bits,) * len(totals)
        return whole

    def _to_document(self) -> dict[str, object]:
        optional = _drop_empty(periods=self.periods, hints=self.hints, leftOut=self.left_out)
        return {**super()._to_document(), "grouping": self.grouping, "elapsed_ms": self.elapsed_ms, **optional}

    def _frame(self) -> pyarrow.Table:
        """Return the table of a data frame. Without totals, it does not need the column that marks them."""
        table = super()._frame()
        return table if any(self.grouping) else table.remove_column(table.num_columns - 1)

    def _texts(self, index: int, row: Row) -> list[str]:
        bits = self.grouping[index] if index < len(self.grouping) else 0
        return [ROLLED_UP if bits >> i & 1 else text for i, text in enumerate(super()._texts(index, row))]

    def __repr__(self) -> str:
        return super().__repr__() + ("\nNo rows match the filters." if self.columns and not len(self) else "")


class CellRows(Rows):
    """The rows that one cell counts.

    Attributes:
        cell_count: the number of all such rows, regardless of the limit.
    """

    def __init__(self, document: Mapping[str, Any]) -> None:
        super().__init__(document)
        self.cell_count = int(document["count"])

    def _to_document(self) -> dict[str, object]:
        return {**super()._to_document(), "count": self.cell_count}

    def __repr__(self) -> str:
        hidden = self.cell_count - min(len(self), SHOWN_MAX)
        heads, cells, right, _ = self.shown(SHOWN_MAX, exact=False)
        return self._add_note(text_table(heads, cells, right, hidden, width=terminal_width()))


_make_column = lru_cache(maxsize=1_000)(Column)


@lru_cache(maxsize=100)
def _row_maker(names: tuple[str, ...]) -> Callable[[Iterable[Any]], Row]:
    """Return a function that makes named tuples. ``pandas.DataFrame(answer)`` uses their names.

    >>> row = _row_maker(("origin", "Time.month"))(("EWR", 1))
    >>> row, row.origin, row._fields
    (('EWR', 1), 'EWR', ('origin', 'Time.month'))
    """
    base = namedtuple("Row", names, rename=True)  # type: ignore[misc]
    # It is shown as the tuple that it is. Pickled rows are plain tuples, because other processes lack the type.
    like_tuple: dict[str, Any] = {"__repr__": tuple.__repr__, "__reduce__": lambda row: (tuple, (tuple(row),))}
    named: Any = type("Row", (base,), {"__slots__": (), "_fields": names, **like_tuple})
    return partial(tuple.__new__, named)


def _plain(value: object) -> str | None:
    return None


def _drop_empty(**fields: object) -> dict[str, object]:
    return {name: value for name, value in fields.items() if value}


def _read_text(value: Any, kind: str) -> object:
    """Return the date, time or UUID for its text in JSON."""
    if isinstance(value, list):
        return [_read_text(item, kind.removesuffix("[]")) for item in value]
    if value is None:
        return None
    if kind == "uuid":
        return UUID(value)
    return _time(value, kind)


def _time(text: str, kind: str) -> object:
    """Return the date or time for its text in JSON. Any other text is returned unchanged."""
    try:
        if kind == "date":
            return date.fromisoformat(text)
        return time.fromisoformat(text) if kind == "time" else datetime.fromisoformat(text)
    except ValueError:
        return text


def _cell(value: Any, exact: bool) -> Any:
    if isinstance(value, list):
        return [_cell(element, exact) for element in value]
    if exact:
        return Decimal(value) if isinstance(value, int) and not isinstance(value, bool) else value
    return float(value) if isinstance(value, Decimal) else value
