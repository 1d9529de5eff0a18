"""Building of trees and signed sums: finds the table of a tree, reads its expressions and checks its rows."""

from __future__ import annotations

from dataclasses import dataclass, replace
from typing import TYPE_CHECKING

from app_framework._internal.tabular.datatype import BIGINT, DOUBLE, VARCHAR, DataType
from app_framework._internal.tabular.quoting import quote
from app_framework.database.expressions.parser import Expression, Name, UnknownColumnNameError, UnresolvedNameError
from app_framework.errors import near_matches
from app_framework.olap.model.aggregation import MIN, Argument, summand
from app_framework.olap.model.calculation import Signed
from app_framework.olap.model.cube_model import AggregateMeasure, CalculatedMeasure, CubeModel, Measure, NameReader
from app_framework.olap.model.dimension import Join, JoinTree, Level, LevelOrder
from app_framework.olap.model.expressions import ExpressionReader, RowValue
from app_framework.olap.model.tree import (
    KEY_FAMILIES,
    NODE,
    SIGN,
    SIGNS,
    FlatTree,
    name_member,
    name_order,
    name_parts,
    write_parent,
)

if TYPE_CHECKING:
    from app_framework.olap.model.definition import (
        ConfigurationPath,
        HierarchyDefinition,
        MeasureDefinition,
        TreeDefinition,
    )

SIGNED_SUM = "signed_sum"
"""The kind of a sum with `signs`. Unlike a sum, its cells do not add up to their total."""

_TINYINT = DataType.parse("tinyint")


@dataclass(frozen=True, slots=True)
class BuiltTree:
    """The join with the flattened rows of a tree, and its levels."""

    join: Join
    levels: tuple[Level, ...]


