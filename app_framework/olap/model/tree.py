"""Trees: tables in which each row names its parent, flattened into ordinary levels.

Nothing is stored. A statement joins a recursive query over the table, so a tree follows commits, older versions and
branches like any other table.
"""

# ruff: noqa: S608 - names are quoted

from __future__ import annotations

import json
from collections.abc import Iterable
from dataclasses import dataclass

from app_framework._internal.tabular.datatype import DataType
from app_framework._internal.tabular.quoting import literal, quote
from app_framework.database.model.model_constraint import ModelConstraint

DEPTH_MAX = 50
"""The largest number of levels of a tree. One query can show all of them."""

KEY_FAMILIES = ("integer", "text", "uuid", "decimal", "float", "date")
"""The families of types that the keys of a tree may have."""

NODE = "#node"
"""The alias of the table in the expressions of a tree."""

SIGN = "#sign"
"""The column with the sign with which the rows of a node count in the total of the tree."""
SIGNS = "#signs"
"""The column with the signs of a path: bit d is set if the node at depth d counts negatively in the total."""

_ALL_BITS = 1 << 62
_EXAMPLES_MAX = 3


@dataclass(frozen=True, slots=True)
class Tree:
    """The properties of a hierarchy that is a tree."""

    nodes: str  # its table and parent column. Hierarchies with the same ones show the same nodes.
    is_named: bool  # whether its members are names instead of keys
    is_signed: bool
    path: tuple[str, ...] = ()  # the path of its join; empty in a query cube, which has no tables


@dataclass(frozen=True, slots=True)
class NodeNames:
    """The names of nodes for a user who may read only some rows.

    In the whole tree, nodes with the same name get their key appended. For this user, only the nodes with readable rows
    count, or another tenant could rename hers. A filter may still name a node with its key, which then stays appended.

    >>> NodeNames.of(["Sales", "Rent (1)"], ["Sales", None, "Fees (7)"])
    NodeNames(readable=('Rent (1)',), keyed=('Fees (7)',))
    """

    readable: tuple[str, ...] = ()  # the members of the whole tree that she may read, if they may end with a key
    keyed: tuple[str, ...] = ()  # the members in filters that may end with a key

    @staticmethod
    def of(readable: Iterable[object], filtered: Iterable[object]) -> NodeNames:
        """Return the names, given all readable members and all those in filters."""

        def keep_keyed(members: Iterable[object]) -> tuple[str, ...]:
            return tuple(sorted({member for member in members if isinstance(member, str) and member.endswith(")")}))

        return NodeNames(keep_keyed(readable), keep_keyed(filtered))

    def __bool__(self) -> bool:
        return bool(self.readable or self.keyed)

    def write_member(self, name: str, with_key: str, in_whole: str) -> str:
        """Return the SQL of a node's member, given that of its name, of that with the key, and of its usual member."""
        is_readable = _write_is_among(with_key, self.readable)
        is_alone = f"{is_readable} AND count(*) FILTER ({is_readable}) OVER (PARTITION BY {name}) = 1"
        is_keyed = _write_is_among(with_key, self.keyed)
        return f"CASE WHEN {is_keyed} THEN {with_key} WHEN {is_alone} THEN {name} ELSE {in_whole} END"


def _write_is_among(text: str, known: tuple[str, ...]) -> str:
    texts = literal(json.dumps(known, ensure_ascii=False))
    return f"""{text} IN (SELECT unnest(from_json({texts}, '["VARCHAR"]')))""" if known else "false"


