"""Expressions of a model: parsed with the engine's grammar, and bound to find their type. Problems keep their path."""

from __future__ import annotations

from collections.abc import Iterable
from contextlib import suppress
from dataclasses import dataclass, field

from app_framework._internal.tabular.datatype import DataType
from app_framework._internal.tabular.errors import EngineError
from app_framework._internal.text.format import Format, FormatError, NumberFormat, time_format
from app_framework.database.database import Database
from app_framework.database.errors import ExpressionError, ModelProblem, QueryTimeoutError
from app_framework.database.expressions.parser import AmbiguousNameError, Expression, Resolve, UnknownColumnNameError
from app_framework.database.model.model_constraint import ModelConstraint
from app_framework.database.model.schema import TableSchema
from app_framework.files.file_doubt import ColumnUse
from app_framework.olap.model.definition import ConfigurationPath
from app_framework.olap.model.dimension import JoinTree, Path


@dataclass(eq=False, repr=False)
class ExpressionReader:
    """Reads the expressions of one model."""

    database: Database  # parses expressions and finds their types
    without: frozenset[str] = frozenset()  # functions that are refused although expressions may usually contain them
    time_zone: str = ""  # the zone of times in filters that have none; by default UTC
    checks_rows: bool = True  # False if commits are known to keep the constraints
    # all problems so far, including those added by other classes
    problems: list[ModelProblem] = field(default_factory=list, init=False)
    _types: dict[object, tuple[DataType, ...]] = field(default_factory=dict, init=False)

    def __post_init__(self) -> None:
        self._expressions = self.database.expressions

    def read(self, text: str, resolve: Resolve, path: ConfigurationPath) -> Expression | None:
        """Return the parsed expression, None if the text is not an expression."""
        with suppress(ExpressionError, EngineError, RecursionError):  # reading the expression explains these
            if refused := self.without and sorted(self.without & self._expressions.functions(text)):
                self.add(path, "INVALID_EXPRESSION", f"only the model of a cube may use {refused[0]}. In: {text}")
                return None
        try:
            # Only the expressions of queries go without some functions.
            return (self._expressions.read_bounded if self.without else self._expressions.read)(text, resolve)
        except ExpressionError as error:
            code = "UNKNOWN_COLUMN" if isinstance(error.unresolved, UnknownColumnNameError) else "INVALID_EXPRESSION"
            is_ambiguous = isinstance(error.unresolved, AmbiguousNameError)
            # Without a wrong word that could be replaced, the message already names the choices.
            self.add(
                path, code, str(error), error.near if error.word else (), word=error.word, is_ambiguous=is_ambiguous
            )
        except EngineError as error:
            self.add(path, "INVALID_EXPRESSION", f"{error.reason} In: {text}")
        return None

    def bind(
        self, read: Expression, source: str, path: ConfigurationPath, columns: object = None
    ) -> tuple[str, DataType] | None:
        """Return the SQL of an expression over `source` and its type, None if the engine refuses it.

        Types are cached: the same text over the same `columns` (names and types) has the same type in every table.
        """
        refusal = ""
        for sql, tree in {read.sql: read.tree, read.narrow_sql: read.narrow_tree}.items():
            known = (sql, source) if columns is None else (read.text, sql == read.sql, columns)
            try:
                (kind,) = self._types_of(sql, source, known)
                exact = self._expressions.exact(tree, lambda values: self._types_of(values, source))
                return (exact, self._types_of(exact, source)[0]) if exact else (sql, kind)
            except EngineError as error:
                if error.kind == "interrupted":  # the start took too long or was cancelled
                    raise
                refusal = refusal or error.reason
            except RecursionError:
                refusal = "The expression is nested too deeply."
        self.add(path, "INVALID_EXPRESSION", f"{refusal} In: {read.text}")
        return None

    def _types_of(self, columns: str, source: str, known: object = None) -> tuple[DataType, ...]:
        key = known or (columns, source)
        if key not in self._types:
            self._types[key] = tuple(column.type for column in self.database.describe(f"SELECT {columns} {source}"))
        return self._types[key]

    def check_doubts(self, table: TableSchema, column: str, use: ColumnUse, path: ConfigurationPath) -> None:
        """Refuse a use of a column whose files leave a doubt."""
        doubts = [doubt for doubt in table.doubts if doubt.column == column and doubt.forbids(use)]
        for doubt in doubts:
            text = f"table {table.name!r} cannot be read: {str(doubt).rstrip('.')}."
            if self.without:  # the author of a query must not see the rows that a doubt quotes
                text = f"the files of table {table.name!r} leave a doubt about column {column!r}. The log explains it."
            if all(problem.message != text for problem in self.problems):  # one setting decides for all its readers
                self.add(path, "DOUBTFUL_COLUMN", text)

    def check_format(self, text: str | None, kind: DataType, path: ConfigurationPath) -> None:
        """Refuse a format that does not fit the type."""
        if text is not None:
            try:
                read_format(text, kind)
            except FormatError as error:
                self.add(path, "INVALID_FORMAT", f"{error}.")

    def check_constraint(self, constraint: ModelConstraint, path: ConfigurationPath, code: str) -> None:
        """Refuse a model whose rows violate a constraint. The problem has the code and examples."""
        # The rows in an engine may change at any time, so each query checks them.
        if not self.checks_rows or any(self.database.tables[table].engine for table in constraint.tables):
            return
        try:
            violations = [str(row[0]) for row in self.database.submit_stored(constraint.sql).result()]
        except (EngineError, QueryTimeoutError) as error:
            self.add(path, "INVALID_EXPRESSION", f"the rows cannot be checked: {error}")
            return
        if violations:
            self.add(path, code, constraint.sentence(violations))

    def add(
        self,
        path: ConfigurationPath,
        code: str,
        message: str,
        near: Iterable[str] = (),
        *,
        of_key: bool = False,
        word: str = "",
        is_ambiguous: bool = False,
    ) -> None:
        """Add a problem. One that several cubes share, such as the wrong base of their schema, is added once."""
        problem = ModelProblem(path, code, message, tuple(near), of_key, word, is_ambiguous=is_ambiguous)
        if problem not in self.problems:
            self.problems.append(problem)


