"""Building of cube models from definitions: looks up names, reads and types expressions, and collects every problem.

A cube without dimensions and measures is derived from its table: keys and text become levels, dates become date
hierarchies, and numbers become sums and means.
"""

# ruff: noqa: S608 - names are quoted, values are bound

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from types import MappingProxyType
from typing import TYPE_CHECKING

from app_framework._internal.tabular.columns import Column
from app_framework._internal.tabular.datatype import BIGINT, VARCHAR, DataType
from app_framework.database.expressions.parser import Expression, column_text
from app_framework.database.model.model_constraint import FunctionalDependency, ModelConstraint
from app_framework.database.model.parts import PART
from app_framework.database.model.schema import Reference, TableSchema
from app_framework.errors import near_matches
from app_framework.olap.builder.bridges import join_bridge, list_referenced, name_bridge, read_bridged_level
from app_framework.olap.builder.markers import build_max_default
from app_framework.olap.calendars.membership import CalendarFinder, CalendarRoles
from app_framework.olap.model.aggregation import AGGREGATIONS, Aggregations, Argument
from app_framework.olap.model.calendar import PARTS, STANDARD
from app_framework.olap.model.cube_model import AggregateMeasure, CubeModel, MaterializationPolicy, Measure, NameReader
from app_framework.olap.model.definition import (
    ConfigurationPath,
    CubeDefinition,
    DimensionDefinition,
    HierarchyDefinition,
    LevelDefinition,
    MeasureDefinition,
    OrderDefinition,
    PartOf,
    TreeDefinition,
)
from app_framework.olap.model.dimension import (
    MEMBER,
    NATURAL,
    TABLES_MAX,
    Dimension,
    ElementLevel,
    Hierarchy,
    Join,
    JoinTree,
    Level,
    LevelOrder,
    MaxDefault,
    Measured,
    Path,
    explain_bridged,
    listed_first,
    table_of,
)
from app_framework.olap.model.expressions import ExpressionReader, RowReader, RowValue
from app_framework.olap.model.language import SIGNS
from app_framework.olap.model.part_level import add_part_level
from app_framework.olap.model.tree import Tree, find_owner
from app_framework.olap.query import Member, MemberError, member_fits, parse_member

if TYPE_CHECKING:
    from app_framework.database import Database
    from app_framework.olap.builder.level_origins import Origins
    from app_framework.olap.builder.trees import BuiltTree

RESERVED = "grouping"
"""A name that levels and measures cannot have, because it is the last column of Arrow and CSV results."""

COUNT = "count"
DERIVED = ("sum", "avg")
_DATES = ("date", "timestamp", "zoned")
Trees = Mapping[tuple[str, str], "BuiltTree"]
"""The trees of a cube by the names of dimension and hierarchy."""