@dataclass(frozen=True, slots=True)
class FlatTree:
    """The SQL that turns the table of a tree into one row per node, with a column for each level.

    `key`, `parent`, `name`, `order` and `sign` are SQL over the table under the alias `NODE`.
    """

    depth: int
    joined: tuple[str, ...]  # the columns by which rows refer to the table
    key: str
    parent: str  # in the type of the key
    name: str = ""
    order: str = ""  # never null
    sign: str = ""
    by_member: bool = False  # whether the members are their own sort keys, which descending siblings need
    names: NodeNames = NodeNames()

    def write_rows(self, source: str) -> str:
        """Return the query for the flattened rows. Below its own depth, a node repeats itself and sorts last."""
        depths = range(1, self.depth + 1)
        carried = [*(f"n.j{i}" for i in range(len(self.joined))), "n.id"]
        root = [*carried, "1 AS depth", *(f"n.member AS m{d}" for d in depths)]
        child = [*carried, "w.depth + 1", *(f"CASE WHEN w.depth < {d} THEN n.member ELSE w.m{d} END" for d in depths)]
        columns = [f"j{i} AS {quote(name)}" for i, name in enumerate(self.joined)]
        columns += [f"m{d} AS {quote(name_member(d))}" for d in depths]
        if self.order:
            root += [f"CASE WHEN {d} = 1 THEN n.place END AS o{d}" for d in depths]
            child += [f"CASE WHEN w.depth + 1 = {d} THEN n.place ELSE w.o{d} END" for d in depths]
        for d in depths:
            own = f"CASE WHEN depth >= {d} THEN m{d} END" if self.by_member else f"CAST(depth < {d} AS TINYINT)"
            columns.append(f"{f'o{d}' if self.order else own} AS {quote(name_order(d))}")
        if self.sign:
            # A negative node flips the signs of all depths from its own down.
            root.append(f"CAST(CASE WHEN n.sign < 0 THEN {_ALL_BITS - 2} ELSE 0 END AS BIGINT) AS signs")
            child.append(f"xor(w.signs, CASE WHEN n.sign < 0 THEN {_ALL_BITS} - (2::BIGINT << w.depth) ELSE 0 END)")
            sign = f"CAST(CASE WHEN signs < {_ALL_BITS >> 1} THEN 1 ELSE -1 END AS TINYINT)"
            columns += [f"signs AS {quote(SIGNS)}", f"{sign} AS {quote(SIGN)}"]
        # Only a branch can have a wrong sign. Its rows then have no node, like those in a cycle.
        known = " AND n.sign IS NOT NULL" if self.sign else ""
        return f'({self._write_walk(source, root, child, known)} SELECT {", ".join(columns)} FROM "#walk")'

    def write_shape(self, source: str) -> str:
        """Return the query for the `member`, `key`, `parent`, `sign` and `depth` of each node, the roots first."""
        own = ["n.id", "n.member", f"{'n.sign' if self.sign else 'NULL::INTEGER'} AS sign"]
        root = ["CASE WHEN false THEN n.member END AS parent", "1 AS depth"]
        child = ["w.member", "w.depth + 1"]
        columns = 'member, CAST(id AS VARCHAR) AS "key", parent, sign, depth'
        return (
            f'{self._write_walk(source, own + root, own + child)} SELECT {columns} FROM "#walk" ORDER BY depth, member'
        )

    def write_has_shared_names(self, source: str) -> str:
        """Return a query that has a row if some member may have its key appended."""
        nodes = self._write_nodes(source)
        return f"SELECT 1 FROM ({nodes}) WHERE ends_with(member, concat(' (', id, ')')) LIMIT 1"

    def _write_walk(self, source: str, root: list[str], child: list[str], condition: str = "") -> str:
        """Return the tables of a walk down from the roots. It never enters a cycle, which has no root."""
        return (
            f'WITH RECURSIVE "#nodes" AS MATERIALIZED ({self._write_nodes(source)}), "#walk" AS ('
            f'SELECT {", ".join(root)} FROM "#nodes" AS n'
            f' WHERE NOT EXISTS (SELECT 1 FROM "#nodes" AS p WHERE p.id = n.parent){condition}'
            f' UNION ALL SELECT {", ".join(child)} FROM "#walk" AS w JOIN "#nodes" AS n ON n.parent = w.id'
            f" WHERE w.depth <= {DEPTH_MAX}{condition})"
        )

    def _write_nodes(self, source: str) -> str:
        key = self.key
        member = self.key
        if self.name:
            text = f"CAST({self.name} AS VARCHAR)"
            name = f"CASE WHEN trim({text}) <> '' THEN {text} ELSE CAST({key} AS VARCHAR) END"
            with_key = f"concat({name}, ' (', {key}, ')')"
            member = f"CASE WHEN count(*) OVER (PARTITION BY {name}) > 1 THEN {with_key} ELSE {name} END"
            if self.names:
                member = self.names.write_member(name, with_key, member)
        columns = [f"{quote(NODE)}.{quote(name)} AS j{i}" for i, name in enumerate(self.joined)]
        columns += [f"{key} AS id", f"nullif({self.parent}, {key}) AS parent", f"{member} AS member"]
        columns += [f"{self.order} AS place"] if self.order else []
        if self.sign:
            text = f"coalesce(trim(CAST({self.sign} AS VARCHAR)), '')"
            number = f"TRY_CAST({text} AS DOUBLE)"
            minus = "'-', '\N{MINUS SIGN}', '\N{EN DASH}'"
            cases = f"WHEN {text} IN ('', '+') OR {number} = 1 THEN 1 WHEN {text} IN ({minus}) OR {number} = -1 THEN -1"
            columns += [f"CASE {cases} END AS sign", f"{text} AS written"]
        return f"SELECT {', '.join(columns)} FROM {source} AS {quote(NODE)} WHERE {key} IS NOT NULL"

    def make_constraint(self, table: str, hierarchy: str) -> ModelConstraint:
        """Return the constraint that the rows of a table form such a tree."""
        walk = self._write_walk(quote(table), ["n.id", "1 AS depth"], ["n.id", "w.depth + 1"])
        deepest = '(SELECT max(depth) FROM "#walk")'
        hint = (
            f"CASE WHEN depth > {DEPTH_MAX} THEN 'A tree has at most {DEPTH_MAX} levels.'"
            " ELSE concat('Write `levels: ', depth, '` or more.') END"
        )
        has = literal(f", but the model has {self.depth} level{'s' * (self.depth > 1)}. ")
        lost = '"#nodes" AS n WHERE NOT EXISTS (SELECT 1 FROM "#walk" AS w WHERE w.id = n.id)'
        checks = [
            (
                f"SELECT id, concat('node ', id, ' is at depth ', depth, {has}, {hint}) AS text FROM \"#walk\""
                f" WHERE depth > {self.depth} AND depth = {deepest}"
            ),
            # Leaves are never in a cycle themselves, so they would only hide the nodes that are.
            (
                "SELECT id, concat('node ', id, ' with the parent ', parent, ' is in or below a circle.')"
                f' FROM {lost} AND id IN (SELECT parent FROM "#nodes") AND coalesce({deepest}, 0) <= {DEPTH_MAX}'
            ),
        ]
        if self.name:
            checks.append(
                "SELECT min(id), concat('nodes ', min(id), ' and ', max(id), ' would both be called ''', member,"
                " '''. Rename one of them.') FROM \"#nodes\" GROUP BY member HAVING count(*) > 1"
            )
        if self.sign:
            checks.append(
                "SELECT id, concat('node ', id, ' has the sign ', written, '. A sign is 1, -1, + or -.')"
                ' FROM "#nodes" WHERE sign IS NULL'
            )
        sql = f"{walk} SELECT text FROM ({' UNION ALL '.join(checks)}) ORDER BY id, text LIMIT {_EXAMPLES_MAX}"
        return ModelConstraint(frozenset({table}), sql, f"table {table!r} does not fit the tree {hierarchy!r}.")


