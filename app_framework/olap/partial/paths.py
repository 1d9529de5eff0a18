"""The paths of members in a hierarchy, as Arrow tables: those of one data cube, their changes, and unions of several.

A path has a member for each level, from the coarsest to the finest, and the sort keys of levels that have them. `Paths`
are immutable, so values computed from them are cached.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import UTC
from math import isnan, nan
from uuid import UUID

import pyarrow as pa
import pyarrow.compute as pc

from app_framework._internal.arrow_values import list_values
from app_framework._internal.tabular.datatype import DataType
from app_framework.olap.execution.arrow import arrow_type
from app_framework.olap.planner.cells import sort_key

CAME = 1
LEFT = -1


@dataclass(frozen=True, slots=True)
class PathLevel:
    """A level, with the order of its members."""

    name: str  # its full name, which is also the name of its column
    type: DataType  # the type of its members
    key: DataType | None = None  # the type of its sort key; None if it has none
    listed: tuple[object, ...] = ()  # the members that come first
    descending: bool = False  # whether the largest member comes first

    @property
    def columns(self) -> list[pa.Field]:
        """The columns of the level: its members, and its sort keys if it has them."""
        own = pa.field(self.name, arrow_type(self.type.answered.name))
        if self.key is None:
            return [own]
        return [own, pa.field(sort_key(self.name), arrow_type(self.key.answered.name))]


class WrongPathsError(ValueError):
    """Raised when received tables are not the paths of a hierarchy, or not valid changes of them."""


@dataclass(frozen=True, slots=True)
class PathsDelta:
    """The paths that were added and removed between two versions of a data cube."""

    came: pa.Table
    left: pa.Table

    def __len__(self) -> int:
        return int(self.came.num_rows) + int(self.left.num_rows)

    def __repr__(self) -> str:
        return f"<PathsDelta +{self.came.num_rows:,} -{self.left.num_rows:,}>"


@dataclass(frozen=True, slots=True, eq=False)
class Paths:
    """The distinct paths of a hierarchy."""

    levels: tuple[PathLevel, ...]  # the levels, coarsest first
    table: pa.Table  # the table with a row for each path
    _sorted: dict[str, pa.Table] = field(default_factory=dict, repr=False)
    _held: dict[str, frozenset[object]] = field(default_factory=dict, repr=False)
    _without: dict[object, Paths] = field(default_factory=dict, repr=False)
    _cast: dict[tuple[PathLevel, ...], Paths] = field(default_factory=dict, repr=False)

    @staticmethod
    def read(levels: Sequence[PathLevel], tables: Iterable[pa.Table]) -> Paths:
        """Return the distinct paths in tables.

        Raises:
            WrongPathsError: a table has other columns.
        """
        schema = _build_schema(levels)
        fitting = [_fit_to_schema(table, schema) for table in tables]
        table = pa.concat_tables(fitting) if fitting else schema.empty_table()
        return Paths(tuple(levels), _distinct(table))

    def __len__(self) -> int:
        return int(self.table.num_rows)

    @property
    def size(self) -> int:
        """The size in bytes."""
        return int(self.table.nbytes)

    def cast(self, levels: tuple[PathLevel, ...]) -> Paths:
        """Return the paths with the same levels in types that have all their values."""
        if levels == self.levels:
            return self
        if levels not in self._cast:
            self._cast[levels] = Paths(levels, _fit_to_schema(self.table, _build_schema(levels)))
        return self._cast[levels]

    def delta(self, newer: Paths) -> PathsDelta:
        """Return the changes from these paths to newer ones."""
        counted = _merge_counts([(self.table, LEFT), (newer.table, CAME)])
        return PathsDelta(_where(counted, CAME), _where(counted, LEFT))

    def read_delta(self, came: pa.Table, left: pa.Table) -> PathsDelta:
        """Return the changes in two received tables.

        Raises:
            WrongPathsError: the tables have other columns.
        """
        schema = _build_schema(self.levels)
        return PathsDelta(_fit_to_schema(came, schema), _fit_to_schema(left, schema))

    def advanced(self, delta: PathsDelta) -> Paths:
        """Return the paths after a change.

        Raises:
            WrongPathsError: a removed path does not exist, or an added one does.
        """
        if not len(delta):
            return self
        counted = _merge_counts([(self.table, CAME), (delta.left, LEFT), (delta.came, CAME)])
        if not pc.all(pc.is_in(counted.column("#n"), pa.array([0, CAME]))).as_py():
            raise WrongPathsError("an added path exists already, or a removed one does not exist")
        return Paths(self.levels, _where(counted, CAME))

    def held(self, level: str) -> frozenset[object]:
        """Return the members of a level as values of its type."""
        if level not in self._held:
            self._held[level] = frozenset(_convert_values(self.table.column(level).unique(), self._level(level)))
        return self._held[level]

    def without(self, masks: Mapping[str, frozenset[object]], levels: Collection[str]) -> Paths:
        """Return the paths without a masked member. Only the masks of `levels` apply, which are full names."""
        masked = tuple(
            (level, masks[level.name]) for level in self.levels if level.name in levels and masks.get(level.name)
        )
        if not masked:
            return self
        if masked not in self._without:
            hidden = [
                [member in members for member in _convert_values(self.table.column(at.name), at)]
                for at, members in masked
            ]
            is_visible = pa.array([not any(path) for path in zip(*hidden, strict=True)], pa.bool_())
            self._without.clear()
            self._without[masked] = Paths(self.levels, self.table.filter(is_visible))
        return self._without[masked]

    def unmasked(self, level: str, masks: Mapping[str, frozenset[object]]) -> frozenset[object]:
        """Return the members of a level that are on a path without a masked member.

        Args:
            level: the full name of the level.
            masks: the masked members, by the full name of their level.
        """
        masked = [(path_level, masks[path_level.name]) for path_level in self.levels if masks.get(path_level.name)]
        if all(path_level.name == level for path_level, _ in masked):
            return self.held(level).difference(*(members for _, members in masked))
        return self.without(masks, masks).held(level)

    def members(self, level: str) -> pa.Table:
        """Return the distinct members of a level in its order, null last, with their sort keys."""
        if level not in self._sorted:
            self._sorted[level] = _merge_members(self._level(level), [self.table])
        return self._sorted[level]

    def _level(self, name: str) -> PathLevel:
        return next(level for level in self.levels if level.name == name)

    def __repr__(self) -> str:
        return f"<Paths {len(self):,} of {' > '.join(level.name for level in self.levels)}>"


@dataclass(frozen=True, slots=True, eq=False)
class CountedPaths:
    """The paths of a hierarchy with their numbers of rows."""

    paths: Paths
    counts: pa.Table  # the same paths in any order, with the column `#n`

    @staticmethod
    def read(levels: Sequence[PathLevel], table: pa.Table) -> CountedPaths:
        """Return the paths in a table whose last column has their numbers of rows."""
        counts = _sum_counts([_fit_counts(table, levels)])
        return CountedPaths(Paths(tuple(levels), counts.drop_columns("#n")), counts)

    def add_rows(self, table: pa.Table) -> CountedPaths:
        """Return the paths after adding the numbers of such a table, which are negative for removed rows.

        Raises:
            WrongPathsError: more rows were removed than a path has.
        """
        if not table.num_rows:
            return self
        levels = self.paths.levels
        changes = _fit_counts(table, levels)
        finest = levels[-1].name
        # Grouping all paths of a large hierarchy again would take much longer than finding the changed ones.
        is_touched = pc.is_in(self.counts[finest], changes[finest].combine_chunks())
        before = self.counts.filter(is_touched)
        after = _sum_counts([before, changes])
        least = pc.min(after["#n"]).as_py()
        if least < 0:
            raise WrongPathsError("a removed row has an unknown path")
        left = after if least else after.filter(after["#n"].cast(pa.bool_()))
        counts = pa.concat_tables([self.counts.filter(pc.invert(is_touched)), left]).combine_chunks()
        is_same = least > 0 and after.num_rows == before.num_rows
        return CountedPaths(self.paths if is_same else Paths(levels, counts.drop_columns("#n")), counts)


def members_of(
    paths: Sequence[Paths], level: str, prefix: str | None = None, limit: int | None = None
) -> tuple[object, ...]:
    """Return the distinct members of a level from several data cubes, in its order, null last.

    Args:
        paths: the paths of the same hierarchy in several data cubes.
        level: the full name of the level.
        prefix: keeps only texts that begin with it.
        limit: the largest number of members.
    """
    if not paths:
        return ()
    wanted_level = next(path_level for path_level in paths[0].levels if path_level.name == level)
    found = [_first(_filter_by_prefix(node_paths.members(level), wanted_level, prefix), limit) for node_paths in paths]
    merged = found[0] if len(found) == 1 else _merge_members(wanted_level, found)
    return _convert_values(_first(merged, limit).column(0), wanted_level)


def together(paths: Sequence[Paths]) -> Paths:
    """Return the distinct paths of several data cubes, over the levels that all of them have.

    If sort keys of a member differ, the first in order is used.
    """
    if len(paths) == 1:
        return paths[0]
    levels = tuple(level for level in paths[0].levels if all(level in node_paths.levels for node_paths in paths))
    names = [level.name for level in levels]
    keys = [(sort_key(level.name), "max" if level.descending else "min") for level in levels if level.key is not None]
    columns = _build_schema(levels).names
    tables = [node_paths.table.select(columns) for node_paths in paths]
    whole = pa.concat_tables(tables).group_by(names, use_threads=False).aggregate(keys)
    # Arrow puts aggregated columns last. Restore the original order.
    table = whole.rename_columns([*names, *(key for key, _ in keys)]).select(columns)
    return Paths(levels, table)


def _merge_members(level: PathLevel, tables: Sequence[pa.Table]) -> pa.Table:
    """Return the distinct members of a level from several tables, in its order."""
    wanted = [column.name for column in level.columns]
    table = pa.concat_tables([table.select(wanted) for table in tables])
    if level.type.family == "float":  # Arrow distinguishes -0.0 from 0.0, and their sum is 0.0
        table = table.set_column(0, level.name, pc.add(table[level.name], pa.scalar(0, table[level.name].type)))
    if level.key is None:
        table = _distinct(table)
    else:
        # If data cubes have different sort keys for a member, the first in order is used.
        first = "max" if level.descending else "min"
        table = table.group_by(level.name, use_threads=False).aggregate([(sort_key(level.name), first)])
        table = table.rename_columns(wanted)
    return table.take(pc.sort_indices(_make_sortable(level, table), sort_keys=_sort_keys(level)))


def _make_sortable(level: PathLevel, table: pa.Table) -> pa.Table:
    member = table.column(level.name)
    if pa.types.is_boolean(member.type):
        member = member.cast(pa.int8())
    if level.key is not None:
        key = table.column(sort_key(level.name))
        return pa.table({"key": key.cast(pa.int8()) if pa.types.is_boolean(key.type) else key, "member": member})
    if not level.listed:
        return pa.table({"member": member})
    listed = pa.array(level.listed, table.column(level.name).type)
    place = pc.fill_null(pc.index_in(table.column(level.name), listed), len(listed))
    return pa.table({"key": pc.if_else(pc.is_valid(member), place, pa.scalar(None, pa.int32())), "member": member})


def _sort_keys(level: PathLevel) -> list[tuple[str, str]]:
    way = "descending" if level.descending else "ascending"
    if level.key is not None:
        return [("key", way), ("member", "ascending")]
    return [("key", way), ("member", way)] if level.listed else [("member", way)]


def _filter_by_prefix(members: pa.Table, level: PathLevel, prefix: str | None) -> pa.Table:
    return members if prefix is None else members.filter(pc.starts_with(members.column(level.name), prefix))


def _first(members: pa.Table, limit: int | None) -> pa.Table:
    return members if limit is None else members.slice(0, limit)


def _convert_values(column: pa.ChunkedArray | pa.Array, level: PathLevel) -> tuple[object, ...]:
    """Return a column as values of the level's type."""
    values = list_values(column)
    if level.type.family == "uuid":
        return tuple(None if value is None else UUID(value) for value in values)
    if level.type.family == "zoned":
        return tuple(None if value is None else value.astimezone(UTC) for value in values)
    if level.type.family == "float":
        return tuple(nan if value is not None and isnan(value) else value for value in values)
    return tuple(values)


