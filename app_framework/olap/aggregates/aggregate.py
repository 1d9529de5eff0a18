"""Aggregates: stored groups of rows, with all values that are needed to compute cells from them. This module is pure.

In a query, the columns of an aggregate replace levels, and merged parts replace measures.

An aggregate is updated to a later version by reading only the changed rows, if that is possible. The groups of added
rows are merged with the stored ones. For removed rows, exact sums and counts can be subtracted. To store a new
aggregate, the groups of removed rows are computed again, because neither an extreme nor a sum of doubles can be
corrected by subtraction. If another table of the cube has changed, rows may belong to other groups, so all groups are
computed again.
"""

# ruff: noqa: S608 - names are quoted, values are bound

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass, field, replace
from enum import Enum
from types import MappingProxyType

from app_framework.database.model.quoting import names, quote
from app_framework.database.versions.history import LastChanges, rows_lost, rows_since
from app_framework.olap.access.restricted_model import write_rule
from app_framework.olap.model.aggregation import ROWS, Argument, StatePart
from app_framework.olap.model.cube_model import AggregateMeasure
from app_framework.olap.model.dimension import Condition, JoinTree, Level, Path, levels_of
from app_framework.olap.planner.cells import BaseRows, key_expressions, sort_key, sort_key_columns
from app_framework.olap.planner.cuboids import Cuboid, Key
from app_framework.olap.planner.merged_rows import MergedRows
from app_framework.olap.planner.plan import QueryPlan

LEVELS_SHOWN = 8
ADDED = quote("#added")
"""The column that marks the groups of added rows."""


@dataclass(frozen=True, slots=True)
class AggregateShape:
    """The content of an aggregate: a group for each combination of members, with the parts of measures."""

    levels: tuple[Level, ...]  # the levels by which rows are grouped, at least one
    parts: Mapping[str, tuple[StatePart, str]]  # the parts by their SQL over rows, each with the name of its column
    joins: frozenset[Path]  # the paths of the tables that are read
    names: frozenset[str]  # the full names of the levels
    answers: frozenset[str]  # the names of the measures that can be computed from it
    exact: frozenset[str]  # those measures that can also be computed after subtracting removed rows

    @staticmethod
    def of(levels: Iterable[Level], measures: Iterable[AggregateMeasure]) -> AggregateShape:
        """Return the shape of an aggregate for some levels and measures. Measures that it cannot store are left out."""
        levels, measures = tuple(levels), tuple(measures)
        parts: dict[str, tuple[StatePart, str]] = {ROWS.sql: (ROWS, "#rows")}
        joins = {path for level in levels for path in level.joins | level.order.joins}
        answers = {measure.name for measure in measures if member_level(levels, measure) is not None}
        exact = set(answers)
        for measure in measures:
            kept = measure.stored_state
            if kept is not None:
                answers.add(measure.name)
                exact |= {measure.name} if all(part.counted for part in kept.parts) else set()
                joins |= measure.joins
                for part in kept.parts:
                    parts.setdefault(part.sql, (part, f"#{part.name} {measure.name}"))
        names = frozenset(level.full_name for level in levels)
        kept_parts = MappingProxyType(parts)
        return AggregateShape(levels, kept_parts, frozenset(joins), names, frozenset(answers), frozenset(exact))

    @property
    def columns(self) -> tuple[str, ...]:
        """The columns of its table: levels, their sort keys and parts."""
        keys = [sort_key(level.full_name) for level in self.levels if level.order.key]
        return (*(level.full_name for level in self.levels), *keys, *(name for _, name in self.parts.values()))

    def covers(self, other: AggregateShape) -> bool:
        """Return whether an aggregate with another shape can be computed from one with this shape."""
        return self.names >= other.names and self.parts.keys() >= other.parts.keys()

    def __str__(self) -> str:
        names = [level.name for level in self.levels]
        more = [f"{len(names) - LEVELS_SHOWN} more"] if len(names) > LEVELS_SHOWN else []
        return " x ".join([*names[:LEVELS_SHOWN], *more])

    def __repr__(self) -> str:
        return f"<AggregateShape {self}: {len(self.parts)} parts>"


