"""Preparation of inserted rows: they are read and checked in a temporary table, so that all are added or none."""

# ruff: noqa: S608 - names are quoted, values are bound

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from functools import lru_cache
from itertools import islice
from typing import TYPE_CHECKING, cast

from app_framework._internal.tabular.errors import DatabaseError, EngineError
from app_framework._internal.tabular.quoting import ROW_NUMBER, names, quote
from app_framework._internal.tabular.row_problems import RejectedRow, RowProblem
from app_framework._internal.tabular.rows import ArrowStream, whole
from app_framework._internal.tabular.values import Bound, ValueRefusedError, column_reader, value_reader
from app_framework._internal.text.row_json import include_index
from app_framework.database.commits.file_rows import FileRows
from app_framework.database.commits.row_checks import find_failed_rows
from app_framework.database.errors import InvalidKeysError, InvalidRowsError, TooManyRejectedError
from app_framework.database.model.amounts import list_amounts
from app_framework.database.model.changes import BadRow, IncomingRow, Insert
from app_framework.database.model.columns import PROBLEMS_MAX, ColumnMatch, is_arrow
from app_framework.database.model.schema import Reference, TableSchema
from app_framework.database.versions.branches import Overlay, Trunk
from app_framework.errors import near_matches
from app_framework.files.parsing.csv_layout import known_names

if TYPE_CHECKING:
    from app_framework.database.engine.duckdb import Cursor

BATCH = '"##batch"'
"""The temporary table with the valid rows and their numbers."""

INCOMING = '"##incoming"'
STREAM = "##stream"
ROW = quote(ROW_NUMBER)
CHUNK_ROWS = 10_000
COLUMN_CHARS_SHOWN = 1_000
ROWS_BETWEEN_CHECKS = 500
"""The number of rows read one by one between checks for cancellation."""


