"""Cubes for coroutines, with the same methods in a component and in a remote client."""

from __future__ import annotations

import json
from collections.abc import Awaitable, Callable, Mapping, Sequence
from functools import wraps
from inspect import Parameter, iscoroutinefunction, signature
from typing import TYPE_CHECKING, Any, Concatenate, Literal, Unpack, cast

from app_framework._internal.text.row_json import list_rows
from app_framework.client.access.cubes import ARROW, XLSX, CubeAccess
from app_framework.client.answer import Answer, CellRows
from app_framework.client.answer_source import AnswerSource
from app_framework.client.cube_writes import BranchChange, CubeCommit, CubeWrite
from app_framework.client.description import Document, LevelTypes, MeasureNames, levels_of
from app_framework.client.errors import ProblemError
from app_framework.client.following import AsyncFollowing
from app_framework.client.frames import read_arrow, warn, warn_of_hints
from app_framework.client.query_document import (
    CubeQueryOptions,
    Names,
    Order,
    ReadOptions,
    Totals,
    Where,
    json_value,
    names,
    query_document,
    read_order,
)
from app_framework.client.text import missing_text
from app_framework.errors import UserError

if TYPE_CHECKING:
    import pyarrow


class AsyncCubes:
    """The cubes by name, for coroutines: ``await cubes["sales"].query("revenue", "day")``.

    A component receives them as a parameter, and a client has ``client.cubes.asynchronous``. With
    ``Autowired[AsyncCubes]``, a route gets them under the cube rules for the sender of the request. So does
    every component that the route calls.
    """

    __iter__ = None  # Python would try the names 0, 1, 2 … for ever

    def __init__(self, access: CubeAccess) -> None:
        self._access = access

    def __getitem__(self, name: str) -> AsyncCube:
        """Return a cube. It stays valid when the model changes. If it does not exist, its first use fails."""
        return AsyncCube(self._access, name)

    def unrestricted(self) -> AsyncCubes:
        """Return the cubes with all rows, whoever the current user is. It works only inside a node."""
        return type(self)(self._access.lift_rules())

    async def discovery(self) -> dict[str, Any]:
        """Return every catalog with its cubes: dimensions, hierarchies, levels and measures."""
        return await self._access.describe(None)

    async def query_all(self, questions: Sequence[Mapping[str, Any]]) -> list[Answer | ProblemError]:
        """Run several queries at once. A failed query has an error in the place of its answer.

        Args:
            questions: the queries, each with its ``cube`` and the arguments of `Cube.query`.

        Raises:
            ProblemError: if there are too many queries.
            UnavailableProblemError: if the node is too busy to run any of them.
        """
        queries = [query_document(**query) for query in questions]
        return [
            _attach_source(self[query.pop("cube")], answer, query) if isinstance(answer, Answer) else answer
            for query, answer in zip(queries, await self._access.query_all(queries), strict=True)
        ]

    def __repr__(self) -> str:
        return f"<AsyncCubes of {self._access.place}>"


def with_parameters_of[**P, T](
    arguments: Callable[Concatenate[Any, P], Document],
) -> Callable[[Callable[[Any, Document], T]], Callable[Concatenate[Any, P], T]]:
    """Give a method that takes a document the parameters of the function that makes the document of them."""

    def decorate(method: Callable[[Any, Document], T]) -> Callable[Concatenate[Any, P], T]:
        def called(self: Any, /, *args: P.args, **kwargs: P.kwargs) -> T:
            return method(self, arguments(self, *args, **kwargs))

        async def awaited(self: Any, /, *args: P.args, **kwargs: P.kwargs) -> Any:
            return await cast("Awaitable[Any]", called(self, *args, **kwargs))

        made: Any = wraps(method)(awaited if iscoroutinefunction(method) else called)
        me, *others = signature(arguments).parameters.values()
        made.__signature__ = signature(method).replace(  # for `help`
            parameters=[me.replace(kind=Parameter.POSITIONAL_OR_KEYWORD), *others]
        )
        return cast("Callable[Concatenate[Any, P], T]", made)

    return decorate


def write_query(
    self: Any,
    /,
    measures: Names = (),
    levels: Names = (),
    *,
    where: Where | None = None,
    totals: Totals = "none",
    order: Order = (),
    limit: int | None = None,
    **more: Unpack[CubeQueryOptions],
) -> Document:
    """Return the document of a query. The methods for queries have these parameters."""
    return query_document(measures, levels, where, order, totals=totals, limit=limit, **more)


def _write_cell(
    self: Any,
    /,
    coordinates: Mapping[str, Any] | None = None,
    *,
    columns: Names = (),
    where: Where | None = None,
    limit: int | None = None,
    order: Order = (),
    offset: int | None = None,
    **more: Unpack[ReadOptions],
) -> Document:
    """Return the document of a drillthrough. The methods for it have these parameters."""
    return _write_fields(
        coordinates=dict(coordinates or {}),
        columns=names(columns),
        where=where,
        limit=limit,
        order=read_order(order or ()) or None,
        offset=offset,
        **more,
    )