@dataclass(frozen=True, slots=True)
class Aggregate:
    """A stored aggregate of a cube. It is immutable, and replaced by another one for a later version."""

    cube: str
    shape: AggregateShape
    table: str  # the table with the groups, as SQL
    version: int  # the data version of the rows
    rows: int  # the number of groups
    # the names of the tables that it was made from, without the base table
    tables: frozenset[str] = field(default=frozenset(), repr=False)

    def column(self, part: StatePart) -> str:
        """Return the column of a part, as SQL."""
        return quote(self.shape.parts[part.sql][1])

    def __str__(self) -> str:
        return f"aggregate {self.shape}, {self.rows:,} rows"


def member_level(levels: Iterable[Level], measure: AggregateMeasure) -> Level | None:
    """Return the level whose members a measure aggregates, if repeated members do not change the result."""
    if not measure.aggregation.ignores_repetition or not measure.arguments:
        return None
    return next((level for level in levels if level.sql == measure.arguments[0].sql), None)


@dataclass(frozen=True, slots=True)
class AggregateRequirement:
    """The requirements of a cuboid of cells."""

    levels: frozenset[str]  # the full names of the levels by which it is grouped, filtered and sorted
    measures: tuple[AggregateMeasure, ...]  # the aggregated measures


def requirements_of(plan: QueryPlan) -> Iterator[tuple[Cuboid, AggregateRequirement]]:
    """Yield the requirements of each cuboid of a plan."""
    for cuboid in plan.frames:
        conditions = [*cuboid.held(plan.conditions), *(() if plan.tree.rule is None else (plan.tree.rule,))]
        measures = plan.aggregates
        if plan.calculations is not None:
            aggregates = plan.calculations.cuboids[cuboid].aggregates
            conditions += [condition for context, _ in aggregates for condition in context]
            measures = tuple({measure.name: measure for measure in aggregates.values()}.values())
        levels = [key.level for key in cuboid.keys]
        levels += [level for condition in conditions for level in levels_of(condition)]
        yield (
            cuboid,
            AggregateRequirement(frozenset(each.full_name for level in levels for each in level.of_rows), measures),
        )


def covers(shape: AggregateShape, need: AggregateRequirement) -> bool:
    """Return whether an aggregate gives the same cells as the rows."""
    return need.levels <= shape.names and all(measure.name in shape.answers for measure in need.measures)


KEPT = "kept"
"""The alias of an aggregate in a statement."""


class AggregateRows(MergedRows):
    """The groups of an aggregate as the row source of a query.

    Args:
        aggregate: the aggregate, which must cover the query.
        later: the SQL of the groups of rows added since it was made; empty if there are none.
        renewed: the SQL of its groups with added and without removed rows, if rows were removed; it has only exact
            parts.
        rule: the condition that readable groups pass, None if all are readable.
    """

    def __init__(self, aggregate: Aggregate, later: str = "", renewed: str = "", rule: Condition | None = None) -> None:
        self.aggregate = aggregate
        self.size = aggregate.rows
        self._later = later
        self._renewed = renewed
        self._rule = rule

    def level(self, level: Level) -> str:
        """Return the column of a level."""
        return f"{KEPT}.{quote(level.full_name)}"

    def sort_key(self, level: Level, member: str) -> str:
        """Return the column of a level's sort key, which is null where `member` is null."""
        return f"{KEPT}.{quote(sort_key(level.full_name))}"

    def keeps(self, part: StatePart) -> bool:
        """Return whether the groups have a part that is exact for the requested version."""
        return part.sql in self.aggregate.shape.parts and (not self._renewed or bool(part.counted))

    def part(self, part: StatePart, condition: str = "") -> str:
        """Return the SQL of a part, merged over the groups that also pass a condition."""
        return merged_part(part, self.aggregate.shape, f"{KEPT}.", condition)

    def of_members(self, measure: AggregateMeasure) -> AggregateMeasure:
        """Return a measure over the members of the level that it aggregates, instead of its parts."""
        level = member_level(self.aggregate.shape.levels, measure)
        assert level is not None, "an aggregate that covers a query has the parts or the level of each measure"
        return replace(measure, arguments=(Argument(self.level(level), measure.arguments[0].type),))

    def source(self, joins: Iterable[Path]) -> str:
        """Return the SQL after FROM."""
        groups = self._groups()
        if self._rule is None:
            return groups
        return f"(\n  SELECT * FROM {groups} WHERE {self.rule_sql()}\n) AS {KEPT}"

    def rule_sql(self) -> str:
        """Return the SQL that tests whether the user may read a group."""
        return "" if self._rule is None else write_rule(self._rule, self)

    def _groups(self) -> str:
        table = self.aggregate.table
        if self._renewed:
            return f"(\n  {self._renewed}\n) AS {KEPT}"
        if not self._later:
            return f"{table} AS {KEPT}"
        columns = names(self.aggregate.shape.columns)
        return f"(\n  SELECT {columns} FROM {table}\n  UNION ALL\n  {self._later}\n) AS {KEPT}"

    def __str__(self) -> str:
        changed = (
            ", with later additions and removals" if self._renewed else ", with later additions" if self._later else ""
        )
        return f"{self.aggregate}{changed}"