@dataclass(frozen=True, slots=True)
class RowValue:
    """The value of an expression over a row and the rows that it refers to."""

    expression: Expression
    sql: str  # the expression as the engine accepts it
    type: DataType  # the type of its values
    joins: frozenset[Path]  # the paths of the tables it reads

    @property
    def amount(self) -> tuple[str, DataType] | None:
        """The SQL and the type with which its values stay exact, if they are amounts."""
        return self.expression.amount if self.sql == self.expression.sql else None

    @property
    def columns(self) -> frozenset[tuple[Path, str]]:
        """The columns that it reads, each as the path of its table and its name."""
        return frozenset(key for key in self.expression.names if isinstance(key, tuple))


class RowReader:
    """Reads expressions over the rows of a base table. Cubes with the same base share the results."""

    def __init__(self, reader: ExpressionReader, tree: JoinTree) -> None:
        self.tree = tree
        self._reader = reader
        self._values: dict[str, RowValue] = {}

    def read(self, text: str, path: ConfigurationPath, use: ColumnUse = "level") -> RowValue | None:
        """Return the value of an expression over a row, None if it has a problem."""
        value = self._values.get(text) or self._read_value(text, path)
        if value is not None:
            self.check_doubts(value.expression, use, path)
        return value

    def check_doubts(self, read: Expression, use: ColumnUse, path: ConfigurationPath) -> None:
        """Refuse the doubtful columns that an expression reads or joins by."""
        columns = sorted((key for key in read.names if isinstance(key, tuple)), key=str)
        for join in self.tree.needed(own for own, _ in columns):
            if join.reference is not None:
                columns += [(join.path[:-1], name) for name in join.reference.source_columns]
                columns += [(join.path, name) for name in join.reference.target_columns]
        for own, name in columns:
            self._reader.check_doubts(self.tree.joins[own].table, name, use, path)

    def _read_value(self, text: str, path: ConfigurationPath) -> RowValue | None:
        read = self._reader.read(text, self.tree.resolve, path)
        joins = frozenset(key[0] for key in read.names if isinstance(key, tuple)) if read else frozenset()
        bound = read and self._bind(read, joins, path)
        if read and not bound:
            self.check_doubts(read, "arithmetic", path)  # a word may have made a column of numbers text
        if not read or not bound:
            return None
        self._values[text] = RowValue(read, *bound, joins)
        return self._values[text]

    def _bind(self, read: Expression, joins: frozenset[Path], path: ConfigurationPath) -> tuple[str, DataType] | None:
        """Return SQL and type. The type of a plain column comes from its table, other types from the engine."""
        if read.tree.get("class") == "COLUMN_REF":
            table, column = next(key for key in read.names if isinstance(key, tuple))
            kind = self.tree.joins[table].table.columns[column].type
            return read.sql, kind.answered if kind.amount else kind
        source = f"FROM {self.tree.from_clause(self.tree.needed(joins))}"
        names = [key for key in read.names if isinstance(key, tuple)]
        columns = frozenset((join, name, self.tree.joins[join].table.columns[name].type.sql) for join, name in names)
        return self._reader.bind(read, source, path, columns)


__all__ = ["Format", "FormatError", "NumberFormat", "read_format"]


def read_format(text: str, kind: DataType) -> Format:
    """Return the function that formats values of type `kind`.

    Raises:
        FormatError: the text is not a format, or values of this type cannot have one.
    """
    if kind.numeric:
        return NumberFormat.parse(text).write
    if kind.family not in ("date", "time", "timestamp", "zoned"):
        raise FormatError(f"only numbers, dates and times have a format; this is {kind.name}")
    return time_format(text)
