"""A tree as a table of paths, found by walking up from each node in plain Python.

| node | path                        | signs |
| ---- | --------------------------- | ----- |
| 63   | [Profit, Expenses, Rebates] | +--   |

A level is an element of the path. A row counts negatively in a node if an odd number of minus signs follows that node.
"""

# ruff: noqa: S608 - names are quoted, values are written as literals

from __future__ import annotations

import json
from collections import Counter
from collections.abc import Iterable
from dataclasses import dataclass
from decimal import Decimal, InvalidOperation

from app_framework._internal.tabular.datatype import DataType
from app_framework._internal.tabular.quoting import literal
from app_framework.verify.columns import NaiveColumn
from app_framework.verify.names import named

Node = tuple[str, str | None, str | None, str | None]
"""The key, the parent, the name and the sign of a node, as texts."""

MINUS = ("-", "\N{MINUS SIGN}", "\N{EN DASH}")


@dataclass(frozen=True, slots=True)
class NaiveTree:
    """A tree of a cube."""

    hierarchy: str  # its full name
    nodes: object  # equal for trees that show the same nodes
    select: str = ""  # the statement that reads each `Node` from the database; empty in a query cube
    has_numbers: bool = False  # whether its keys are numbers
    # The column of `rows` with the key of a node, and the type of the members. Without them, rows have their members.
    key: NaiveColumn | None = None
    type: DataType | None = None

    @property
    def table(self) -> str:
        """The name of the table with the paths."""
        return f"tree {self.hierarchy}"

    def write_member(self, depth: int) -> str:
        """Return the member of a row at a depth. A shorter path ends with the same node again and again."""
        assert self.key is not None
        assert self.type is not None
        return self._look_up(f"CAST(tree.path[least({depth}, len(tree.path))] AS {self.type.sql})", "")

    def write_signs(self, last_level: str) -> str:
        """Return the signs along the path of a row, given the column of the last level."""
        return self._look_up("tree.signs", last_level)

    def _look_up(self, value: str, last_level: str) -> str:
        return f"(SELECT {value} FROM {named(self.table)} AS tree WHERE {' = '.join(self.match(last_level))})"

    def match(self, last_level: str) -> tuple[str, str]:
        """Return what identifies a node in the table of paths, and in a row with the column of the last level."""
        there, own = ("tree.node", named(self.key.name)) if self.key else ("tree.path[-1]", last_level)
        return there, f"CAST({own} AS VARCHAR)"

    def write_paths(self, nodes: Iterable[Node]) -> str:
        """Return the statement that makes the table of paths."""
        known = {self._read_key(node[0]): node for node in nodes}
        titles = {key: name if name and name.strip(" ") else text for key, (text, _, name, _) in known.items()}
        uses = Counter(titles.values())
        names = {key: title if uses[title] == 1 else f"{title} ({known[key][0]})" for key, title in titles.items()}
        rows = []
        for key, (text, *_) in known.items():
            path = [key]
            while (parent := self._read_key(known[path[0]][1])) in known and parent not in path:
                path.insert(0, parent)
            if parent not in path[1:]:  # otherwise it is in a circle, or below one
                signs = "".join("-" if _is_negative(known[ancestor][3]) else "+" for ancestor in path)
                rows.append({"node": text, "path": [names[ancestor] for ancestor in path], "signs": signs})
        shape = literal('[{"node": "VARCHAR", "path": ["VARCHAR"], "signs": "VARCHAR"}]')
        return f"SELECT one.* FROM (SELECT unnest(from_json({literal(json.dumps(rows))}, {shape})) AS one)"

    def _read_key(self, text: str | None) -> object:
        return _read_number(text) if self.has_numbers else text


def write_factor(signs: str, depth: str) -> str:
    """Return 1 or -1: how a row with some signs counts in the node at a depth. The total is at depth 0."""
    return f"CASE WHEN length(replace(substr({signs}, {depth} + 1), '+', '')) % 2 = 1 THEN -1 ELSE 1 END"


def _is_negative(sign: str | None) -> bool:
    return (sign or "").strip() in MINUS or _read_number(sign) == -1


def _read_number(text: str | None) -> Decimal | None:
    try:
        number = Decimal(text or "")
    except InvalidOperation:
        return None
    return number if number.is_finite() else None