def _write_fields(**fields: object) -> Document:
    return {name.replace("_", "-"): json_value(value) for name, value in fields.items() if value is not None}


class AsyncCube:
    """One cube for coroutines, whether its rows are on one node or on many."""

    def __init__(self, access: CubeAccess, name: str) -> None:
        self.access = access
        self.name = name

    async def discovery(self) -> dict[str, Any]:
        """Return the dimensions, hierarchies, levels and measures of the cube."""
        return await self.access.describe(self.name)

    async def measures(self) -> MeasureNames:
        """Return the names of the measures."""
        return MeasureNames(self.name, [str(measure["name"]) for measure in (await self.discovery())["measures"]])

    async def levels(self) -> LevelTypes:
        """Return the current types of the levels by full name."""
        return LevelTypes(self.name, levels_of(await self.discovery()))

    @with_parameters_of(write_query)
    async def query(self, query: Document) -> Answer:  # noqa: D417 (users see the parameters of the decorator)
        """Query measures by levels.

        Args:
            measures: the measure to compute, or several.
            levels: the level to group by, or several.
            where: a filter for each level or hierarchy. Members can also be columns of data frames.
            totals: ``none``, ``grand`` or ``all``.
            order: a measure or level to sort by, or several, the most important first. ``"-flights"`` is descending.
            limit: the most rows without totals.
            **more: further fields of a query: ``having``, ``any``, ``define``, ``all_members``, ``time_zone``, ``top``,
                ``offset``, ``branch``, ``version``, ``min_version``, ``fresh``, ``timeout``, ``unavailable``.

        Raises:
            ProblemError: if the query has errors. The attribute ``errors`` lists all of them.
            UnavailableProblemError: if a required node does not respond.
        """
        await check_measures(self, query)
        return _attach_source(self, await self.access.query(self.name, query), query)

    @with_parameters_of(write_query)
    def follow(self, query: Document) -> AsyncFollowing:
        """Run a continuous query: iterate over its answers, one at once and one after each commit that changes it."""
        return AsyncFollowing(self.access, self.name, query)

    @with_parameters_of(write_query)
    async def query_arrow(self, query: Document) -> pyarrow.Table:
        """Run a query and transfer its answer as Arrow, which is faster for many rows. The last column is ``grouping``.

        Raises:
            MissingLibraryError: if pyarrow is not installed.
        """
        await check_measures(self, query)
        return await self._ask_arrow("query", query)

    @with_parameters_of(write_query)
    async def query_xlsx(self, query: Document) -> bytes:
        """Run a query and return its answer as a workbook for Excel and LibreOffice.

        ``Path("flights.xlsx").write_bytes(cube.query_xlsx("flights", "origin"))``
        """
        await check_measures(self, query)
        return await self.ask("query", query, XLSX)

    @with_parameters_of(write_query)
    async def explain(self, query: Document) -> dict[str, Any]:
        """Return how a query is executed: ``plan``, ``sql``, ``parameters``, ``nodes``, ``elapsed_ms``."""
        await check_measures(self, query)
        found: dict[str, Any] = json.loads(await self.ask("explain", query))
        return found

    @with_parameters_of(_write_cell)
    async def drillthrough(self, cell: Document) -> CellRows:  # noqa: D417 (users see the parameters of the decorator)
        """Return the rows that a cell counts.

        Args:
            coordinates: the member of each level that is not rolled up in the cell, for example from
                `Answer.coordinates`.
            columns: columns of the base table, or of others by their path. By default all columns of the base table.
            where: the filters of the query that returned the cell.
            limit: the most rows.
            order: a column to sort by before `limit` applies, or several. ``"-day"`` is descending.
            offset: the number of rows to skip. With it, also with 0, the order is the same in each request.
            **more: ``branch``, ``version``, ``timeout``, ``unavailable``.
        """
        return await self.access.drillthrough(self.name, cell)

    @with_parameters_of(_write_cell)
    async def drillthrough_arrow(self, cell: Document) -> pyarrow.Table:
        """Return the rows that a cell counts, transferred as Arrow.

        Raises:
            MissingLibraryError: if pyarrow is not installed.
        """
        return await self._ask_arrow("drillthrough", cell)

    @with_parameters_of(_write_cell)
    async def drillthrough_xlsx(self, cell: Document) -> bytes:
        """Return the rows that a cell counts as a workbook for Excel and LibreOffice."""
        return await self.ask("drillthrough", cell, XLSX)

    async def members(
        self,
        level: str,
        *,
        prefix: str | None = None,
        limit: int = 100,
        branch: str = "master",
        version: int | None = None,
        min_version: Mapping[str, int] | None = None,
        unavailable: Literal["fail", "partial"] = "fail",
    ) -> list[Any]:
        """Return the members of a level in their order, with None at the end.

        Decimals are floats, or `Decimal` if a float would lose digits.

        Args:
            level: the level, named as in a query.
            prefix: returns only texts that begin with this prefix.
            limit: the most members to return.
            branch: the branch to read.
            version: the data version to read; by default the newest.
            min_version: the `versions` of a write that the members must include.
            unavailable: with "partial", a list that is known to be incomplete is returned with a warning.
        """
        wanted = {"level": level, "prefix": prefix, "limit": limit, "branch": branch, "version": version}
        if unavailable != "fail":
            wanted["unavailable"] = unavailable
        found = await self.access.list_members(self.name, _write_fields(**wanted, min_version=min_version or None))
        if found.get("partial"):
            warn(missing_text(found["missing"]))
        return list(found["members"])

    async def insert(
        self, table: str, rows: Any, *, node: str | None = None, branch: str = "master", idempotency_key: str = ""
    ) -> CubeCommit:
        """Insert rows into a table of the cube. A query cube sends them to their nodes. Your later queries see them.

        Args:
            table: the name of the table.
            rows: pydantic models, dataclasses or mappings; or a data frame or an Arrow table. A named index counts as
                columns. A row replaces the one with the same key.
            node: the node for facts whose member has no owner yet, and for rows of ``local-tables``.
            branch: the branch to change.
            idempotency_key: identifies the write, if you send it again yourself. It then counts once. A query cube
                takes it only for a table with ``copies: all`` and no source.

        Raises:
            ProblemError: if nothing was written, for example with the code ``NO_OWNER``.
            UnavailableProblemError: if a node is unreachable. With the code ``PARTLY_WRITTEN``, its ``facts`` list the
                ``written``, ``failed`` and ``unknown`` nodes. After ``MAYBE_WRITTEN``, all nodes have it or none.
        """
        if hasattr(rows, "__arrow_c_stream__"):
            return await self._write(CubeWrite(table, "arrow", rows, node, branch, idempotency_key))
        return await self._write(CubeWrite(table, "json", list_rows(rows), node, branch, idempotency_key))

    async def delete(
        self, table: str, where: Where, *, node: str | None = None, branch: str = "master", idempotency_key: str = ""
    ) -> CubeCommit:
        """Delete the rows that match all filters on every node with the table, or only on `node`. See `insert`."""
        if not isinstance(where, Mapping):
            raise TypeError(f"`where` maps columns to values, such as {{'id': 3}}, and is not {where!r}")
        return await self._write(CubeWrite(table, None, json_value(where), node, branch, idempotency_key))

    async def _write(self, write: CubeWrite) -> CubeCommit:
        if write.key and not (
            (cube := await self.access.describe(self.name)).get("idempotent") or write.counts_once(cube)
        ):
            raise UserError(
                f"Cube {self.name!r} takes no `idempotency_key` for {write.table!r}, because it is a query cube."
                " The write would count each time."
            )
        return await self.access.write(self.name, write)

    async def create_branch(self, name: str, *, follow: bool = False) -> None:
        """Create a branch for a what-if scenario, on all nodes of the cube. The level ``@branch`` compares branches.

        Args:
            name: up to 64 letters, digits and characters from ``_.-``.
            follow: whether the branch gets later commits of master, except for keys that it has written or deleted.

        Raises:
            ProblemError: with the code ``ALREADY_EXISTS`` if a node has the branch.
            UnavailableProblemError: if a node does not respond. After ``PARTLY_WRITTEN``, delete the branch.
        """
        await self.access.change_branch(self.name, BranchChange("create", name, follow))

    async def delete_branch(self, name: str) -> None:
        """Delete a branch with its changes, on all nodes of the cube."""
        await self.access.change_branch(self.name, BranchChange("delete", name))

    async def ask(self, door: str, question: Mapping[str, Any], accept: str | None = None) -> bytes:
        """Return the undecoded response of one of the cube's endpoints to a query.

        Args:
            door: the endpoint: ``query``, ``explain`` or ``drillthrough``.
            question: the query as a JSON document.
            accept: the wanted media type.
        """
        return (await self.export(door, question, accept))[0]

    async def export(self, endpoint: str, query: Mapping[str, Any], accept: str | None) -> tuple[bytes, str]:
        """Return an undecoded result, and why it is partial if its format cannot say so."""
        return await self.access.export(self.name, endpoint, query, accept)

    async def _ask_arrow(self, endpoint: str, query: Document) -> pyarrow.Table:
        """Return a result as Arrow. Few people read its metadata, so hints and unrequested gaps cause warnings."""
        body, note = await self.export(endpoint, query, ARROW)
        if note and query.get("unavailable") != "partial":
            warn(note)
        table = read_arrow(body)
        warn_of_hints(json.loads((table.schema.metadata or {}).get(b"hints", "[]")))
        return table

    def __repr__(self) -> str:
        return f"<AsyncCube {self.name!r} of {self.access.place}>"


def _attach_source(cube: AsyncCube, answer: Answer, query: Document) -> Answer:
    """Let an answer know its cube and its query."""
    answer.source = AnswerSource(cube, query)
    answer.accepts_marks = query.get("unavailable") == "partial"
    return answer


async def check_measures(cube: AsyncCube, query: Document) -> None:
    """Refuse a query without measures, and name those of the cube."""
    if not query["measures"]:
        raise ValueError(f"name at least one measure of cube {cube.name!r}: {', '.join(await cube.measures())}")