def write_parent(sql: str, kind: DataType, key: DataType) -> str | None:
    """Return a parent in the type of the key, None if there is no such conversion.

    The types often differ in files, where the empty parent of a root turns whole numbers into doubles or texts.
    """
    converted = f"TRY_CAST({sql} AS {key.sql})"
    if kind == key:
        return sql
    if key.numeric and (kind.numeric or kind.family == "text"):
        return f"CASE WHEN CAST({converted} AS DOUBLE) = TRY_CAST({sql} AS DOUBLE) THEN {converted} END"
    return converted if kind.family == "text" or (key.family == "text" and kind.family in ("integer", "uuid")) else None


def name_member(depth: int) -> str:
    """Return the column with the members of a level."""
    return f"#member {depth}"


def name_order(depth: int) -> str:
    """Return the column with the sort keys of a level."""
    return f"#order {depth}"


_NET = "#net "
_PATH = "#signs "


def name_parts(measure: str) -> tuple[str, str]:
    """Return the names of the two aggregates behind a signed sum: its value in the total, and the signs of a path."""
    return f"{_NET}{measure}", f"{_PATH}{measure}"


def find_owner(measure: str) -> str:
    """Return the signed sum to which an aggregate belongs, or the name itself for any other measure.

    >>> [find_owner(name) for name in (*name_parts("result"), "amount")]
    ['result', 'result', 'amount']
    """
    return measure.partition(" ")[2] if measure.startswith((_NET, _PATH)) else measure
