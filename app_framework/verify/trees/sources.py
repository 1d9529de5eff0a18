"""The trees of a cube, found in its definition, and their nodes, read from its tables or from its data cubes."""

# ruff: noqa: S608 - names are quoted

from __future__ import annotations

from collections.abc import Iterator, Mapping
from functools import partial
from typing import TYPE_CHECKING, cast

from app_framework._internal.tabular.datatype import VARCHAR
from app_framework._internal.tabular.quoting import quote
from app_framework.database.expressions.parser import Name
from app_framework.database.model.amounts import write_tables
from app_framework.olap.cube import Cube
from app_framework.olap.query import CubeQuery
from app_framework.verify.aggregations import NotVerifiedError
from app_framework.verify.columns import NaiveColumns
from app_framework.verify.trees.naive_tree import NaiveTree, Node

if TYPE_CHECKING:
    from app_framework._internal.tabular.rows import Row
    from app_framework.database.engine.duckdb import Cursor
    from app_framework.database.versions.history import DataView
    from app_framework.distribution import QueryCube
    from app_framework.olap.interfaces import Queryable
    from app_framework.olap.model.definition import CubeDefinition, TreeDefinition


def find_trees(cube: Queryable, definition: CubeDefinition) -> Iterator[NaiveTree]:
    """Yield the trees of a cube, without those of which cube rules hide some levels."""
    for dimension in definition.dimensions:
        for hierarchy in dimension.hierarchies:
            place = f"{dimension.name}.{hierarchy.name}"
            if hierarchy.tree is None or len(hierarchy.levels) < _count_levels(cube, place):
                continue
            is_local = isinstance(cube, Cube)
            yield (
                _find_local(cast("Cube", cube), definition.base, place, hierarchy.tree)
                if is_local
                else NaiveTree(place, hierarchy.tree.reference)
            )


def _count_levels(cube: Queryable, tree: str) -> int:
    if not isinstance(cube, Cube):
        return max(
            len(published_model.hierarchy[tree].levels)
            for published_model in cast("QueryCube", cube).published
            if tree in published_model.trees
        )
    (path,) = cube.model.find_hierarchies(tree)[0].levels[0].joins
    flat = cube.model.joins.joins[path].flat
    return flat.depth if flat else 0


def _find_local(cube: Cube, base: str, place: str, tree: TreeDefinition) -> NaiveTree:
    tables = cube.database.tables
    columns = NaiveColumns(base, {name: schema.columns for name, schema in tables.items()}, cube.database.references)
    path, name = columns.find_table(tree.reference)
    table = tables[name]
    own = tree.key or tables[name].key[0]
    key = columns.find((base, *path, own))

    def read(text: str | None) -> str:
        if not text or text in table.columns:
            return quote(text) if text else "NULL"
        return cube.database.expressions.read(
            text, lambda parts: Name(parts, parts[-1:], table.columns[parts[-1]].type)
        ).sql

    values = ", ".join(f"CAST({read(text)} AS VARCHAR)" for text in (own, tree.parent, tree.name, tree.sign))
    kind = table.columns[own].type
    is_part = cube.is_part
    members = VARCHAR if tree.name or kind.family == "text" else kind
    select = f"SELECT {values} FROM {quote(name)} WHERE {quote(own)} IS NOT NULL"
    return NaiveTree(place, (path, tree.key, tree.parent), select, kind.numeric, None if is_part else key, members)


def read_nodes(cube: Queryable, tree: NaiveTree, versions: Mapping[str, int] | None, branch: str) -> list[Node]:
    """Return the nodes of a tree in a version, by default the newest one."""
    if not isinstance(cube, Cube):
        query = CubeQuery(["-"], branch=branch, version=versions)
        found = cast("QueryCube", cube)._list_nodes_sync(tree.hierarchy, query)  # noqa: SLF001
        return [
            (str(member), None if up is None else str(up), None, str(sign))
            for member, (_, up, sign, _) in found.items()
        ]
    if cube.outside is not None:
        return cast("list[Node]", cube.database.submit_job(partial(_read_from_engine, cube, tree)).result())

    def run(cursor: Cursor, view: DataView) -> list[Row]:
        tables = write_tables(cube.database.tables.values(), view.sources)
        return cursor.rows(f"WITH {', '.join(tables)} {tree.select}" if tables else tree.select)

    if versions and cube.node not in versions:
        raise NotVerifiedError(f"its tree was read on node {min(versions)!r}. Send the request to that node")
    database = cube.database
    version = versions and versions[cube.node]
    job = database.submit_job(lambda cursor: database.read(cursor, partial(run, cursor), version or None, branch))
    return cast("list[Node]", job.result())


def _read_from_engine(cube: Cube, tree: NaiveTree, cursor: Cursor) -> list[Row]:
    assert cube.outside is not None
    (path,) = cube.model.find_hierarchies(tree.hierarchy)[0].levels[0].joins
    table = cube.model.joins.joins[path].table
    columns = [name for name in table.columns if quote(name) in tree.select]
    timeout_s = cube.database.limits.query_timeout_s
    with cube.outside.copying_tree(cursor, cube.model, table.name, columns, timeout_s) as nodes:
        return cursor.rows(f"WITH {quote(table.name)} AS ({nodes}) {tree.select}")