class ModelBuilder:
    """Builds the models of cubes over one database.

    Args:
        database: has the tables.
        aggregations: the aggregations that measures may use.
        without: functions that expressions must not contain.
        time_zone: the zone of times in filters that have none; by default UTC.

    Attributes:
        problems: all errors in all cubes so far. Models must not be used if there are any.
    """

    def __init__(
        self,
        database: Database,
        aggregations: Aggregations = AGGREGATIONS,
        *,
        without: frozenset[str] = frozenset(),
        time_zone: str = "",
    ) -> None:
        self._database = database
        self._aggregations = aggregations
        self._reader = ExpressionReader(database, without, time_zone)
        self._rows: dict[str, RowReader] = {}
        self.problems = self._reader.problems

    def build(self, cubes: Iterable[CubeDefinition]) -> list[CubeModel]:
        """Return the models of all cubes whose base table exists."""
        built: list[CubeModel] = []
        names: set[str] = set()
        for cube in cubes:
            if cube.name in names:
                text = f"there are two cubes called {cube.name!r}; a cube's name is unique in the application."
                self._reader.add(cube.path, "DUPLICATE_CUBE", text, of_key=True)
            names.add(cube.name)
            self._reader.time_zone = cube.time_zone
            if table := self._database.tables.get(cube.base):
                built.append(self._build_part(cube, cube.part_of, table) if cube.part_of else self._build(cube, table))
            else:
                near = near_matches(cube.base, self._database.tables)
                text = f"there is no table {cube.base!r}."
                self._reader.add(cube.base_path, "UNKNOWN_TABLE", text, near, word=cube.base)
        return built

    def _build(self, cube: CubeDefinition, table: TableSchema) -> CubeModel:
        if cube.auto:
            cube = derive_cube(cube, table.of_source, self._database.references)
        if table.parts:
            cube = add_part_level(cube)
        rows, trees = self._with_trees(cube, self._rows_of(table))
        cube = self._expand_each(cube, rows)
        return _CubeBuilder(cube, self._database, self._aggregations, self._reader, rows, trees).build()

    def _expand_each(self, cube: CubeDefinition, rows: RowReader) -> CubeDefinition:
        if all(measure.each in ("", cube.base) for measure in cube.measures):
            return cube
        from app_framework.olap.builder.each import EachExpander  # few measures have it

        silent = ExpressionReader(self._database, checks_rows=False)
        expander = EachExpander(cube, rows, silent, self._aggregations)
        cube = expander.expand()
        self.problems += expander.problems
        return cube

    def _build_part(self, cube: CubeDefinition, part_of: PartOf, table: TableSchema) -> CubeModel:
        from app_framework.olap.builder.shared_dimensions import SharedDimensions, name_part  # few models have parts

        shared = SharedDimensions(self._database, lambda base: self._rows_of(self._database.tables[base]).tree)
        if cube.name == part_of.bases[0][0]:
            self.problems += shared.list_unreached(part_of)
        known = len(self.problems)
        model = self._build(shared.add_to(cube, part_of), table)
        self.problems[known:] = [name_part(problem, cube) for problem in self.problems[known:]]
        return model

    def rebuild(self, model: CubeModel, roles: CalendarRoles) -> CubeModel:
        """Return a model with other calendars, without reading rows. Measures that do not fit them are unavailable."""
        cube = model.definition
        assert cube is not None, "a model that was built has a definition"
        self._reader.checks_rows = False
        self._reader.time_zone = cube.time_zone
        rows, trees = self._with_trees(cube, self._rows_of(self._database.tables[cube.base]))
        built = _CubeBuilder(cube, self._database, self._aggregations, self._reader, rows, trees, roles).build()
        reason = " ".join(
            ["the rows of the calendar table do not allow it:", *(problem.message for problem in self.problems)]
        )
        return replace(built, unavailable=dict.fromkeys(model.measures.keys() - built.measures.keys(), reason))

    def extended(self, model: CubeModel, measures: Sequence[MeasureDefinition]) -> CubeModel:
        """Return a model with more measures, which may use those that it has."""
        assert model.definition is not None, "a model that was built has a definition"
        known = (measure for measure in model.definition.measures if measure.name in model.measures)
        cube = replace(model.definition, measures=(*known, *measures))
        rows = RowReader(self._reader, model.joins)
        cube = self._expand_each(cube, rows)
        return _CubeBuilder(cube, self._database, self._aggregations, self._reader, rows, {}).extended(model)

    def _with_trees(self, cube: CubeDefinition, rows: RowReader) -> tuple[RowReader, Trees]:
        """Return the rows joined with the bridges and flattened trees of a cube, and the trees that could be built."""
        joins = rows.tree
        trees = {}
        for dimension in cube.dimensions:
            for hierarchy in dimension.hierarchies:
                if hierarchy.tree is not None and not hierarchy.tree.is_flat:
                    from app_framework.olap.builder.trees import TreeBuilder  # most cubes have none

                    if built := TreeBuilder(dimension.name, hierarchy, hierarchy.tree, joins, self._reader).build():
                        joins = joins.plus(built.join)
                        trees[dimension.name, hierarchy.name] = built
        for dimension in cube.dimensions:
            for hierarchy in (one for one in dimension.hierarchies if one.through is not None):
                bridge = join_bridge(dimension.name, hierarchy, joins, self._database)
                if isinstance(bridge, Join):
                    for join in (bridge, *list_referenced(bridge, hierarchy, self._database)):
                        joins = joins.plus(join)
                elif bridge not in self.problems:
                    self.problems.append(bridge)
        return rows if joins is rows.tree else RowReader(self._reader, joins), trees

    def _rows_of(self, base: TableSchema) -> RowReader:
        if base.name not in self._rows:
            tree = JoinTree(base, self._database.tables, self._database.references)
            self._rows[base.name] = RowReader(self._reader, tree)
        return self._rows[base.name]


