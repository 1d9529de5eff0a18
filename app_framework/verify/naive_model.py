"""The names of a cube, read from its definition: its levels as columns of one table, `rows`."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, field

from app_framework._internal.tabular.datatype import DOUBLE
from app_framework._internal.tabular.quoting import literal, quote
from app_framework.database.errors import ExpressionError
from app_framework.database.expressions.parser import ARRAY, ExpressionParser, Name
from app_framework.olap.model.definition import CubeDefinition, LevelDefinition, MeasureDefinition, OrderDefinition
from app_framework.olap.model.dimension import ElementLevel, MaxDefault
from app_framework.verify.aggregations import AGGREGATIONS, NotVerifiedError
from app_framework.verify.arrays import write_as_formula
from app_framework.verify.columns import Columns, NaiveColumn, local
from app_framework.verify.names import is_mentioned, named, plainly, without_brackets

TIMES = ("date", "timestamp", "zoned")
"""The families of types that are dates or times."""


@dataclass(frozen=True, slots=True)
class NaiveLevel:
    """A level: a column of `rows`."""

    name: str  # its shortest name that no other level has
    full_name: str
    hierarchy: str  # the full name of its hierarchy
    column: str  # the column, as SQL
    sql: str = ""  # its expression over the columns that are not computed
    reads: frozenset[str] = frozenset()  # these columns
    family: str = ""  # the family of its type
    # The reason why queries cannot use it, and the reason why measures cannot move along it.
    reason: str = field(default="", compare=False)
    unordered: str = field(default="", compare=False)

    @property
    def dimension(self) -> str:
        """The name of its dimension."""
        return self.hierarchy.partition(".")[0]


@dataclass(frozen=True, slots=True)
class NaiveFormula:
    """A formula over columns with the names of its measures."""

    sql: str
    used: list[str]  # the measures
    is_array: bool


class NaiveModel:
    """The levels and measures of a cube, read from its definition.

    Args:
        definition: the definition.
        columns: the columns that levels and measures can read.
        parser: reads expressions.
        describe: returns the family of the type of the first column of a statement.
        is_part: whether cube rules show only a part of the cube. Its computed levels are then read as members, because
            their expressions may have hidden columns and members. Parts of a readable date are still computed.

    Attributes:
        levels: the levels by full name.
        hierarchies: the levels of each hierarchy by its full name, from coarse to fine.
        slicing: the first level of each slicing hierarchy, with its default member.
        undecided: the slicing levels whose default rows decide, with the SQL that sorts groups of rows.
        markers: those of them whose default is not their first member, but the largest value of a column.
        dates: the SQL of the date of each hierarchy that names one.
        measures: the measures by name.
        columns: the columns of `rows` that levels and measures read, by their SQL.
        computed: the columns with members that are computed from other columns, each with its SQL.
        positions: the levels of elements, which no row has.
        aliases: the levels and measures for which further names stand.
        time_zone: the zone of queries that name none; an empty text for UTC.
    """

    def __init__(
        self,
        definition: CubeDefinition,
        columns: Columns,
        parser: ExpressionParser,
        describe: Callable[[str], str],
        *,
        is_part: bool = False,
    ) -> None:
        self._is_part = is_part
        self.aliases = dict(definition.aliases)
        self.time_zone = definition.time_zone
        self.columns: dict[str, NaiveColumn] = {}
        self.computed: dict[str, str] = {}
        self.levels: dict[str, NaiveLevel] = {}
        self.hierarchies: dict[str, tuple[NaiveLevel, ...]] = {}
        self.slicing: dict[NaiveLevel, object] = {}
        self.undecided: dict[NaiveLevel, str] = {}
        self.markers: dict[NaiveLevel, MaxDefault] = {}
        self.dates: dict[str, str] = {}
        self.measures: dict[str, MeasureDefinition] = {
            measure.name: write_as_formula(measure) for measure in definition.measures
        }
        self._texts: dict[str, str] = {}  # the expression of each level over columns
        self._known = columns
        self._parser = parser
        self._describe = describe
        names = [level.name for level in definition.levels]
        self._own = {column.name for column in columns.own()}
        self.positions = {ElementLevel(one.name, one.elements) for one in definition.dimensions if one.elements}
        for dimension in definition.dimensions:
            for hierarchy in dimension.hierarchies:
                place = f"{dimension.name}.{hierarchy.name}"
                read = self._read_bridged_level if hierarchy.has_many else self._level
                found = [read(level, place, unique=names.count(level.name) == 1) for level in hierarchy.levels]
                self.hierarchies[place] = tuple(found)
                self.levels |= {level.full_name: level for level in found}
                if hierarchy.date is not None:
                    with suppress(NotVerifiedError):  # the column is hidden
                        self.dates[place] = self.expression(hierarchy.date)
                if hierarchy.slicing:
                    self.slicing[found[0]] = hierarchy.default
                    default = hierarchy.default
                    if marker := default if isinstance(default, MaxDefault) else MaxDefault.read(default):
                        self.markers[found[0]] = marker
                    if default is None or marker:
                        self.undecided[found[0]] = self._order(found[0], hierarchy.levels[0].order)
        for measure in definition.measures:
            if measure.kind in AGGREGATIONS and measure.argument != "*":  # `rows` has its columns from the beginning
                with suppress(NotVerifiedError):
                    self.expression(measure.argument)
                    self.expression(str(measure.options.get("by", "1")))

    def level(self, name: str) -> NaiveLevel:
        """Return the level with a name: ``level``, ``Hierarchy.level`` or ``Dimension.Hierarchy.level``."""
        found = [level for full, level in self.levels.items() if full == name or full.endswith(f".{name}")]
        found = found or [self.level(own) for own in self.aliases.get(name, ()) if own not in self.measures]
        if not found and any(name in elements.names for elements in self.positions):
            raise NotVerifiedError(f"the members of {name!r} are positions; leave it out to get the whole array")
        if len(found) != 1:
            raise NotVerifiedError(f"the level {name!r} is not in the model, or there are several")
        return found[0]

    def define_level(self, name: str, text: str) -> None:
        """Add a level that a query defines as an expression over other levels."""
        reads: set[str] = set()

        def resolve(parts: tuple[str, ...]) -> Name:
            prefix, _, rest = ".".join(parts).partition(".")
            if prefix == "row" and (measure := self.measures.get(rest)):
                reads.update(self.columns_in(measure.argument))
                return Name(parts, expression=self._parser.read(measure.argument, self._name))
            level = self.level(".".join(parts))
            if level.reason:
                raise NotVerifiedError(level.reason)
            reads.update(level.reads)
            return Name(parts, expression=self._parser.read(self._texts[level.full_name], self._name))

        sql = without_brackets(plainly(self._parser.read(text, resolve).sql))
        place = f"{name}.{name}"
        column = named(f"level {name}")
        family = self.family_of(sql)
        level = NaiveLevel(name, f"{place}.{name}", place, column, sql, frozenset(reads), family)
        self.computed[level.column] = sql
        self.levels[level.full_name] = level
        self.hierarchies[place] = (level,)

    def hierarchy(self, name: str) -> str:
        """Return the full name of a hierarchy with a name."""
        found = [full for full in self.hierarchies if full == name or full.partition(".")[2] == name]
        if len(found) != 1:
            raise NotVerifiedError(f"the hierarchy {name!r} is not in the model, or there are several")
        return found[0]

    def path(self, level: NaiveLevel) -> tuple[NaiveLevel, ...]:
        """Return a level with those above it."""
        levels = self.hierarchies[level.hierarchy]
        return levels[: levels.index(level) + 1]

    def levels_in(self, name: str) -> tuple[NaiveLevel, ...]:
        """Return the levels of a dimension, of a hierarchy, or the level with a name."""
        for prefix in (f"{name}.", f"{name}.{name}."):
            if found := [level for full, level in self.levels.items() if full.startswith(prefix)]:
                return tuple(found)
        named = [hierarchy for hierarchy in self.hierarchies if hierarchy.endswith(f".{name}")]
        return self.hierarchies[named[0]] if len(named) == 1 else (self.level(name),)

    def expression(self, text: str) -> str:
        """Return an expression over the columns of tables as SQL over `rows`."""
        try:
            return without_brackets(plainly(self._parser.read(text, self._name).sql))
        except ExpressionError as error:
            raise NotVerifiedError(f"its rows cannot be read: {error.reason}") from None

    def read(self, *columns: NaiveColumn) -> list[str]:
        """Return some columns as SQL over `rows`, and remember to read them."""
        self.columns |= {named(column.name): column for column in columns}
        return [named(column.name) for column in columns]

    def is_time(self, column: str) -> bool:
        """Return whether a column of `rows` has dates or times."""
        kind = self.columns[column].type
        return kind is not None and kind.family in TIMES

    def family_of(self, sql: str) -> str:
        """Return the family of the type of an expression over the columns of `rows`."""
        kinds = {name: column.type for name, column in self.columns.items() if is_mentioned(sql, name)}
        if kind := kinds.get(sql):
            return kind.family
        empty = (
            f"{local(f'CAST(NULL AS {kind.sql})' if kind else 'NULL', kind)} AS {name}" for name, kind in kinds.items()
        )
        return self._describe(f"SELECT {sql} FROM (SELECT {', '.join(empty) or '1'})")  # noqa: S608

    def families_in(self, text: str) -> set[str]:
        """Return the families of the types of the columns in an expression."""
        return {kind.family for column in self.columns_in(text) if (kind := self.columns[column].type)}

    def columns_in(self, text: str) -> set[str]:
        """Return the columns of `rows` in an expression."""
        return {named(str(column)) for column in self._parser.read(text, self._name).names}

    def formula(self, text: str, is_array: Callable[[str], bool] = lambda name: False) -> NaiveFormula:
        """Read a formula. Its operators depend on which of its measures are arrays."""
        used: dict[str, None] = {}

        def measure(parts: tuple[str, ...]) -> Name:
            name = ".".join(parts)
            used[name] = None
            return Name(name, (name,), DOUBLE.array if is_array(name) else None)

        expression = self._parser.read(text, measure)
        return NaiveFormula(without_brackets(plainly(expression.sql)), [*used], ARRAY in expression.tree)

    def rows_sql(self) -> str:
        """Return the statement that makes `rows` from the tables."""
        columns = [(name, local(column.sql, column.type)) for name, column in self.columns.items()]
        looked_up = ",\n    ".join(sql if sql == name else f"{sql} AS {name}" for name, sql in columns)
        computed = "".join(f",\n  {sql} AS {name}" for name, sql in self.computed.items())
        return (
            f"SELECT *{computed}\nFROM (\n  SELECT\n    {looked_up or '1 AS one'}\n  FROM {named(self._known.base)}\n)"  # noqa: S608
        )

    def _read_bridged_level(self, level: LevelDefinition, hierarchy: str, *, unique: bool) -> NaiveLevel:
        full = f"{hierarchy}.{level.name}"
        reason = "a fact may have several members of a level with `through`"
        return NaiveLevel(level.name if unique else full, full, hierarchy, "", reason=reason)

    def _level(self, level: LevelDefinition, hierarchy: str, *, unique: bool) -> NaiveLevel:
        full = f"{hierarchy}.{level.name}"
        name = level.name if unique else full
        unordered = "it has an order of its own" if level.order is not None else ""
        if level.of:
            return NaiveLevel(name, full, hierarchy, "", reason="its members are values of a measure")
        try:
            sql, reads = self._read_level(level.text)
        except ExpressionError:
            if not self._is_part:
                raise
            sql = ""
            reads = frozenset()
            unordered = "it is computed from a hidden column"
        kinds = (self.columns[column_name].type for column_name in reads)
        if "timezone(" in sql and any(kind and kind.family == "zoned" for kind in kinds):  # the rows have local times
            return NaiveLevel(name, full, hierarchy, "", reason="it converts times to a zone of its own")
        self._texts[full] = level.text
        if self._is_part and sql not in self.columns and not (len(reads) == 1 and self.is_time(*reads)):
            self._texts[full] = quote(full)
            sql, reads = self._read_level(quote(full))
        if sql in self.columns:
            return NaiveLevel(name, full, hierarchy, sql, sql, reads, self.family_of(sql), unordered=unordered)
        taken = {column.casefold() for column in (*self.columns, *self.computed)}
        column = named(name)
        if column.casefold() in taken or name in self._own:
            column = named(f"level {full}")
        self.computed[column] = sql
        return NaiveLevel(name, full, hierarchy, column, sql, reads, self.family_of(sql), unordered=unordered)

    def _order(self, level: NaiveLevel, order: OrderDefinition | None) -> str:
        """Return the SQL that sorts the members of a level, over rows that are grouped by it."""
        keys = [level.column]
        if order is not None and order.by is not None:
            with suppress(NotVerifiedError):  # the column is hidden
                keys.insert(0, f"min({self.expression(order.by)})")
        if order is not None and order.members:
            places = (f"WHEN {literal(str(member))} THEN {place}" for place, member in enumerate(order.members))
            keys.insert(0, f"CASE {level.column} {' '.join(places)} ELSE {len(order.members)} END")
        direction = " DESC" if order is not None and order.descending else ""
        return ", ".join([f"{level.column} IS NULL", *(f"{key}{direction} NULLS LAST" for key in keys)])

    def _read_level(self, text: str) -> tuple[str, frozenset[str]]:
        """Return the SQL of the expression of a level, and the columns that it reads."""
        expression = self._parser.read(text, self._name)
        return without_brackets(plainly(expression.sql)), frozenset(named(str(name)) for name in expression.names)

    def _name(self, parts: tuple[str, ...]) -> Name:
        """Return the column of `rows` for a dotted name such as ``planes.seats``, and remember to read it."""
        found = self._known.find(parts)
        self.columns[named(found.name)] = found
        return Name(found.name, (found.name,), found.type)