class Staging:
    """Reads and checks the rows of one insert, in a temporary table of the writer's cursor.

    If each row can be checked alone, the rows are written directly to their destination. A problem found later then
    rolls back the transaction.

    Args:
        cursor: the writer's cursor.
        table: the table for the rows.
        references: all references.
        source: the present rows of the table, as SQL.
        destination: the rows of master or a branch, which receive them.
        rejected_max: the number of rows that may be rejected; None if one problem refuses the insert.

    Attributes:
        rejected: the rows that were left out.
        direct: whether rows are written directly to their destination, not to the temporary table.
    """

    def __init__(
        self,
        cursor: Cursor,
        table: TableSchema,
        references: Iterable[Reference],
        source: str,
        destination: Trunk | Overlay,
        *,
        rejected_max: int | None,
    ) -> None:
        self.rejected: list[RejectedRow] = []
        self._cursor = cursor
        self._table = table
        self._references = find_unique_references(table, references)
        self.direct = not (list_amounts(table) or table.key or self._references or table.parts or table.checks)
        self._source = source
        self._destination = destination
        self._made: list[str] = []
        self._reject = rejected_max is not None
        self._rejected_max = rejected_max or 0
        self._problems: list[RowProblem] = []

    def fill(self, insert: Insert) -> int:
        """Read the rows and return the number of valid ones.

        Raises:
            InvalidRowsError: some rows have problems, and rejecting rows is not allowed.
        """
        if isinstance(insert.rows, FileRows):
            count = self._fill_from_file(insert.rows)
        elif is_arrow(insert.rows):
            count = self._fill_columns(include_index(insert.rows, self._table.columns))
        else:
            count = self._fill_rows(cast("Iterable[IncomingRow]", insert.rows), texts=insert.texts)
        self._refuse()
        if self.direct:
            return count
        # Checks come first, so that a rejected row does not count as the first one with its key.
        failed = find_failed_rows(self._cursor, self._table, BATCH, limit=self._problems_max)
        self._reject_rows([(problem.row, problem) for problem in failed], BATCH)
        self._refuse()
        for problems in self._check_keys():
            self._reject_rows(problems, BATCH)
            self._refuse(InvalidKeysError)
        for problems in self._check_references():
            self._reject_rows(problems, BATCH)
            self._refuse()
        return self._cursor.count(f"SELECT count(*) FROM {BATCH}")

    def clear(self) -> None:
        """Remove the temporary tables."""
        for name in self._made:
            self._cursor.execute(f"DROP TABLE IF EXISTS temp.{name}")

    def _make(self, name: str, content: str) -> None:
        self._made.append(name)
        self._cursor.execute(f"CREATE TEMP TABLE {name} {content}")

    def _fill_rows(self, rows: Iterable[IncomingRow], *, texts: bool) -> int:
        columns = self._table.columns
        count = 0
        if not self.direct:
            declared = ", ".join(f"{quote(name)} {column.type.sql}" for name, column in columns.items())
            self._make(BATCH, f"({ROW} BIGINT, {declared})")
        reader = RowReader(self._table, texts=texts)
        numbered = enumerate(map(reader.named, rows), 1)
        while chunk := list(islice(numbered, CHUNK_ROWS)):
            self._cursor.check_wanted()
            good = reader.read_all(chunk)
            if good is None:
                good = []
                for number, row in chunk:
                    if number % ROWS_BETWEEN_CHECKS == 0:
                        self._cursor.check_wanted()
                    values, problems = reader.read(number, row)
                    if problems:
                        self._reject_row(number, row, problems)
                        if not self._reject and len(self._problems) >= PROBLEMS_MAX:
                            return 0
                    else:
                        good.append((number, *values))
            if good and not self._problems:
                self._append(good)
                count += len(good)
        return count

    def _append(self, rows: Sequence[tuple[Bound, ...]]) -> None:
        try:
            if self.direct:
                self._destination.append(self._table, [row[1:] for row in rows])
            else:
                self._cursor.append(f"temp.main.{BATCH}", [ROW_NUMBER, *self._table.columns], rows)
        except EngineError as error:
            raise explain_unreadable(self._table.name, error) from error

    def _fill_columns(self, stream: ArrowStream) -> int:
        """Read an Arrow stream, directly if its columns fit. Otherwise store it first and convert it afterwards."""
        with self._cursor.registered(STREAM, stream):
            found = self._cursor.columns_of(STREAM)
            sent = dict(zip(known_names([column.name for column in found], self._table.columns), found, strict=True))
            match = ColumnMatch(self._table, sent)
            if match.problems:
                raise InvalidRowsError(self._table.name, match.problems[:PROBLEMS_MAX])
            try:
                if self.direct and not match.checks:
                    return self._destination.insert_rows(
                        self._table, f"(SELECT {match.cast} FROM (SELECT {match.taken} FROM {quote(STREAM)}))"
                    )
                self._make(
                    INCOMING if match.casts else BATCH,
                    f"AS SELECT row_number() OVER () AS {ROW}, {match.taken} FROM {quote(STREAM)}",
                )
            except EngineError as error:
                raise explain_unreadable(self._table.name, error) from error
        if match.casts:
            self._reject_misfits(match)
            if self.direct:
                return self._destination.insert_rows(self._table, f"(SELECT {match.cast} FROM {INCOMING})")
            self._make(BATCH, f"AS SELECT {ROW}, {match.cast} FROM {INCOMING}")
        return 0

    def _fill_from_file(self, file: FileRows) -> int:
        """Read the rows of a file that fit the table, and reject the others."""
        for row in file.rejected(self._problems_max):
            self._reject_row(row.row, row.values, row.problems)
        self._refuse()
        try:
            with file.transferred(self._cursor, STREAM) as query:
                if self.direct:
                    return self._destination.insert_rows(
                        self._table, f"(SELECT {names(self._table.columns)} FROM ({query}))"
                    )
                self._make(BATCH, f"AS {query}")
        except EngineError as error:
            raise explain_unreadable(self._table.name, error) from error
        return 0

    def _reject_misfits(self, match: ColumnMatch) -> None:
        """Reject rows with values that do not fit a column of the table."""
        if not match.checks:
            return
        # In most cases, one query over all columns shows that all values fit.
        counts = ", ".join(f"count(*) FILTER ({condition})" for _, condition in match.checks)
        found_any = self._cursor.rows(f"SELECT {counts} FROM {INCOMING}")[0]
        for (column, condition), some in zip(match.checks, found_any, strict=True):
            if not some:
                continue
            found = self._cursor.rows(
                f"SELECT {ROW}, CAST({quote(column.name)} AS VARCHAR) FROM {INCOMING} WHERE {condition}"
                f" ORDER BY {ROW}{self._limit}"
            )
            reason = f"cannot be stored as {column.type.name}"
            self._reject_rows(
                [(row, RowProblem(whole(row), column.name, f"{value} {reason}")) for row, value in found], INCOMING
            )
        self._refuse()

    def _check_keys(self) -> Iterator[list[tuple[object, RowProblem]]]:
        """Yield the rows without a key, and then those that repeat one."""
        if self._keys_are_valid():
            return
        for column in self._table.key:
            found = self._numbers(f"SELECT {ROW} FROM {BATCH} WHERE {quote(column)} IS NULL")
            yield [(row, RowProblem(row, column, "the key is null")) for row in found]
        yield self._repeated(self._table.key, "the key")

    def _check_references(self) -> Iterator[list[tuple[object, RowProblem]]]:
        """Yield the rows that would give a reference a second target."""
        for reference in self._references:
            columns = reference.target_columns
            yield self._repeated(columns, f"`{reference}` needs at most one row:")
            yield self._collisions(columns, f"`{reference}` needs at most one row:")

    def _keys_are_valid(self) -> bool:
        """Return whether all rows have a key and all keys differ. In most cases this is the only query for keys."""
        key = names(self._table.key)
        if not key:
            return True
        complete = ", ".join(f"count({quote(column)})" for column in self._table.key)
        rows = self._cursor.rows(f"SELECT count(*), {complete}, count(DISTINCT ({key})) FROM {BATCH}")
        return len(set(rows[0])) == 1

    def _repeated(self, columns: Sequence[str], why: str) -> list[tuple[object, RowProblem]]:
        """Find the rows of the batch with the same values as an earlier row of the batch."""
        first = f"min({ROW}) OVER (PARTITION BY {names(columns)})"
        found = self._cursor.rows(
            f"SELECT {ROW}, {first}, {_shown(columns)} FROM {BATCH}"
            f" WHERE {_complete(columns)} QUALIFY {ROW} <> {first} ORDER BY {ROW}{self._limit}"
        )
        return [
            (row, RowProblem(whole(row), "", f"{why} ({', '.join(columns)}) = ({', '.join(map(str, values))})"
                             f" is in row {first} already"))
            for row, first, *values in found
        ]  # fmt: skip

    def _collisions(self, columns: Sequence[str], why: str) -> list[tuple[object, RowProblem]]:
        """Find the rows of the batch with the same values as a row of the table that is not replaced."""
        key = self._table.key
        same = " AND ".join(f"here.{quote(c)} = there.{quote(c)}" for c in columns)
        stays = ""
        if key:
            replaced = " AND ".join(f"there.{quote(c)} = batch.{quote(c)}" for c in key)
            stays = f" AND NOT EXISTS (SELECT 1 FROM {BATCH} AS batch WHERE {replaced})"
        found = self._cursor.rows(
            f"SELECT {ROW}, {_shown(columns)} FROM {BATCH} AS here WHERE EXISTS"
            f" (SELECT 1 FROM {self._source} AS there WHERE {same}{stays}) ORDER BY {ROW}{self._limit}"
        )
        return [
            (row, RowProblem(whole(row), "", f"{why} ({', '.join(columns)}) = ({', '.join(map(str, values))})"
                             " is in the table already"))
            for row, *values in found
        ]  # fmt: skip

    def _numbers(self, sql: str) -> list[int]:
        return [whole(row[0]) for row in self._cursor.rows(f"{sql} ORDER BY {ROW}{self._limit}")]

    @property
    def _problems_max(self) -> int:
        """The number of problems to look for. One row more than may be rejected shows that there are too many."""
        return self._rejected_max + 1 if self._reject else PROBLEMS_MAX

    @property
    def _limit(self) -> str:
        return f" LIMIT {self._problems_max}"

    def _reject_row(self, number: int, row: IncomingRow, problems: tuple[RowProblem, ...]) -> None:
        if self._reject:
            values = row if isinstance(row, Mapping) else {"": row.text if isinstance(row, BadRow) else repr(row)}
            self.rejected.append(RejectedRow(number, problems, values))
            self._check_room()
        else:
            self._problems += problems

    def _reject_rows(self, found: Sequence[tuple[object, RowProblem]], table: str) -> None:
        """Reject rows of a temporary table. If rejecting is not allowed, only collect the problems."""
        if not self._reject:
            self._problems += [problem for _, problem in found]
            return
        if not found:
            return
        problems = {whole(row): problem for row, problem in found}
        self._check_room(len(problems))
        chosen = f"FROM {table} WHERE {ROW} IN (SELECT unnest(CAST(? AS BIGINT[])))"
        sent = [c.name for c in self._cursor.describe(f"FROM {table}") if quote(c.name) != ROW]
        for number, *values in self._cursor.rows(
            f"SELECT {ROW}, {_shown(sent)} {chosen} ORDER BY {ROW}", [[*problems]]
        ):
            row = whole(number)
            self.rejected.append(RejectedRow(row, (problems[row],), dict(zip(sent, values, strict=True))))
        self._cursor.execute(f"DELETE {chosen}", [[*problems]])

    def _check_room(self, more: int = 0) -> None:
        if len(self.rejected) + more > self._rejected_max:
            raise TooManyRejectedError(self._table.name, self._rejected_max)

    def _refuse(self, error_type: type[InvalidRowsError] = InvalidRowsError) -> None:
        if self._problems:
            problems = sorted(self._problems, key=lambda problem: problem.row)
            raise error_type(self._table.name, problems[:PROBLEMS_MAX])