@dataclass(eq=False, repr=False)
class _CubeBuilder:
    """Builds the model of one cube."""

    cube: CubeDefinition
    database: Database
    aggregations: Aggregations
    reader: ExpressionReader
    rows: RowReader
    trees: Trees
    roles: CalendarRoles | None = None  # None to find them in the newest rows

    def __post_init__(self) -> None:
        self._joins = self.rows.tree
        self._dimensions = DimensionBuilder(self.rows, self.reader, self.trees)

    def build(self) -> CubeModel:
        cube = self.cube
        if len(self._joins.joins) >= TABLES_MAX:
            text = f"more than {TABLES_MAX:,} ways of references lead away from table {cube.base!r}."
            self.reader.add(cube.base_path, "TOO_MANY_REFERENCES", text)
        if any(level.of for level in cube.levels):
            from app_framework.olap.builder.level_origins import OriginFinder

            self._dimensions.measured = OriginFinder(cube, self._draft, self.reader).found()
        self._check_calendars()
        self._check_aliases()
        model = self._model()
        if self.database.widenings:
            from app_framework.olap.builder.widened_columns import check_widened_columns  # few starts widen a column

            self.reader.problems += check_widened_columns(model, self.database.widenings)
        return replace(model, keeping=self._materialization_policy(model), definition=cube)

    def _check_calendars(self) -> None:
        joins = self._joins.joins.values()
        known = {join.table.name for join in joins if join.reference and join.has_columns and not join.reference.latest}
        for position, name in enumerate(self.cube.calendars or ()):
            if name not in known:
                text = f"no reference without `latest` leads from table {self.cube.base!r} to a table {name!r}."
                path = (*self.cube.path, "calendars", position)
                self.reader.add(path, "UNKNOWN_TABLE", text, near_matches(name, known), word=name)

    def _check_aliases(self) -> None:
        levels = Counter(level.name for level in self.cube.levels)
        measures = Counter({*(measure.name for measure in self.cube.measures), *self.cube.refused})
        for alias, names in self.cube.aliases:
            path = (*self.cube.path, "aliases", alias)
            for name in (name for name in names if name not in levels and name not in measures):
                text = f"cube {self.cube.name!r} has no level or measure {name!r}."
                self.reader.add(path, "UNKNOWN_NAME", text, near_matches(name, [*levels, *measures]), word=name)
            if alias == RESERVED or not alias.strip():
                self.reader.add(path, "RESERVED_NAME", f"the name {alias!r} cannot be used.", of_key=True)
            for kind, known in (("level", levels), ("measure", measures)):
                if sum(known[name] for name in (alias, *names)) > 1:
                    self.reader.add(path, "DUPLICATE_NAME", f"{alias!r} would stand for several {kind}s.", of_key=True)

    def _model(self) -> CubeModel:
        """Return the dimensions and measures."""
        cube = self.cube
        of_rows = (dimension for dimension in cube.dimensions if dimension.hierarchies or not dimension.elements)
        dimensions = tuple(map(self._dimensions.build, of_rows))
        finder = CalendarFinder(self.database, self._joins, self._dimensions.definitions, cube.calendars)
        roles = self.roles or finder.find_roles(dimensions)
        dimensions = roles.assign(dimensions)
        outline = CubeModel(
            cube.name, self._joins, dimensions, MappingProxyType({}), cube.schema, cube.caption, cube.description
        )
        aliases: dict[str, list[str]] = {}
        for alias, names in cube.aliases:
            for name in names:
                aliases.setdefault(name, []).append(alias)
        elements = tuple(ElementLevel(one.name, one.elements) for one in cube.dimensions if one.elements)
        outline = replace(outline, aliases=aliases, time_zone=cube.time_zone, elements=elements)
        model = replace(outline, measures=MappingProxyType(self._measures(outline, {})), roles=roles)
        return self._check_elements(model) if elements else model

    def _check_elements(self, model: CubeModel) -> CubeModel:
        """Return a model with those of its levels of elements that are valid."""
        from app_framework.olap.builder.element_levels import find_element_problem  # few cubes have arrays

        reported = {*(measure.name for measure in self.cube.measures), *self.cube.refused} - model.measures.keys()
        valid: list[ElementLevel] = []
        for dimension in self.cube.dimensions:
            if dimension.elements is None or dimension.elements.of in reported:
                continue
            if problem := find_element_problem(dimension, model, valid):
                self.reader.problems.append(problem)
            else:
                valid.append(ElementLevel(dimension.name, dimension.elements))
        return replace(model, elements=tuple(valid))

    def _draft(self, measured: Origins) -> tuple[CubeModel, bool]:
        """Return the model with only these levels from measures, and whether it has no errors otherwise."""
        reader = ExpressionReader(self.database, checks_rows=self.reader.checks_rows)
        draft = replace(self, reader=reader, rows=RowReader(reader, self._joins))
        draft._dimensions.measured = measured  # noqa: SLF001
        return draft._model(), not reader.problems  # noqa: SLF001

    def extended(self, model: CubeModel) -> CubeModel:
        """Return a model of this cube with the measures that it lacks."""
        return replace(model, measures=MappingProxyType(self._measures(model, model.measures)))

    def _materialization_policy(self, outline: CubeModel) -> MaterializationPolicy:
        aggregates = self.cube.aggregates
        declared: list[tuple[Level, ...]] = []
        for position, names in enumerate(aggregates.levels):
            found = [self._level(outline, name, (*aggregates.path, position, i)) for i, name in enumerate(names)]
            declared.append(
                tuple(dict.fromkeys(row_level for level in found if level is not None for row_level in level.of_rows))
            )
        return MaterializationPolicy(aggregates.automatic, tuple(declared))

    def _level(self, outline: CubeModel, name: str, path: ConfigurationPath) -> Level | None:
        def refuse(code: str, _: str, text: str, near: tuple[str, ...]) -> None:
            self.reader.add(path, code, text, near, word=name)

        level = NameReader(outline, refuse).level("", name)
        if level is not None and level.has_many:
            refuse("BRIDGED_LEVEL", "", explain_bridged(level, "no aggregate can have it"), ())
        return level

    def _measures(self, outline: CubeModel, known: Mapping[str, Measure]) -> dict[str, Measure]:
        """Build the aggregates, then the formulas and calculations over them, in the order of the model.

        Args:
            outline: the levels of the cube.
            known: the measures that were built before.
        """
        measures = dict(known)
        new = [definition for definition in self.cube.measures if definition.name not in known]
        for definition in new:
            if definition.kind in self.aggregations and (aggregate := self._aggregate(definition)) is not None:
                measures |= {measure.name: measure for measure in self._with_signs(definition, aggregate, outline)}
        if any(definition.kind not in self.aggregations for definition in new):
            from app_framework.olap.builder.calculations import CalculationBuilder  # many cubes have only aggregates
            from app_framework.olap.builder.formula import FormulaBuilder

            cube = self.cube
            reader = self.reader
            calculations = CalculationBuilder(
                cube, outline, measures, self.aggregations, reader, self.rows, self.database
            )
            FormulaBuilder(cube, measures, reader, calculations).build_all()
        self._check_names()
        for definition in new:
            if definition.name in measures:
                path = (*definition.path[:-1], "format")
                self.reader.check_format(definition.format, measures[definition.name].type, path)
                if definition.better:
                    measures[definition.name] = replace(measures[definition.name], better=definition.better)
        declared = {d.name: measures[d.name] for d in self.cube.measures if d.name in measures}
        return declared | {name: measure for name, measure in measures.items() if find_owner(name) != name}

    def _with_signs(self, definition: MeasureDefinition, plain: AggregateMeasure, outline: CubeModel) -> list[Measure]:
        """Return an aggregate or, if it has `signs`, the measures of the signed sum."""
        if SIGNS not in definition.options:
            return [plain]
        from app_framework.olap.builder.trees import build_signed_sum

        return build_signed_sum(definition, plain, outline, self.reader)

    def _aggregate(self, definition: MeasureDefinition) -> AggregateMeasure | None:
        aggregation = self.aggregations[definition.kind]
        if definition.argument.strip() == "*":
            if definition.kind == "count":
                return self._aggregate_measure(definition, BIGINT)
            text = f"{definition.kind} needs a column; only `count` counts rows with `*`."
            self.reader.add(definition.path, "COLUMN_REQUIRED", text)
            return None
        own = self._row_value(definition.argument, definition.path, keeps_amounts=aggregation.keeps_amounts)
        others = [
            self._row_value(str(definition.options[key]), (*definition.path[:-1], key)) for key in aggregation.columns
        ]
        if own is None:
            return None
        result = aggregation.result(own[0].type)
        if own[0].type.family == "text" and (result is None or definition.kind in ("min", "max")):
            self.rows.read(definition.argument, definition.path, "arithmetic")  # a word may have made numbers text
        if result is None:
            text = f"{definition.kind} needs {aggregation.needs}; {definition.argument} is {own[0].type.name}."
            self.reader.add(definition.path, "TYPE_MISMATCH", text)
            return None
        values = [own, *(other for other in others if other is not None)]
        return self._aggregate_measure(definition, result, values) if len(values) > len(aggregation.columns) else None

    def _row_value(
        self, text: str, path: ConfigurationPath, *, keeps_amounts: bool = False
    ) -> tuple[Argument, frozenset[tuple[Path, str]]] | None:
        """Read an expression over a row, and find the columns that it needs."""
        value = self.rows.read(text, path, "measure")
        if value is None:
            return None
        # Another engine gets the amounts of this node's tables as doubles.
        amount = value.amount if keeps_amounts and not self.rows.tree.base.engine else None
        return Argument(*(amount or (value.sql, value.type))), value.columns

    def _aggregate_measure(
        self,
        definition: MeasureDefinition,
        kind: DataType,
        values: Sequence[tuple[Argument, frozenset[tuple[Path, str]]]] = (),
    ) -> AggregateMeasure:
        aggregation = self.aggregations[definition.kind]
        columns = frozenset(column for _, read in values for column in read)
        return AggregateMeasure(
            definition.name, definition.kind, definition.text, kind, aggregation.partial, aggregation.parts,
            definition.caption, definition.format, definition.description, definition.folder, definition.visible,
            aggregation=aggregation,
            arguments=tuple(argument for argument, _ in values),
            fractions=tuple(float(str(definition.options[key])) for key in aggregation.fractions),
            columns=columns,
            joins=frozenset(path for path, _ in columns),
        )  # fmt: skip

    def _check_names(self) -> None:
        levels = {level.name: level.path for level in self.cube.levels}
        if self.database.tables[self.cube.base].parts:
            del levels[PART]
        measures = {measure.name: measure.path[:-1] for measure in self.cube.measures}
        self._refuse_same(levels, measures)
        for name, path in [*levels.items(), *measures.items()]:
            if name == RESERVED or name.startswith("#") or not name.strip():
                why = "answers have a column of that name"
                if name != RESERVED:
                    why = "names with `#` are for internal columns" if name.strip() else "it is empty"
                self.reader.add(path, "RESERVED_NAME", f"the name {name!r} cannot be used: {why}.", of_key=True)

    def _refuse_same(self, levels: Mapping[str, ConfigurationPath], measures: Mapping[str, ConfigurationPath]) -> None:
        """Refuse measures with the name of a level or another measure. SQL ignores case: `m` and `M` are one name."""
        known = {name.casefold(): ("level", name) for name in levels}
        for name, path in measures.items():
            what, other = known.setdefault(name.casefold(), ("measure", name))
            if (what, other) == ("measure", name):
                continue
            text = f"{name!r} is a level and a measure; answers could not tell them apart."
            if other != name:
                text = f"measure {name!r} and {what} {other!r} differ in case only; answers could not tell them apart."
            self.reader.add(path, "DUPLICATE_NAME", text, of_key=True)