def merged_part(part: StatePart, shape: AggregateShape, table: str = "", condition: str = "") -> str:
    """Return the SQL of a part, merged over groups that have it."""
    columns = {sql: f"{table}{quote(shape.parts[sql][1])}" for sql in (part.sql, part.beside) if sql}
    return part.merged(columns, condition)


def groups_of_rows(shape: AggregateShape, tree: JoinTree, among: str = "") -> str:
    """Return the SQL that groups rows to a shape. `among` is an additional join."""
    facts = BaseRows(tree)
    keys = key_expressions([Key(level.full_name, level) for level in shape.levels], facts)
    parts = [f"{part.sql} AS {quote(name)}" for part, name in shape.parts.values()]
    columns = ", ".join([*_key_columns(shape, keys, facts), *parts])
    source = facts.source(shape.joins).replace("\n", " ")
    return f"SELECT {columns} FROM {source}{among} GROUP BY {', '.join(keys)}"


def groups_of_groups(shape: AggregateShape, source: str, of: AggregateShape | None = None) -> str:
    """Return the SQL that groups the groups of a covering shape, or of the same shape."""
    kept = [f"{KEPT}.{quote(level.full_name)}" for level in shape.levels]
    parts = [f"{merged_part(part, of or shape, f'{KEPT}.')} AS {quote(name)}" for part, name in shape.parts.values()]
    keys = [f"{sql} AS {quote(level.full_name)}" for level, sql in zip(shape.levels, kept, strict=True)]
    order = [sort_key(level.full_name) for level in shape.levels if level.order.key]
    keys += [f"min({KEPT}.{quote(name)}) AS {quote(name)}" for name in order]
    return f"SELECT {', '.join([*keys, *parts])} FROM {source} AS {KEPT} GROUP BY {', '.join(kept)}"


def groups_less(shape: AggregateShape, groups: str, later: str, lost: str) -> str:
    """Return the SQL of groups after adding `later` groups and subtracting `lost` ones. It has only exact parts."""
    keys = names(level.full_name for level in shape.levels)
    order = [sort_key(level.full_name) for level in shape.levels if level.order.key]
    kept = names([*(level.full_name for level in shape.levels), *order])
    exact = [(part, name) for part, name in shape.parts.values() if part.counted]
    plus = ", ".join(quote(name) for _, name in exact)
    minus = ", ".join(f"-{quote(name)}" for _, name in exact)
    rows = f"sum({quote(shape.parts[ROWS.sql][1])})"
    columns = [keys, *(f"{_newest(name)} AS {quote(name)}" for name in order)]
    for part, name in exact:
        total, count = f"sum({quote(name)})", f"sum({quote(shape.parts[part.counted][1])})"
        sql = total if part.counted == part.sql else f"CASE WHEN {count} > 0 THEN {total} END"
        columns.append(f"{sql} AS {quote(name)}")
    return (
        f"SELECT {', '.join(columns)} FROM (SELECT {kept}, {plus}, false AS {ADDED} FROM {groups}"
        f" UNION ALL SELECT {kept}, {plus}, true FROM ({later}) UNION ALL SELECT {kept}, {minus}, false FROM ({lost}))"
        f" GROUP BY {keys} HAVING {rows} > 0"
    )


def _newest(order: str) -> str:
    """Return the SQL of a group's sort key. If all rows of a member were replaced, only the added ones have its key."""
    key = quote(order)
    return f"CASE WHEN bool_or({ADDED}) THEN min({key}) FILTER (WHERE {ADDED}) ELSE min({key}) END"