@dataclass(eq=False, repr=False)
class TreeBuilder:
    """Builds one tree of a cube."""

    dimension: str
    hierarchy: HierarchyDefinition
    tree: TreeDefinition
    joins: JoinTree
    reader: ExpressionReader

    def build(self) -> BuiltTree | None:
        """Return the tree, None if it has a problem."""
        tree = self.tree
        table = self._find_table()
        if table is None or (column := self._find_key(table)) is None:
            return None
        assert table.reference is not None, "only the base table has none"
        by = tree.order.by if tree.order else None
        key = self._read(table, column, ("tree",))
        parent = self._read(table, tree.parent, ("parent",))
        name = self._read(table, tree.name, ("name",))
        order = self._read(table, by, ("order", "by"))
        sign = self._read(table, tree.sign, ("sign",))
        if (
            key is None
            or parent is None
            or any(text and not read for text, read in ((tree.name, name), (by, order), (tree.sign, sign)))
        ):
            return None
        if (as_key := write_parent(parent.sql, parent.type, key.type)) is None:
            text = f"the parent is {parent.type.name}, but the key is {key.type.name}. Cast it to that type."
            self.reader.add((*self.hierarchy.path, "parent"), "TYPE_MISMATCH", text)
            return None
        descending = bool(tree.order and tree.order.descending)
        members = VARCHAR if name else key.type
        place, places = _replace_null(order, descending=descending) if order else ("", _TINYINT)
        flat = FlatTree(
            len(self.hierarchy.levels), table.reference.target_columns, key.sql, as_key,
            name.sql if name else "", place, sign.sql if sign else "", by_member=descending and not order,
        )  # fmt: skip
        own = {write(depth + 1) for depth in range(flat.depth) for write in (name_member, name_order)}
        if taken := [
            joined_name
            for joined_name in flat.joined
            if joined_name.casefold() in (own | {SIGN, SIGNS} if sign else own)
        ]:
            text = f"a tree cannot be referenced by a column {taken[0]!r}, because it needs that name. Rename it."
            self.reader.add((*self.hierarchy.path, "tree"), "INVALID_NAME", text)
            return None
        constraint = flat.make_constraint(table.table.name, self.hierarchy.name)
        self.reader.check_constraint(constraint, (*self.hierarchy.path, "tree"), "INVALID_TREE")
        # The rows refer to the flattened table directly, which saves the join with the table itself.
        path = (*table.path[:-1], f"#{self.dimension}.{self.hierarchy.name}")
        alias = path[-1]
        while alias.casefold() in {other_join.alias.casefold() for other_join in self.joins.joins.values()}:
            alias += "'"
        join = Join(path, table.table, alias, table.reference, flat)
        read = frozenset(column for value in (key, parent, name) if value for column in value.expression.names)
        sorting = LevelOrder(
            text=by or tree.name or column, joins=frozenset({path}), descending=descending,
            constraint=constraint, type=members if flat.by_member else places, is_bound=True,
        )  # fmt: skip
        levels = (self._make_level(depth, join, members, read, sorting) for depth in range(1, flat.depth + 1))
        return BuiltTree(join, tuple(levels))

    def _make_level(self, depth: int, join: Join, kind: DataType, read: frozenset[object], order: LevelOrder) -> Level:
        written = self.hierarchy.levels[depth - 1]
        alias = quote(join.alias)
        sql = f"{alias}.{quote(name_member(depth))}"
        return Level(
            written.name, self.dimension, self.hierarchy.name, depth - 1, kind, sql, frozenset({join.path}),
            Expression(written.text, sql, sql, read), written.caption,
            order=replace(order, key=f"{alias}.{quote(name_order(depth))}"),
        )  # fmt: skip

    def _find_table(self) -> Join | None:
        written = self.tree.reference
        base = self.joins.base.name
        steps = tuple(step.strip('"') for step in written.split("."))
        referenced = {path: join for path, join in self.joins.joins.items() if path and join.has_columns}
        exact = referenced.get((written,)) or referenced.get(steps[1:] if steps[0] == base else steps)
        found = [exact] if exact else [join for path, join in referenced.items() if path[-len(steps) :] == steps]
        near = tuple(
            ".".join(join.path) for join in found or referenced.values() if found or join.table.name == written
        )
        if len(found) == 1:
            return found[0]
        if found:
            text = f"reference {written!r} is ambiguous: it may be {', '.join(near)}."
        elif written == base:
            text = (
                f"a tree needs a referenced table, and {base!r} is the base table. Declare a second table with the same"
                " source, refer to it by its key, and name that reference here."
            )
        else:
            text = f"table {base!r} has no reference {written!r}. `tree` names one of `database.references`."
            near = near or near_matches(written, [path[-1] for path in referenced])
        path = (*self.hierarchy.path, "tree")
        self.reader.add(path, "INVALID_TREE", text, near, word=written, is_ambiguous=bool(found))
        return None

    def _read(self, table: Join, text: str | None, place: ConfigurationPath) -> RowValue | None:
        """Return an expression over the table of the tree, None if there is none or it has a problem."""
        columns = table.table.columns
        path = (*self.hierarchy.path, *place)

        def resolve(parts: tuple[str, ...]) -> Name:
            *steps, name = parts
            if name in columns and (not steps or steps[-1] in (table.path[-1], table.table.name)):
                return Name((table.path, name), (NODE, name), columns[name].type)
            if name in table.table.unsupported:
                raise UnresolvedNameError(table.table.explain_absence(name), ())
            reason = f"table {table.table.name!r} of the tree has no column {'.'.join(parts)!r}"
            raise UnknownColumnNameError(reason, near_matches(name, columns), ".".join(parts))

        if not text:
            return None
        read = self.reader.read(quote(text) if text in columns else text, resolve, path)
        bound = read and self.reader.bind(read, f"FROM {quote(table.table.name)} AS {quote(NODE)}", path)
        if not read or not bound:
            return None
        for name in sorted(key[1] for key in read.names if isinstance(key, tuple)):
            self.reader.check_doubts(table.table, name, "level", path)
        sql, kind = bound
        if kind.family in ("array", "other"):
            self.reader.add(path, "TYPE_MISMATCH", f"a tree cannot use values of type {kind.name}; take a part of it.")
            return None
        if kind.sql.upper().startswith("ENUM"):
            sql = f"CAST({sql} AS VARCHAR)"
            kind = VARCHAR
        return RowValue(read, sql, kind, frozenset())

    def _find_key(self, join: Join) -> str | None:
        """Return the column to which parents refer: the key of the table, or the one by which rows refer to it."""
        assert join.reference is not None, "only the base table has none"
        table = join.table
        written = self.tree.key
        unique = [table.key, *([] if join.reference.latest or not written else [join.reference.target_columns])]
        found = [name for (name, *more) in filter(None, unique) if not more and written in (None, name)]
        if found and table.columns[found[0]].type.family in KEY_FAMILIES:
            return found[0]
        text = f"a tree needs a table whose key is one column of numbers or texts. Give {table.name!r} such a `key`."
        if written and not found:
            text = f"`key` is the key of table {table.name!r}, or the column to which the reference leads."
        self.reader.add((*self.hierarchy.path, "key" if written else "tree"), "INVALID_TREE", text)
        return None