EXAMPLES_MAX = 3


class DimensionBuilder:
    """Builds the dimensions of one cube.

    Attributes:
        measured: the origin and the type of the known levels from measures, by the place of the level.
        definitions: the definitions of the levels that were built, by their full names.
    """

    def __init__(self, rows: RowReader, reader: ExpressionReader, trees: Trees = MappingProxyType({})) -> None:
        self._trees = trees
        self.measured: Origins = {}
        self.definitions: dict[str, LevelDefinition] = {}
        self._tree = rows.tree
        self._reader = reader
        self._rows = rows

    def build(self, dimension: DimensionDefinition) -> Dimension:
        """Return a dimension with those levels that are valid."""
        hierarchies = tuple(self._hierarchy(hierarchy, dimension) for hierarchy in dimension.hierarchies)
        return Dimension(dimension.name, hierarchies, dimension.caption, dimension.description)

    def _hierarchy(self, hierarchy: HierarchyDefinition, dimension: DimensionDefinition) -> Hierarchy:
        built = self._trees.get((dimension.name, hierarchy.name))
        levels = {level.name: level for level in built.levels} if built else {}
        for definition in self._definitions(hierarchy):
            if definition.name in levels:
                text = f"hierarchy {dimension.name}.{hierarchy.name} has two levels called {definition.name!r}."
                self._reader.add(definition.path, "DUPLICATE_LEVEL", text)
            elif level := self._level(definition, hierarchy, dimension, len(levels)):
                levels[level.name] = level
                self.definitions[level.full_name] = definition
        return Hierarchy(
            hierarchy.name,
            dimension.name,
            tuple(levels.values()),
            hierarchy.slicing,
            self._default(hierarchy, tuple(levels.values())),
            hierarchy.caption,
            hierarchy.description,
            hierarchy.folder,
            hierarchy.visible,
            _describe_tree(hierarchy.tree, built) if hierarchy.tree else None,
        )

    def _definitions(self, hierarchy: HierarchyDefinition) -> Sequence[LevelDefinition]:
        """Return the levels, or none if the source is not a date. A single problem then reports all of them."""
        if hierarchy.tree is not None and not hierarchy.tree.is_flat:
            return ()  # they are built with the tree
        if hierarchy.date is None:
            return hierarchy.levels
        path = (*hierarchy.path, "date")
        value = self._rows.read(hierarchy.date, path)
        if value is None:
            return ()
        if value.type.family not in ("date", "timestamp", "zoned"):
            text = f"a date hierarchy needs a date or a timestamp; {hierarchy.date} is {value.type.name}."
            self._reader.add(path, "TYPE_MISMATCH", text)
            return ()
        if value.type.family == "date":
            return [level for level in hierarchy.levels if not self._refused_of_dates(level, hierarchy.date)]
        return hierarchy.levels

    def _refused_of_dates(self, level: LevelDefinition, date: str) -> bool:
        for name, part in PARTS.items():
            if part.timed and part.expression(date) == level.text:
                self._reader.add(
                    level.path, "TYPE_MISMATCH", f"{date} is a date; only a timestamp has the part {name!r}."
                )
                return True
        return False

    def _default(self, hierarchy: HierarchyDefinition, levels: Sequence[Level]) -> object:
        if hierarchy.default is None or not levels:
            return None
        if isinstance(hierarchy.default, MaxDefault):  # in a query cube, whose data cubes have the table
            return hierarchy.default
        if isinstance(hierarchy.default, Mapping):
            path = (*hierarchy.path, "default")
            return build_max_default(hierarchy.default, levels[0], self._tree.base, self._reader, path)
        return self._member(hierarchy.default, levels[0].type, (*hierarchy.path, "default"))

    def _level(
        self,
        definition: LevelDefinition,
        hierarchy: HierarchyDefinition,
        dimension: DimensionDefinition,
        ordinal: int,
    ) -> Level | None:
        measured: Measured | None = None
        if definition.of:
            if definition.path not in self.measured:
                return None
            measured, kind = self.measured[definition.path]
            value = _build_row_value(f"{dimension.name}.{hierarchy.name}.{definition.name}", definition, measured, kind)
            if bridged := next((level for level in measured.per if level.has_many), None):
                self._reader.add(
                    definition.path, "BRIDGED_LEVEL", explain_bridged(bridged, "no level can follow from it")
                )
                return None
            if hierarchy.slicing or (definition.order and definition.order.by):
                why = "a slicing hierarchy" if hierarchy.slicing else "an `order` with `by`"
                text = f"level {definition.name!r} comes from measure {definition.of!r} and cannot have {why}."
                self._reader.add(definition.path, "MEASURED_LEVEL", text)
                return None
        elif (read := self._read_members(definition, hierarchy, dimension)) is not None:
            value = read
        else:
            return None
        if not value.joins:
            self._reader.add(definition.path, "COLUMN_REQUIRED", f"level {definition.name!r} reads no column.")
            return None
        if value.type.family in ("array", "other"):
            text = f"a level cannot have members of type {value.type.name}; take a part of it."
            self._reader.add(definition.path, "TYPE_MISMATCH", text)
            return None
        if definition.part and value.type.family not in ("integer", "decimal", "float"):
            text = f"a column with the part `{definition.part}` has numbers, not values of type {value.type.name}."
            self._reader.add(definition.path, "TYPE_MISMATCH", text)
            return None
        value = _cast_enum_to_text(value)
        self._reader.check_format(definition.format, value.type, (*definition.path[:-1], "format"))
        return Level(
            definition.name,
            dimension.name,
            hierarchy.name,
            ordinal,
            value.type,
            value.sql,
            value.joins,
            value.expression,
            definition.caption,
            definition.description,
            definition.format,
            definition.visible,
            self._order(definition, value) if definition.order else NATURAL,
            measured=measured,
            slicing=hierarchy.slicing and not ordinal,
            has_many=hierarchy.has_many,
        )

    def _read_members(
        self, level: LevelDefinition, hierarchy: HierarchyDefinition, dimension: DimensionDefinition
    ) -> RowValue | None:
        if hierarchy.through is None:
            return self._rows.read(level.text, level.path)
        alias = name_bridge(dimension.name, hierarchy.name)
        bridge = next((join for join in self._tree.joins.values() if join.is_bridge and join.alias == alias), None)
        # Without a bridge, its problem is already reported.
        return None if bridge is None else read_bridged_level(level, bridge, self._reader.database, self._reader)

    def _order(self, level: LevelDefinition, members: RowValue) -> LevelOrder:
        order = level.order
        assert order is not None
        if order.by is not None:
            return self._order_by(level, order, order.by, members)
        listed = [self._member(m, members.type, (*order.path, i)) for i, m in enumerate(order.members)]
        known = [member for member in listed if member is not None]
        return listed_first(known, members.type) if known else LevelOrder(descending=order.descending)

    def _order_by(self, level: LevelDefinition, order: OrderDefinition, by: str, members: RowValue) -> LevelOrder:
        path = (*order.path, "by")
        key = self._rows.read(by, path)
        if key is None:
            return NATURAL
        if key.type.family in ("array", "other"):
            self._reader.add(path, "TYPE_MISMATCH", f"values of type {key.type.name} have no order; take a part of it.")
            return NATURAL
        key = _cast_enum_to_text(key)
        constraint = self._one_key(level.name, members, key)
        self._reader.check_constraint(constraint, path, "SEVERAL_SORT_KEYS")
        return LevelOrder(
            key=key.sql, text=by, joins=key.joins, descending=order.descending, constraint=constraint, type=key.type,
            names=key.expression.names,
        )  # fmt: skip

    def _one_key(self, level: str, members: RowValue, key: RowValue) -> ModelConstraint:
        """Return the constraint of a sort key: one per member, because several keys would give it several places."""
        joins = self._tree.needed(members.joins | key.joins)
        tree = self._tree
        base = self._tree.base.name

        def write_pairs(rows: str = "") -> str:
            source = (tree.at({base: rows}) if rows else tree).from_clause(joins)
            return f"SELECT DISTINCT {members.sql} AS m, {key.sql} AS k FROM {source} WHERE {members.sql} IS NOT NULL"

        pairs = write_pairs()
        reads_other_facts = any(join.path and join.table.name == base for join in joins)  # a tree in the same table
        keys = (
            f"list_transform(list(k ORDER BY k NULLS LAST)[:{EXAMPLES_MAX}], lambda k: coalesce(k::VARCHAR, 'nothing'))"
        )
        return ModelConstraint(
            frozenset({self._tree.base.name, *(join.table.name for join in joins)}),
            f"SELECT concat(m, ': ', array_to_string({keys}, ', ')) FROM ({pairs}) GROUP BY m HAVING count(*) > 1"
            f" ORDER BY m LIMIT {EXAMPLES_MAX}",
            f"a member of level {level!r} has several sort keys; it needs one.",
            None if reads_other_facts else FunctionalDependency(base, write_pairs),
        )

    def _member(self, value: object, kind: DataType, path: ConfigurationPath) -> Member | None:
        try:
            member = parse_member(value, kind)
        except MemberError as error:
            self._reader.add(path, "INVALID_MEMBER", f"{error}.")
            return None
        if not member_fits(kind, member):
            self._reader.add(path, "INVALID_MEMBER", f"{value!r} is out of the range of type {kind.name}.")
            return None
        return member