def _build_schema(levels: Iterable[PathLevel]) -> pa.Schema:
    return pa.schema([column for level in levels for column in level.columns])


def _fit_to_schema(table: pa.Table, schema: pa.Schema) -> pa.Table:
    """Return the columns of a schema from a table, cast to its types."""
    try:
        return table.select(schema.names).cast(schema)
    except (KeyError, ValueError, pa.ArrowException) as error:
        raise WrongPathsError(str(error)) from error


def _distinct(table: pa.Table) -> pa.Table:
    return table.group_by(table.column_names, use_threads=False).aggregate([])


def _merge_counts(tables: Sequence[tuple[pa.Table, int]]) -> pa.Table:
    """Return the distinct rows, each with the sum of the numbers of the tables that have it."""
    marked = [
        table.append_column("#n", pa.repeat(pa.scalar(number, pa.int8()), table.num_rows)) for table, number in tables
    ]
    return _sum_counts(marked)


def _fit_counts(table: pa.Table, levels: Sequence[PathLevel]) -> pa.Table:
    return _fit_to_schema(table, _build_schema(levels)).append_column("#n", table.columns[-1].cast(pa.int64()))


def _sum_counts(tables: Sequence[pa.Table]) -> pa.Table:
    whole = pa.concat_tables(tables)
    names = [name for name in whole.column_names if name != "#n"]
    return whole.group_by(names, use_threads=False).aggregate([("#n", "sum")]).rename_columns([*names, "#n"])


def _where(counted: pa.Table, number: int) -> pa.Table:
    return counted.filter(pc.equal(counted.column("#n"), number)).drop_columns("#n")
