"""Trees in referenced tables that refer to themselves, such as accounts with a parent or employees with a manager."""

# ruff: noqa: S608 - names are quoted

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator

from app_framework._internal.tabular.quoting import quote
from app_framework.inference.column_words import caption, has_word
from app_framework.inference.model import InferredCube, ReferredTable
from app_framework.inference.profile import ColumnProfile, Reader
from app_framework.inference.references import FOUND_MIN, TEXTS_FOUND_MIN
from app_framework.olap.model.tree import DEPTH_MAX, KEY_FAMILIES, NODE, FlatTree, write_parent

PARENTS = frozenset({
    "parent", "parentid", "pid", "manager", "managerid", "mgr", "supervisor", "superior", "boss", "reports",
    "reportsto", "super", "upper", "rollup", "eltern", "vorgesetzter", "übergeordnet", "oberkonto",
})  # fmt: skip
"""Words in the names of columns with a parent. Small numbers are keys by chance, so numbers need such a name."""
NAMES = frozenset({"name", "title", "label", "description", "caption", "bezeichnung"})
NODES_MAX = 1_000_000


def add_trees(reader: Reader, cube: InferredCube, referred: Iterable[ReferredTable]) -> None:
    """Add a dimension to a cube for each referenced table that is a tree."""
    for table in referred:
        if (found := next(_find_trees(reader, table), None)) is not None:
            document, reason = found
            name = _choose_name(cube, table)
            cube.dimensions[name] = document
            cube.reasons["dimensions", name] = reason


def _find_trees(reader: Reader, referred: ReferredTable) -> Iterator[tuple[dict[str, object], str]]:
    """Yield the declarations of the trees in a table, each with its reason."""
    profile = referred.table.profile
    key = profile.columns[referred.keys[0]]
    if len(referred.keys) > 1 or key.type.family not in KEY_FAMILIES or profile.rows > NODES_MAX:
        return
    others = [other for other in profile.columns.values() if other is not key and other.filled]
    for column in sorted(others, key=lambda other: not has_word(other.words, PARENTS)):
        is_named = has_word(column.words, PARENTS)
        parent = write_parent(_write(column), column.type, key.type)
        if parent is None or not (is_named or column.kind == key.kind == "text"):
            continue
        # Roots have no parent, or all the same marker, such as 0.
        keys = f"SELECT {_write(key)} FROM {quote(profile.name)} AS {quote(NODE)}"
        is_found = f"coalesce({parent} IN ({keys}), false)"
        counts = (f"count(DISTINCT {_write(column)}) FILTER ({condition})" for condition in (is_found, "true"))
        found, values = reader.rows(f"SELECT {', '.join(counts)} FROM {quote(profile.name)} AS {quote(NODE)}")[0]
        if not found or int(str(found)) < (FOUND_MIN if is_named else TEXTS_FOUND_MIN) * (int(str(values)) - 1):
            continue
        label = _choose_label([other for other in others if other is not column])
        flat = FlatTree(DEPTH_MAX, (), _write(key), parent, _write(label) if label else "")
        if reader.rows(flat.make_constraint(profile.name, "").sql):  # such as spouses, who form circles
            continue
        depth = int(str(reader.rows(f"SELECT max(depth) FROM ({flat.write_shape(quote(profile.name))})")[0][0]))
        if depth > 1:
            document = {"tree": ".".join(referred.path), "key": key.name, "parent": column.name, "levels": depth}
            reason = f"{' '.join(column.name.split())} refers to other rows of {profile.name}"
            yield {**document, **({"name": label.name} if label else {})}, reason


def _choose_label(columns: Iterable[ColumnProfile]) -> ColumnProfile | None:
    """Return the column with the names of the nodes: a text that differs for most of them."""
    texts = [column for column in columns if column.kind == "text" and 2 * column.distinct > column.rows]
    return max(texts, key=lambda text: (has_word(text.words, NAMES), text.distinct), default=None)


def _choose_name(cube: InferredCube, table: ReferredTable) -> str:
    """Return a name for a tree that no dimension has, and with which no name of a level or measure begins."""
    taken = [name.casefold() for name in (*cube.measures, *(level.name for level in cube.definition.levels))]
    name = first = caption(re.sub(r"\W+", "_", f"{table.title}_tree"))
    number = 1
    while name in cube.dimensions or any(
        taken_name.startswith(f"{'_'.join(name.casefold().split())}_") for taken_name in taken
    ):
        number += 1
        name = f"{first} {number}"
    return name


def _write(column: ColumnProfile) -> str:
    return f"{quote(NODE)}.{quote(column.name)}"