def _describe_tree(tree: TreeDefinition, built: BuiltTree | None) -> Tree:
    """Return the properties of a tree. In a query cube, its data cubes have built it and named its nodes."""
    path = built.join.path if built else ()
    nodes = f"{'.'.join(path[:-1])} {built.join.reference} {tree.key} {tree.parent}" if built else tree.reference
    return Tree(nodes, bool(tree.name), bool(tree.sign), path)


def _build_row_value(full_name: str, level: LevelDefinition, measured: Measured, kind: DataType) -> RowValue:
    """Return the members of a level from a measure, which a query joins to its rows."""
    sql = f"{table_of(full_name)}.{MEMBER}"
    joins = frozenset(path for per_level in measured.per for path in per_level.joins)
    return RowValue(Expression(level.text, sql, sql, frozenset()), sql, kind, joins)


def _cast_enum_to_text(value: RowValue) -> RowValue:
    """Return an ENUM value as text, because the engine sorts ENUM as declared, and results sort text by code point."""
    if not value.type.sql.upper().startswith("ENUM"):
        return value
    return replace(value, sql=f"CAST({value.sql} AS VARCHAR)", type=VARCHAR)


def derive_cube(cube: CubeDefinition, table: TableSchema, references: Iterable[Reference]) -> CubeDefinition:
    """Return a cube with levels and measures from its base table. Those that the model declares take precedence.

    A column that a declared level or date hierarchy reads is not derived again. Derived names are unique in the cube:
    the levels of two dates are called ``ordered_year`` and ``shipped_year``.
    """
    keys = {column for reference in references if reference.source == table.name for column in reference.source_columns}
    return _Derivation(cube, table, keys | set(table.key)).cube()


