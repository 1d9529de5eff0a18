"""Rows of a data cube, which it reads for query cubes."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING

from app_framework.database.errors import NoSuchBranchError, VersionGoneError
from app_framework.database.versions.branches import MASTER
from app_framework.distribution.model.model_publisher import conceal_parts
from app_framework.distribution.protocol.json_documents import Text, Whole, read_json, write_json
from app_framework.olap.access.hidden_fields import Concealed, drillable
from app_framework.olap.access.restricted_model import drillable_part
from app_framework.olap.errors import UNKNOWN_BRANCH, UNKNOWN_VERSION, QueryError, QueryProblem
from app_framework.olap.execution.drillthrough import (
    Drillthrough,
    RowPlan,
    RowSet,
    RowSetColumn,
    SortKey,
    delivered,
    open_rows,
    plan_rows,
)
from app_framework.olap.long_queries import run_off_loop
from app_framework.olap.model.cube_model import CubeModel
from app_framework.olap.partial.executor import bind
from app_framework.olap.partial.query import PartialCuboid, Restriction, are_long
from app_framework.olap.query import Order
from app_framework.security.closed_tables import NO_TABLES, ClosedTables

if TYPE_CHECKING:
    from app_framework.database import Database

_SORT_KEY = {False: "#sort ascending ", True: "#sort descending "}
"""The beginnings of the columns that follow the requested ones, by which a query cube merges sorted rows."""
_TIE_BREAKER = " for pages"  # query cubes of 0.11 refuse `offset` unless a sort key ends with it


@dataclass(frozen=True, slots=True)
class RowsQuery:
    """Query for the rows behind a cell, sent to one data cube."""

    where: tuple[Restriction, ...]  # the conditions that every row matches
    columns: tuple[str, ...] = ()  # the requested columns; none for all columns of the base table
    limit: int | None = None  # the most rows to return; None for all
    branch: str = MASTER
    version: int | None = None
    timeout_s: float = 30.0
    hide: tuple[str, ...] = ()  # the levels, hierarchies and measures whose columns the user must not see
    closed: ClosedTables = NO_TABLES  # the tables whose unused columns the user must not see
    order: tuple[Order, ...] = ()  # with an order, the rows are sent with their sort keys
    viewer_columns: tuple[str, ...] = ()  # those that a viewer may see even if the model does not use them
    breaks_ties: bool = False  # whether all columns follow `order`.

    def to_bytes(self) -> bytes:
        """Return the query as it is sent."""
        return write_json(
            {
                "frame": PartialCuboid(where=self.where).to_json(),
                "columns": self.columns,
                "limit": self.limit,
                "branch": self.branch,
                "version": self.version,
                "timeout_ms": max(1, round(self.timeout_s * 1000)),
                **({"hide": self.hide} if self.hide else {}),
                **({"closed": self.closed} if self.closed else {}),
                **({"order": self.order} if self.order else {}),
                **({"viewer_columns": self.viewer_columns} if self.viewer_columns else {}),
                **({"breaks_ties": True} if self.breaks_ties else {}),
            }
        )

    @staticmethod
    def parse(data: bytes) -> RowsQuery:
        """Return the query in a message.

        Raises:
            InvalidContributionError, PartialQueryError: the message is not such a query.
        """
        found = read_json(_RowsDocument, data, "a query for rows")
        where = PartialCuboid.parse(found.frame).where
        timeout_s = found.timeout_ms / 1000
        return RowsQuery(
            where,
            found.columns,
            found.limit,
            found.branch,
            found.version,
            timeout_s,
            found.hide,
            found.closed,
            found.order,
            found.viewer_columns,
            found.breaks_ties,
        )


@dataclass(frozen=True, slots=True)
class _RowsDocument:
    """A query for rows as JSON."""

    frame: object
    columns: tuple[str, ...]
    limit: Whole | None
    branch: Text
    version: Whole | None
    timeout_ms: Whole
    hide: tuple[str, ...] = ()
    closed: ClosedTables = NO_TABLES
    order: tuple[Order, ...] = ()
    viewer_columns: tuple[str, ...] = ()
    breaks_ties: bool = False


class DataCubeRowReader:
    """Reads rows of one cube for query cubes.

    Args:
        model: the model of the cube.
        concealed: its concealed parts.
        database: the database with its rows.
        rows_max: the most rows that are sent at once.
    """

    def __init__(self, model: CubeModel, concealed: Concealed, database: Database, rows_max: int) -> None:
        self._whole = model
        self._concealed = concealed
        self._tree = model.joins  # references may use columns that query cubes do not see
        self._database = database
        self._rows_max = rows_max

    async def read(self, query: RowsQuery) -> RowSet:
        """Return the rows that a query selects. The caller closes them.

        Raises:
            QueryError: a level, column, branch or version is unknown.
            TooLargeError: there are more rows than may be sent, and no limit is given.
            QueryTimeoutError, OverloadedError: the time is over, or the database has too many queries.
        """
        plan = await run_off_loop(lambda: self._plan(query), if_long=are_long(query.where))
        try:
            return await delivered(
                self._database.submit_stream(
                    lambda stream, view: open_rows(plan, stream, view, "", self._rows_max),
                    query.timeout_s,
                    query.version,
                    query.branch,
                )
            )
        except NoSuchBranchError as error:
            raise QueryError.of([QueryProblem(UNKNOWN_BRANCH, "branch", str(error))]) from error
        except VersionGoneError as error:
            raise QueryError.of([QueryProblem(UNKNOWN_VERSION, "version", str(error))]) from error

    def _plan(self, query: RowsQuery) -> RowPlan:
        bound = bind(drillable(self._whole, self._concealed), PartialCuboid(where=query.where))
        shown = drillable_part(
            self._whole, conceal_parts(self._concealed), query.hide, query.closed, query.viewer_columns
        )
        offset = 0 if query.breaks_ties else None  # the query cube skips rows after it has merged them
        plan = plan_rows(
            shown, Drillthrough(columns=query.columns, limit=query.limit, order=query.order, offset=offset)
        )
        keys = (replace(key.column, name=_name_sort_key(key, position)) for position, key in enumerate(plan.order))
        plan = replace(plan, columns=(*plan.columns, *keys))
        # Only the conditions of the query apply. They already contain the defaults of slicing hierarchies.
        joins = self._tree.needed(bound.joins)
        tree = self._tree.with_node_names(bound.node_names)
        cell = replace(plan.cell, tree=tree, conditions=bound.where, joins=joins, time_zone=bound.time_zone)
        wanted = {join.path for join in cell.joins}.union(*(column.joins for column in plan.columns))
        return replace(plan, cell=cell, joins=self._tree.needed(wanted))

    def __repr__(self) -> str:
        return f"<DataCubeRowReader of cube {self._whole.name!r}>"


def _name_sort_key(key: SortKey, position: int) -> str:
    return f"{_SORT_KEY[key.descending]}{position}{_TIE_BREAKER if key.breaks_ties else ''}"


def read_directions(columns: Sequence[RowSetColumn]) -> list[bool]:
    """Return for each sort key in the rows of a data cube whether it is descending."""
    return [
        descending for column in columns for descending, start in _SORT_KEY.items() if column.name.startswith(start)
    ]