def _replace_null(order: RowValue, *, descending: bool) -> tuple[str, DataType]:
    """Return a sort key and its type, with the last value instead of null, which is left for a parent's own rows."""
    kind = order.type
    sql = order.sql
    if kind.family == "text":
        last = "''" if descending else "chr(1114111)"
        return f"coalesce({sql}, {last})", VARCHAR
    if kind.family == "integer" and kind.integer_range[1] < 2**63:
        return f"coalesce(CAST({sql} AS BIGINT), {'-' * descending}{2**63 - 1})", BIGINT
    if kind.family == "uuid":
        return _replace_null(replace(order, sql=f"CAST({sql} AS VARCHAR)", type=VARCHAR), descending=descending)
    number = sql if kind.numeric or kind.family == "boolean" else f"epoch({sql})"
    return f"coalesce(CAST({number} AS DOUBLE), {'-' * descending}1e308)", DOUBLE


def build_signed_sum(
    definition: MeasureDefinition, plain: AggregateMeasure, outline: CubeModel, reader: ExpressionReader
) -> list[Measure]:
    """Return a signed sum with the two aggregates that it is computed from, or nothing if it has a problem.

    Args:
        definition: the definition of the measure.
        plain: the same sum without signs.
        outline: the levels of the cube.
        reader: receives the problems.
    """
    written = str(definition.options["signs"])
    path = (*definition.path[:-1], "signs")

    def refuse(code: str, _: str, text: str, near: tuple[str, ...]) -> None:
        reader.add(path, code, text, near, word=written)

    hierarchy = NameReader(outline, refuse).hierarchy("", written)
    if hierarchy is None or not hierarchy.levels:  # the problem of the tree is reported
        return []
    if hierarchy.tree is None or not hierarchy.tree.is_signed:
        refuse("INVALID_TREE", "", f"`signs` names a tree with `sign`, and {hierarchy.full_name} is none.", ())
        return []
    if plain.by_element:
        refuse("TYPE_MISMATCH", "", f"`signs` needs numbers; {definition.argument} is {plain.type.name}.", ())
        return []
    (value,) = plain.arguments
    joins = frozenset[tuple[str, ...]]()
    signs = "CAST(0 AS BIGINT)"
    if hierarchy.tree.path:  # otherwise the data cubes of a query cube have applied the signs
        alias = quote(outline.joins.joins[hierarchy.tree.path].alias)
        joins = frozenset({hierarchy.tree.path})
        sign = f"coalesce({alias}.{quote(SIGN)}, 1::TINYINT)"
        signs = f"coalesce({alias}.{quote(SIGNS)}, 0)"
        factor = sign if value.type.family in ("decimal", "float") else f"CAST({sign} AS BIGINT)"
        value = Argument(f"(({summand(value)}) * {factor})", value.type)
    net, bits = name_parts(definition.name)
    nodes = hierarchy.tree.nodes
    alike = tuple(other for other in outline.hierarchies if other.tree and other.tree.nodes == nodes)
    return [
        CalculatedMeasure(
            plain.name, SIGNED_SUM, plain.text, plain.type, "derived", (), plain.caption, plain.format,
            plain.description, plain.folder, plain.visible, calculation=Signed(net, bits, hierarchy, alike, value.sql),
        ),
        replace(plain, name=net, arguments=(value,), joins=plain.joins | joins),
        # All rows of a node have the same signs down to its depth, so any of them will do.
        AggregateMeasure(
            bits, MIN.name, f"signs of {hierarchy.name}", BIGINT, MIN.partial, MIN.parts, aggregation=MIN,
            arguments=(Argument(signs, BIGINT),), joins=joins,
        ),
    ]  # fmt: skip