@dataclass(frozen=True, slots=True)
class _Derivation:
    """Derives a cube from one table."""

    explicit: CubeDefinition
    table: TableSchema
    # The columns that identify rows or refer to other tables. They are never added up, whatever their type is.
    keys: set[str]

    def cube(self) -> CubeDefinition:
        measures = self._measures()
        return replace(
            self.explicit,
            dimensions=(*self.explicit.dimensions, *self._dimensions({measure.name for measure in measures})),
            measures=(*self.explicit.measures, *measures),
            auto=False,
        )

    @property
    def path(self) -> ConfigurationPath:
        return self.explicit.path

    def _measures(self) -> list[MeasureDefinition]:
        """Return the sum and mean of each number, and the count of rows, unless they are declared."""
        found = [(COUNT, "count", "*")]
        for column in self.table.columns.values():
            if column.type.numeric and column.name not in self.keys:
                found += [(f"{column.name}.{kind}", kind, column_text(column.name)) for kind in DERIVED]
        declared = {name.casefold() for name in self._explicit_measures()}
        levels = {name.casefold() for name in self._explicit_levels()}
        return [
            MeasureDefinition(self._unique_name(name, levels, "."), kind, argument, self.path)
            for name, kind, argument in found
            if name.casefold() not in declared
        ]

    def _dimensions(self, measures: set[str]) -> list[DimensionDefinition]:
        """Return a dimension for each column that is not a number and that no declared level reads."""
        columns = [column for column in self.table.columns.values() if self._is_level(column)]
        taken = {
            name.casefold() for name in (*measures, *self._explicit_levels(), *self._explicit_measures(), RESERVED)
        }
        names = {column.name: self._unique_name(column.name, taken, "_") for column in columns}
        dates = [column.name for column in columns if column.type.family in _DATES]
        wanted = Counter([*taken, *(name.casefold() for name in names.values()), *(STANDARD * len(dates))])
        parts = {
            date: {
                part: part if wanted[part] == 1 else self._unique_name(f"{date}_{part}", set(wanted), "_")
                for part in STANDARD
            }
            for date in dates
        }
        return [self._dimension(column, names[column.name], parts.get(column.name)) for column in columns]

    def _dimension(self, column: Column, name: str, parts: dict[str, str] | None) -> DimensionDefinition:
        """Return the dimension of a column. A date becomes its parts, followed by the date itself."""
        text = column_text(column.name)
        date = None if parts is None else text
        levels = [PARTS[part].level(level, text, self.path) for part, level in (parts or {}).items()]
        levels.append(LevelDefinition(name, text, self.path))
        hierarchy = HierarchyDefinition(column.name, tuple(levels), self.path, date=date)
        return DimensionDefinition(column.name, (hierarchy,), self.path)

    def _is_level(self, column: Column) -> bool:
        if column.type.family in ("array", "other") or (column.type.numeric and column.name not in self.keys):
            return False
        dimensions = self.explicit.dimensions
        hierarchies = [hierarchy for dimension in dimensions for hierarchy in dimension.hierarchies]
        read = {level.text for level in self.explicit.levels}
        read |= {hierarchy.date for hierarchy in hierarchies if hierarchy.date}
        named = {dimension.name for dimension in dimensions} | set(self._explicit_levels())
        spellings = {column_text(column.name), f"{self.table.name}.{column.name}"}
        return column.name not in named and not spellings & read

    def _explicit_levels(self) -> Iterable[str]:
        return [level.name for level in self.explicit.levels]

    def _explicit_measures(self) -> Iterable[str]:
        return [measure.name for measure in self.explicit.measures] + [*self.explicit.refused]

    def _unique_name(self, name: str, taken: set[str], link: str) -> str:
        """Return a name that is not taken, if necessary with the name of the table in front.

        Names with `#` are for internal columns, so that the column `# of visits` becomes `number of visits`.
        """
        if name.startswith("#"):
            name = f"number {name.lstrip('# ')}".replace("number .", "number.").strip()
        while name.casefold() in taken:
            name = f"{self.table.name}{link}{name}"
        return name
