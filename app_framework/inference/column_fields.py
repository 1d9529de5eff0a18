"""A level for every column of an inferred cube, and aliases that let queries use the columns' own names."""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping, Sequence
from typing import Any

from app_framework.inference.column_words import caption, cut_heading
from app_framework.inference.corrections import list_hierarchies
from app_framework.inference.declarations import Declarations
from app_framework.inference.field_names import FieldNames, choose_heading
from app_framework.inference.model import InferredCube, ReferredTable, TableRoles, declare_part
from app_framework.inference.roles import SPREADSHEET_DATE, ColumnRole, Use
from app_framework.olap.builder.cube_builder import RESERVED
from app_framework.olap.model.calendar import PARTS, STANDARD

OTHERS = "Other columns"
VALUES = "Column values"


def add_columns(
    cube: InferredCube, base: TableRoles, referred: Sequence[ReferredTable], declared: Mapping[str, Declarations]
) -> None:
    """Add the columns that the first view does not need to a cube, after its other fields."""
    tables = [ReferredTable(base, (), ()), *referred]
    adder = _ColumnAdder(cube, tables)
    for table in tables:
        orders = declared[table.table.profile.name].orders
        for role in table.table.roles.values():
            adder.add(table, role, orders.get(role.column.name, ()))


class _ColumnAdder:
    def __init__(self, cube: InferredCube, tables: Sequence[ReferredTable]) -> None:
        self._cube = cube
        self._taken = {*cube.measures, *(level.name for level in cube.definition.levels), *cube.aliases}
        self._names = FieldNames(tables[0].table.roles, self._taken)
        self._uses = Counter(name for table in tables for name in table.table.roles if name not in table.keys)
        hierarchies = [
            (name, one) for name, dimension in cube.dimensions.items() for one in list_hierarchies(dimension).values()
        ]
        # The inferred fields, by the expression that they read.
        self._dates = {
            hierarchy["date"]: (name, [*hierarchy["levels"].values()])
            for name, hierarchy in hierarchies
            if "date" in hierarchy
        }
        levels = (
            one
            for _, hierarchy in hierarchies
            if not hierarchy.keys() & {"date", "tree"}
            for one in hierarchy["levels"].items()
        )
        self._levels = {body.get("column"): (name, body) for name, body in levels}
        self._measures = {body.get("sum", body.get("avg")): name for name, body in reversed(cube.measures.items())}
        self._measures |= {text: name for name, text in cube.balances.items()}
        # The dimension for each heading. That of a referenced table exists already if the table has texts.
        self._dimensions = {
            caption(table.title): caption(table.title)
            for table in tables
            if cube.reasons.get(("dimensions", caption(table.title))) == f"from {table.table.profile.name}"
        }

    def add(self, table: ReferredTable, role: ColumnRole, order: Sequence[object]) -> None:
        """Make a column available under its name, or note why it is left out."""
        column = role.column
        text = table.expression(role.column)
        full_name = ".".join((*table.path, column.name))
        fields = [self._measures[text]] if text in self._measures and role.role is not Use.LEVEL else []
        if column.type.family not in ("array", "other"):
            name, level = self._levels.get(text) or self._add_values(table, role)
            level |= {"order": [*order]} if order else {}
            fields.append(name)
        elif not fields:
            self._cube.omitted[full_name] = f"{role.reason} cannot be grouped"
        if role.role is Use.DATE or role.reason == SPREADSHEET_DATE:
            self._add_parts(table, role)
        if full_name.startswith("#"):  # no measure of a result can have such a name
            fields = [field for field in fields if field not in self._cube.measures]
        aliases = [full_name]
        if table.path:
            aliases += [] if table.is_one_of_several else [f"{table.path[-1]}.{column.name}"]
            aliases += [column.name] if self._uses[column.name] == (column.name not in table.keys) else []
            aliases = [alias for alias in aliases if alias not in self._taken]
        for alias in aliases:
            if alias != RESERVED and alias.strip() and (others := [field for field in fields if field != alias]):
                self._cube.aliases.setdefault(alias, others)
                self._names.reserve(alias)

    def _add_values(self, table: ReferredTable, role: ColumnRole) -> tuple[str, dict[str, Any]]:
        """Add the level with the values of a column. It is hidden if other fields show this column."""
        column = role.column
        text = table.expression(role.column)
        stem, hierarchy, shown = _name_column(table, role)
        is_date = table.table.write_date(role, text) in self._dates
        if is_date or column.name in table.keys or not (table.path or role.role in (Use.OMITTED, Use.ID)):
            name = self._names.choose(f"{stem}_values")
            level: dict[str, Any] = {"expression": text, "caption": f"{shown} values", "visible": False}
            dimension = self._find_dimension(VALUES, "to group and filter by the names of columns")
            self._add_level(dimension, f"{hierarchy} values", name, level)
        else:
            name = self._names.choose(stem, owner="" if table.path else column.name)
            level = {"column": text, "caption": shown, **declare_part(role, role)}
            self._add_level(self._find_heading(table), hierarchy, name, level)
        return name, level

    def _add_parts(self, table: ReferredTable, role: ColumnRole) -> None:
        """Add the parts of a date that the first view lacks."""
        column = role.column
        stem, hierarchy, shown = _name_column(table, role)
        date = table.table.write_date(role, table.expression(column))
        if date in self._dates:
            dimension, known = self._dates[date]
            stem = column.name
            hierarchy = dimension
            shown = self._cube.dimensions[dimension].get("caption", dimension)
        else:
            dimension = choose_heading(hierarchy, self._cube.dimensions)
            known = []
            levels = {self._names.choose(f"{stem}_{part}"): part for part in STANDARD}
            self._cube.dimensions[dimension] = {**_declare_caption(hierarchy, shown), "date": date, "levels": levels}
            self._taken.update(levels)
        has_time = column.type.family in ("timestamp", "zoned") or column.kind == "decimal"
        for word, part in (("weekday", PARTS["weekday_name"]), ("hour", PARTS["hour"])):
            if word not in known and (has_time or (not part.timed and column.grain == "day")):
                order = {"order": [*part.members]} if part.members else {}
                level = {"expression": part.expression(date), "caption": f"{shown} {word}", **order}
                self._add_level(dimension, f"{hierarchy} {word}", self._names.choose(f"{stem}_{word}"), level)

    def _find_heading(self, table: ReferredTable) -> str:
        if table.path:
            name = self._find_dimension(caption(table.title), f"from {table.table.profile.name}")
            self._cube.dimensions[name] = {"caption": table.heading, **self._cube.dimensions[name]}
            return name
        return self._find_dimension(OTHERS, "not a part of the first view")

    def _find_dimension(self, heading: str, reason: str) -> str:
        """Return the dimension for a heading, which is added when it is first needed."""
        if heading not in self._dimensions:
            name = self._dimensions[heading] = choose_heading(heading, self._cube.dimensions)
            self._cube.dimensions[name] = {"hierarchies": {}}
            self._cube.reasons["dimensions", name] = reason
        return self._dimensions[heading]

    def _add_level(self, dimension: str, hierarchy: str, name: str, level: dict[str, Any]) -> None:
        """Add a level as a hierarchy of its own."""
        dimensions = self._cube.dimensions
        if "hierarchies" not in dimensions[dimension]:
            body = dimensions[dimension]
            shown = _declare_caption(dimension, body.get("caption", dimension))
            dimensions[dimension] = {**shown, "hierarchies": {dimension: body}}
        hierarchies = dimensions[dimension]["hierarchies"]
        body = {**_declare_caption(hierarchy, level["caption"]), "levels": {name: level}}
        hierarchies[choose_heading(hierarchy, hierarchies)] = body
        self._taken.add(name)


def _declare_caption(name: str, text: str) -> dict[str, str]:
    return {} if text == name else {"caption": text}


def _name_column(table: ReferredTable, role: ColumnRole) -> tuple[str, str, str]:
    """Return the stem of the names of a column's levels, the name of its hierarchy, and its caption."""
    column = role.column
    if not table.path:
        return column.name, cut_heading(caption(column.label)), caption(column.label)
    return f"{table.title}_{column.label}", table.name_hierarchy(column), table.write_caption(column)