def find_unique_references(table: TableSchema, references: Iterable[Reference]) -> list[Reference]:
    """Return the references that need unique values in other columns of a table than its key."""
    return [
        reference
        for reference in references
        if reference.target == table.name and set(reference.target_columns) != set(table.key)
    ]


def explain_unreadable(table: str, error: EngineError) -> Exception:
    """Return the error to raise when the engine could not read the rows for a table."""
    if error.kind == "interrupted":
        return error
    reason = error.reason.partition(" Detail: ")[0].replace(f" registered as '{STREAM}'", "")
    return InvalidRowsError(table, [RowProblem(0, "", f"the rows cannot be read: {reason}")])


@contextmanager
def try_insert(
    cursor: Cursor, table: TableSchema, references: Iterable[Reference], source: str, insert: Insert
) -> Iterator[int]:
    """Check rows without inserting them, and yield their number. They are in `BATCH` during the block.

    Raises:
        InvalidRowsError: some rows have problems.
    """
    staging = Staging(cursor, table, references, source, Trunk(cursor, 0, set()), rejected_max=None)
    staging.direct = False
    try:
        yield staging.fill(insert)
    finally:
        with suppress(DatabaseError):
            staging.clear()


class RowReader:
    """Converts mappings to rows of bound values, in the order of the table's columns."""

    def __init__(self, table: TableSchema, *, texts: bool) -> None:
        self._table = table
        columns = table.columns
        self._readers = [(name, value_reader(column.type, texts=texts)) for name, column in columns.items()]
        self._all = [(name, column_reader(column.type, texts=texts)) for name, column in columns.items()]
        self._known = columns.keys()
        self._spelled = lru_cache(PROBLEMS_MAX)(lambda found: known_names(map(str, found), columns))
        self._near = lru_cache(PROBLEMS_MAX)(lambda name: near_matches(name, columns))

    def named(self, row: IncomingRow) -> IncomingRow:
        """Return a row with the names of the table's columns, whose letter case may differ."""
        if not isinstance(row, Mapping) or row.keys() <= self._known:
            return row
        named = dict(zip(self._spelled(tuple(row)), row.values(), strict=True))
        return named if len(named) == len(row) else row

    def read_all(self, numbered: Sequence[tuple[int, object]]) -> list[tuple[Bound, ...]] | None:
        """Return the converted rows, read column by column; None if a row has a problem, which `read` then finds."""
        numbers, rows = zip(*numbered, strict=True)
        if set(map(type, rows)) != {dict}:
            return None
        plain = cast("tuple[dict[object, object], ...]", rows)
        if not set().union(*plain) <= self._known:
            return None
        try:
            columns = [read([row.get(name) for row in plain]) for name, read in self._all]
        except ValueRefusedError:
            return None
        return list(zip(numbers, *columns, strict=True))

    def read(self, number: int, row: object) -> tuple[list[Bound], tuple[RowProblem, ...]]:
        """Return the converted values of one row, and its problems."""
        if isinstance(row, BadRow):
            return [], (RowProblem(number, "", row.reason),)
        if not isinstance(row, Mapping):
            return [], (RowProblem(number, "", "a row is an object with the table's columns"),)
        problems: list[RowProblem] = []
        values: list[Bound] = []
        for name, read in self._readers:
            try:
                values.append(read(row.get(name)))
            except ValueRefusedError as problem:
                problems.append(RowProblem(number, name, str(problem)))
        if not row.keys() <= self._known:
            unknown = islice((str(name) for name in row if name not in self._known), PROBLEMS_MAX)
            problems += [self._unknown(number, name) for name in unknown]
        return values, tuple(problems)

    def _unknown(self, number: int, name: str) -> RowProblem:
        reason = f"table {self._table.name!r} has no such column"
        return RowProblem(number, name[:COLUMN_CHARS_SHOWN], reason, self._near(name))


def _shown(columns: Iterable[str]) -> str:
    return ", ".join(f"CAST({quote(column)} AS VARCHAR)" for column in columns)


def _complete(columns: Iterable[str]) -> str:
    return " AND ".join(f"{quote(column)} IS NOT NULL" for column in columns)
