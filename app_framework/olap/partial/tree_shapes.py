"""The shape of a tree as a data cube sends it, and the first difference between two shapes.

Each data cube flattens its own table. Merged cells are only right if all of them put a node in the same place.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from functools import cached_property
from typing import TYPE_CHECKING, NamedTuple, cast
from uuid import UUID

import pyarrow as pa

from app_framework._internal.arrow_values import list_values
from app_framework._internal.tabular.datatype import DataType
from app_framework.database.errors import NoSuchBranchError, VersionGoneError
from app_framework.database.versions.branches import MASTER
from app_framework.olap.errors import UNKNOWN_BRANCH, UNKNOWN_LEVEL, UNKNOWN_VERSION, QueryError, QueryProblem
from app_framework.olap.partial.query import (
    PartialAnswer,
    PartialAnswerError,
    PartialCuboid,
    PartialQuery,
    Restriction,
    read_node_names,
)
from app_framework.olap.query import In, member_text

if TYPE_CHECKING:
    from app_framework.database import Database
    from app_framework.database.engine.duckdb import Cursor
    from app_framework.database.versions.history import DataView
    from app_framework.olap.model.cube_model import CubeModel

SHAPE = "#tree"
"""The name of the restriction that asks for the shape of a tree instead of cells."""
UNCHANGED = "#unchanged"
"""The only column of the result if the tree is the same as in the version that the request names."""


def request_shape(hierarchy: str, known_version: int | None) -> PartialCuboid:
    """Return the request for the shape of a tree, given the version of master whose shape is known already."""
    return PartialCuboid(where=(Restriction(SHAPE, In((hierarchy, known_version))),))


def find_request(query: PartialQuery) -> In | None:
    """Return the tree and the known version if a query asks for a shape, else None."""
    found = (
        restriction.filter for cuboid in query.cuboids[:1] for restriction in cuboid.where if restriction.name == SHAPE
    )
    return next((filter_ for filter_ in found if isinstance(filter_, In) and len(filter_.members) == 2), None)


async def answer_shape(model: CubeModel, database: Database, query: PartialQuery, request: In) -> PartialAnswer:
    """Return the shape of a tree in the version of a query.

    Raises:
        QueryError: the cube has no such tree, branch or version.
    """
    name, since = request.members
    paths = [hierarchy.tree.path for hierarchy in model.find_hierarchies(str(name)) if hierarchy.tree]
    if not paths:
        raise QueryError.of([QueryProblem(UNKNOWN_LEVEL, "where", f"cube {model.name!r} has no tree {name!r}.")])
    join = model.joins.joins[paths[0]]
    flat = model.joins.with_node_names(read_node_names(query.cuboids[0].where)).flatten(join)

    def read(cursor: Cursor, view: DataView) -> PartialAnswer:
        changed = database.changes(join.table.name).last
        if query.branch == MASTER and isinstance(since, int) and changed <= min(since, view.version):
            return PartialAnswer(view.version, (pa.table({UNCHANGED: [True]}),))
        sql = flat.write_shape(model.joins.at(view.sources).source(join.table.name))
        return PartialAnswer(view.version, (cast("pa.Table", cursor.arrow(sql, (), query.rows_max)),))

    def job(cursor: Cursor) -> PartialAnswer:
        return database.read(cursor, lambda view: read(cursor, view), query.version, query.branch)

    try:
        return await database.submit_job(job, query.timeout_s).wait()
    except NoSuchBranchError as error:
        raise QueryError.of([QueryProblem(UNKNOWN_BRANCH, "branch", str(error))]) from error
    except VersionGoneError as error:
        raise QueryError.of([QueryProblem(UNKNOWN_VERSION, "version", str(error))]) from error


class TreeNode(NamedTuple):
    """A node of a tree."""

    key: str
    parent: object  # the member of its parent; None for a root
    sign: int | None  # None if the tree has no signs
    depth: int


@dataclass(frozen=True, eq=False)
class TreeShape:
    """The nodes of one data cube's tree by their members, those near the roots first."""

    nodes: Mapping[object, TreeNode]

    @staticmethod
    def read(table: pa.Table, kind: DataType) -> TreeShape:
        """Return the shape in a received table, whose members have a type.

        Raises:
            PartialAnswerError: the table is not a shape.
        """
        if table.column_names != ["member", *TreeNode._fields]:
            raise PartialAnswerError("it is not the shape of a tree")
        members, parents = (read_members(table.column(name), kind) for name in ("member", "parent"))
        keys, signs, depths = (table.column(name).to_pylist() for name in ("key", "sign", "depth"))
        return TreeShape(dict(zip(members, map(TreeNode, keys, parents, signs, depths), strict=True)))

    @cached_property
    def members(self) -> Mapping[str, object]:
        """The members by key."""
        return {node.key: member for member, node in self.nodes.items()}

    @cached_property
    def has_shared_names(self) -> bool:
        """Whether some member may have its key appended."""
        return any(str(member).endswith(f" ({node.key})") for member, node in self.nodes.items())

    def find_difference(self, own_id: str, other: TreeShape, other_id: str) -> str:
        """Return the first node that another data cube has in another way, as a clause; "" if there is none.

        A node that only one of them has is no difference, as when each company has some accounts of its own.
        """
        for member, node in self.nodes.items():
            name = _show(member)
            there = other.nodes.get(member)
            if there is None and (renamed := other.members.get(node.key)) is not None:
                return f"node {node.key} is called {name} on '{own_id}' and {_show(renamed)} on '{other_id}'"
            if there is not None and there.parent != node.parent:
                here, elsewhere = (
                    "a root" if version.parent is None else f"below {_show(version.parent)}"
                    for version in (node, there)
                )
                return f"node {name} is {here} on '{own_id}' and {elsewhere} on '{other_id}'"
            if there is not None and node.sign and there.sign and there.sign != node.sign:
                return f"node {name} has the sign {node.sign} on '{own_id}' and {there.sign} on '{other_id}'"
        return ""


def read_members(column: pa.Array | pa.ChunkedArray, kind: DataType) -> list[object]:
    """Return a received column as the members of a level."""
    members: list[object] = list_values(column)
    return [member and UUID(str(member)) for member in members] if kind.family == "uuid" else members


def _show(member: object) -> str:
    return repr(member) if isinstance(member, str) else member_text(member)