def _key_columns(shape: AggregateShape, keys: list[str], facts: BaseRows) -> list[str]:
    named = [f"{sql} AS {quote(level.full_name)}" for level, sql in zip(shape.levels, keys, strict=True)]
    return named + sort_key_columns([(level.full_name, level) for level in shape.levels], keys, facts, grouped=False)


TOUCHED = quote("#touched")


class Step(Enum):
    """The changes between the version of an aggregate and a requested version."""

    NONE = "the aggregate is of that version"
    MERGE = "rows were added"
    RENEW = "rows were removed"
    REBUILD = "rows may be in other groups"
    BACK = "the version is older, or a commit is being made"

    @property
    def is_readable(self) -> bool:
        """Return whether every query of the version can be answered from the aggregate and the rows added since."""
        return self in (Step.NONE, Step.MERGE)

    @property
    def is_due(self) -> bool:
        """Return whether updating the aggregate would help queries of the version."""
        return self in (Step.MERGE, Step.RENEW, Step.REBUILD)


def step_to(version: int, made: Aggregate, base: str, changes: Callable[[str], LastChanges], oldest: int = 0) -> Step:
    """Return the changes between the version of an aggregate and a version of master.

    Args:
        version: the requested version.
        made: the aggregate.
        base: the base table of its cube.
        changes: returns the changes of a table, including those of a commit that cannot be read yet.
        oldest: the oldest version that is kept.
    """
    if made.version >= version:
        return Step.NONE if made.version == version else Step.BACK
    if any(changes(table).last > made.version for table in made.tables):
        return Step.REBUILD
    came = changes(base)
    if came.last <= made.version:
        return Step.NONE
    if came.last > version:
        return Step.BACK  # earlier commits may have changed the table, too
    if came.removed <= made.version:
        return Step.MERGE
    return Step.RENEW if made.version >= oldest else Step.REBUILD


def groups_later(aggregate: Aggregate, tree: JoinTree) -> str:
    """Return the SQL of the groups of the rows added since an aggregate was made."""
    return groups_of_rows(aggregate.shape, tree.at({tree.base.name: rows_since(tree.base, aggregate.version)}))


def groups_now(aggregate: Aggregate, tree: JoinTree) -> str:
    """Return the SQL of an aggregate's groups with added and without removed rows. It has only exact parts."""
    lost = groups_of_rows(aggregate.shape, tree.at({tree.base.name: rows_lost(tree.base, aggregate.version)}))
    return groups_less(aggregate.shape, aggregate.table, groups_later(aggregate, tree), lost)


def write_step(step: Step, aggregate: Aggregate, tree: JoinTree) -> str:
    """Return the SQL of an aggregate after these changes."""
    shape, columns = aggregate.shape, names(aggregate.shape.columns)
    if step is Step.MERGE:
        both = f"(SELECT {columns} FROM {aggregate.table} UNION ALL {groups_later(aggregate, tree)})"
        return groups_of_groups(shape, both)
    if step is Step.RENEW:
        touched = _touched(aggregate, tree)
        own = _same([f"{KEPT}.{quote(level.full_name)}" for level in shape.levels], shape)
        rows = _same([level.sql for level in shape.levels], shape)
        return (
            f"WITH {TOUCHED} AS ({touched})"
            f" SELECT {columns} FROM {aggregate.table} AS {KEPT} ANTI JOIN {TOUCHED} ON {own}"
            f" UNION ALL {groups_of_rows(shape, tree, f' SEMI JOIN {TOUCHED} ON {rows}')}"
        )
    return groups_of_rows(shape, tree)


def _touched(aggregate: Aggregate, tree: JoinTree) -> str:
    """Return the SQL of the groups with added or removed rows."""
    changed = f"({rows_since(tree.base, aggregate.version)} UNION ALL {rows_lost(tree.base, aggregate.version)})"
    levels = aggregate.shape.levels
    columns = ", ".join(f"{level.sql} AS {quote(level.full_name)}" for level in levels)
    paths = {path for level in levels for path in level.joins}
    source = BaseRows(tree.at({tree.base.name: changed})).source(paths).replace("\n", " ")
    return f"SELECT DISTINCT {columns} FROM {source}"


def _same(keys: list[str], shape: AggregateShape) -> str:
    pairs = zip(keys, shape.levels, strict=True)
    return " AND ".join(f"{sql} IS NOT DISTINCT FROM {TOUCHED}.{quote(level.full_name)}" for sql, level in pairs)
