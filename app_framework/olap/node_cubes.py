"""The cubes that components receive as `AsyncCubes` and `Cubes`. They call the manager, without HTTP.

As in the manager, modules that only queries need are imported with the first query.
"""

from __future__ import annotations

import asyncio
import json
import logging
import math
from collections.abc import AsyncGenerator, Callable, Iterable, Sequence
from contextlib import AbstractContextManager, closing
from copy import copy
from datetime import UTC
from decimal import Decimal
from functools import cached_property, partial
from importlib.util import find_spec
from io import BytesIO
from operator import itemgetter
from typing import TYPE_CHECKING, Any, NoReturn, Self

from app_framework._internal.concurrency.deadline import refuse_after_deadline, share_timeout
from app_framework._internal.current_user import CURRENT_USER, NoUser, acting_as, find_user, identify_user
from app_framework._internal.result_warnings import write_warnings
from app_framework._internal.text import json_text
from app_framework._internal.text.json_values import to_json_value
from app_framework.client.access.cubes import ARROW, XLSX, CubeAccess, FollowEvent, TemporaryFailure
from app_framework.client.access.modes import Work, in_node
from app_framework.client.answer import Answer, CellRows
from app_framework.client.async_cubes import AsyncCubes
from app_framework.client.cube_writes import BranchChange, CubeCommit, CubeWrite
from app_framework.client.cubes import Cubes
from app_framework.client.description import Document
from app_framework.client.errors import MissingLibraryError, ProblemError
from app_framework.client.text import missing_text
from app_framework.database.engine.result_size import PYTHON_ROWS_MAX
from app_framework.errors import FrameworkError, UserError
from app_framework.olap.access.local_writes import check_local_write
from app_framework.olap.completeness import list_result_warnings
from app_framework.olap.errors import INVALID_REQUEST, QueryError, QueryProblem
from app_framework.olap.scenarios.local_branches import change_local_branch, describe_change
from app_framework.security.changes import Author, DataChange

if TYPE_CHECKING:
    from app_framework.database.model.changes import Change
    from app_framework.olap.cellset import CellSet
    from app_framework.olap.continuous.service import AnswerMessage, ContinuousQueries, FailureMessage
    from app_framework.olap.execution.arrow import ArrowCellSet
    from app_framework.olap.execution.drillthrough import Drillthrough, RowSet
    from app_framework.olap.interfaces import CubeRequest
    from app_framework.olap.manager import Manager
    from app_framework.olap.query import CubeQuery
    from app_framework.security.principal import Principal

_logger = logging.getLogger("app_framework.olap.following")
ROWS_IN_LOOP_MAX = 20_000
"""Longer results are converted in a thread, so that the node serves other requests meanwhile."""

JSON = "application/json"
CSV = "text/csv"
_UNCHANGED = ("string", "int8", "int16", "int32", "int64", "uint", "decimal", "boolean")
"""The types of columns whose values a client reads from JSON as the engine returns them."""


class NodeAsyncCubes(AsyncCubes):
    """The cubes of this node for coroutines."""

    _access: NodeCubeAccess

    def seen_by(self, principal: Principal | None) -> Self:
        """Return the cubes under the rules for a user. Handlers of requests receive these."""
        return type(self)(self._access.restrict(principal))


class NodeCubes(Cubes):
    """The cubes of this node for ordinary functions."""

    _access: NodeCubeAccess

    def seen_by(self, principal: Principal | None) -> Self:
        """Return the cubes under the rules for a user. Handlers of requests receive these."""
        return type(self)(self._access.restrict(principal))


class NodeCubeAccess(CubeAccess):
    """Reads and writes the cubes of a manager. Create it in the event loop of the node."""

    def __init__(self, manager: Manager, node: str, followers: Followers, *, as_user: bool = False) -> None:
        self._root = self._given = manager
        self._find_user: Callable[[], Principal | NoUser | None] = manager.find_caller
        if as_user and not manager.follows_caller:  # this node has no rules, but those with the rows may have
            self._find_user = CURRENT_USER.get
        # A component that reads all rows still passes on the keys of the user whom it serves.
        self._find_key_owner: Callable[[], Principal | NoUser | None] = CURRENT_USER.get
        self._node = node
        self._followers = followers
        self._loop = asyncio.get_running_loop()

    @property
    def place(self) -> str:
        """This node."""
        return f"node {self._node!r}"

    @property
    def loop(self) -> asyncio.AbstractEventLoop:
        """The event loop of the node."""
        return self._loop

    @property
    def _manager(self) -> Manager:
        return self._given.for_caller()

    @property
    def _whole(self) -> Manager:
        return self._root.unrestricted()

    def restrict(self, principal: Principal | None) -> Self:
        """Return the access to the parts of the cubes that a user may read."""
        seen = copy(self)
        seen._given = self._given.seen_by(principal)  # noqa: SLF001
        if seen._given is not self._given or self._given is self._given.unrestricted():  # rights never grow  # noqa: SLF001
            seen._find_user = seen._find_key_owner = lambda: principal  # noqa: SLF001
        return seen

    def lift_rules(self) -> Self:
        """Return the access to the whole cubes."""
        whole = copy(self)
        whole._given = self._whole  # noqa: SLF001
        whole._find_user = whole._find_key_owner = lambda: NoUser.APPLICATION  # noqa: SLF001
        return whole

    async def run_in_loop[T](self, work: Work[T]) -> T:
        """Run a coroutine in the event loop, for the user of the caller."""
        with acting_as(find_user(self._loop)), share_timeout():
            return await super().run_in_loop(work)

    async def describe(self, cube: str | None, /, *, for_display: bool = False) -> dict[str, Any]:
        """Return a description. It waits for nothing, so blocking callers can have it in the event loop, too."""
        access = self.with_mode(is_blocking=False) if asyncio._get_running_loop() is self._loop else self
        return await access._describe(cube)  # noqa: SLF001

    @in_node
    async def _describe(self, cube: str | None) -> dict[str, Any]:
        return dict(to_json_value(self._manager.discovery() if cube is None else self._manager.describe(cube)))

    @in_node
    async def query(self, cube: str, query: Document, /) -> Answer:
        """Run a query."""
        from app_framework.olap.execution.arrow import is_bulk

        cells = await self._query_in_bulk(cube, query)
        if is_bulk(cells):
            return await asyncio.to_thread(_convert_in_bulk, Answer, _describe_cells(cells), cells)
        return await _convert_cells(cells)

    async def _query_in_bulk(self, cube: str, query: object) -> CellSet:

        manager = self._manager
        parsed = manager.read(cube, query)
        return await manager.route_query(cube, parsed).query_in_bulk(parsed)

    @in_node
    async def query_all(self, queries: Sequence[Document], /) -> list[Answer | ProblemError]:
        """Run several queries as one batch."""
        results: list[Answer | ProblemError] = []
        for outcome in await self._manager.query_all([self._read_request(query) for query in queries]):
            converted = self.convert_error(outcome) if isinstance(outcome, Exception) else await _convert_cells(outcome)
            if not isinstance(converted, Answer | ProblemError):
                raise converted
            results.append(converted)
        refused = [result for result in results if isinstance(result, ProblemError) and result.code == "OVERLOADED"]
        if refused and len(refused) == len(results):
            raise refused[0]
        return results

    def _read_request(self, query: Document) -> CubeRequest:
        if not isinstance(cube := query.get("cube"), str):
            return QueryError.of([QueryProblem(INVALID_REQUEST, "cube", "`cube` is required: the name of a cube.")])
        try:
            return cube, self._manager.read(cube, {name: value for name, value in query.items() if name != "cube"})
        except (UserError, FrameworkError) as error:
            return error

    @in_node
    async def drillthrough(self, cube: str, cell: Document, /) -> CellRows:
        """Read the rows that a cell counts."""
        wanted = self._manager.read_drillthrough(cube, cell)
        with await self._manager.drillthrough(cube, wanted) as rows:
            if _has_many_rows(rows, wanted):
                return await asyncio.to_thread(_convert_in_bulk, CellRows, to_json_value(rows.head(), Decimal), rows)
            return await asyncio.to_thread(_convert_row_set, rows)

    async def export(self, cube: str, endpoint: str, query: Document, accept: str | None, /) -> tuple[bytes, str]:
        """Encode a response as the endpoint does."""
        if accept == XLSX and find_spec("xlsxwriter") is None:
            raise MissingLibraryError("xlsxwriter", "workbooks")
        return await self._export(cube, endpoint, query, accept or JSON)

    @in_node
    async def _export(self, cube: str, endpoint: str, query: Document, accept: str) -> tuple[bytes, str]:
        from app_framework.olap.execution import arrow
        from app_framework.olap.execution.captions import caption_cells, caption_rows, split_captions

        manager = self._manager
        if endpoint not in ("query", "explain", "drillthrough") or accept not in (JSON, CSV, ARROW, XLSX):
            raise UserError(f"Only a remote client can ask {endpoint!r} for {accept}.")
        if endpoint == "explain":
            return _write_json(await manager.explain(cube, manager.read(cube, query))), ""
        plain, captions = split_captions(query, accept)
        if endpoint == "drillthrough":
            wanted = manager.read_drillthrough(cube, plain)
            with caption_rows(await manager.drillthrough(cube, wanted), captions) as rows:
                body = await asyncio.to_thread(_encode_rows, rows, wanted, accept, is_bulk=_has_many_rows(rows, wanted))
                missing = rows.missing
        elif accept == ARROW:
            with closing(await manager.query_stream(cube, manager.read(cube, plain))) as stream:
                body = await asyncio.to_thread(b"".join, arrow.cell_pieces(stream))
                missing = stream.missing
        else:
            parsed = manager.read(cube, plain)
            if accept == CSV:
                cells = caption_cells(await self._query_in_bulk(cube, plain), captions)
            else:
                cells = caption_cells(await manager.query(cube, parsed), captions)
            body = await asyncio.to_thread(_encode_cells, cells, parsed, accept)
            missing = cells.missing
        return body, missing_text(to_json_value(missing)) if missing and accept != JSON else ""

    @in_node
    async def list_members(self, cube: str, wanted: Document, /) -> Document:
        """Read the members of a level."""
        from app_framework.olap.cellset import shown_in
        from app_framework.olap.query import CubeQuery

        found = self._manager.route_members(cube, wanted["level"])
        options = dict(wanted)
        least = options.pop("min-version", {})
        await found.catch_up(CubeQuery(["-"], branch=options["branch"], min_version=least))
        members = await found.members(**options)
        in_utc = [shown_in(UTC, member) if getattr(member, "tzinfo", None) else member for member in members]
        return dict(to_json_value({"members": in_utc, **write_warnings(list_result_warnings(members))}))

    @in_node
    async def write(self, cube: str, write: CubeWrite, /) -> CubeCommit:
        """Commit a write here, or let a query cube forward it. Both read the same bytes as their routes do."""
        from app_framework.olap.access.deletion_rights import check_deletion

        self._manager.cube(cube)
        author = self._check_change(
            DataChange("insert" if write.format else "delete", write.branch, [write.table], cube)
        )
        if author is not None and not write.format:
            user = author.principal
            check_deletion([self._root], user, partial(self._root.may, user), write.table, write.content)
        with self._hiding_branches():
            return await self._write(cube, write, author)

    async def _write(self, cube: str, write: CubeWrite, author: Author | None) -> CubeCommit:
        from app_framework.database.commits.request_keys import RequestKey, digest_write
        from app_framework.database.incoming.row_formats import RowFormatError, UnreadableBodyError, read_rows
        from app_framework.olap.execution.deletion import delete_where

        forwarder = self._manager.find_forwarder(cube)
        key_owner = identify_user(self._find_key_owner())
        body = await asyncio.to_thread(write.encode) if write.is_long else write.encode()
        refuse_after_deadline()
        if forwarder is not None:
            return await forwarder.forward_write(write, body, author, key_owner)
        local = check_local_write(self._whole, cube, write.table, write.node)
        table = local.database.tables[write.table]
        try:
            change: Change = (
                read_rows(BytesIO(body), write.format, table)
                if write.format
                else delete_where(table, json.loads(body, parse_float=Decimal))
            )
            key = None
            if write.key:
                digest = digest_write(write.format, "", write.branch, body)
                key = RequestKey.of(key_owner, write.key, write.table, digest)
            commit = await local.database.submit_write([change], branch=write.branch, key=key).wait()
        except RowFormatError as error:
            raise UnreadableBodyError.of(error) from error
        local.database.note_cube_write(write.table, write.branch)
        return CubeCommit(write.table, commit.rows[0], {local.node: commit.version})

    @in_node
    async def change_branch(self, cube: str, change: BranchChange, /) -> None:
        """Create or delete a branch here, or let a query cube do so on its nodes."""
        forwarder = self._manager.find_forwarder(cube)
        refuse_after_deadline()
        author = self._check_change(describe_change(change, cube))
        with self._hiding_branches():
            if forwarder is not None:
                await forwarder.forward_branch_change(change, author)
            else:
                await change_local_branch(self._whole, cube, change, author)

    def _check_change(self, change: DataChange) -> Author | None:
        """Refuse a change that the user may not make. Return its author; None for the application's own work."""
        from app_framework.olap.access.user_changes import check_user_change

        if isinstance(user := self._find_user(), NoUser):
            return None
        check_user_change(self._root, user, change)
        return Author(user, is_direct=False)

    def _hiding_branches(self) -> AbstractContextManager[None]:
        """Keep the branches that the user may not read out of suggestions."""
        from app_framework.olap.access.cube_proxies import hiding_branches

        return hiding_branches(self._manager.closed_branches)

    async def follow(self, cube: str, query: Document, /) -> AsyncGenerator[FollowEvent]:
        """Follow a query until the node stops. A slow reader skips outdated results."""
        from app_framework.olap.continuous.service import AnswerMessage

        inbox = asyncio.Queue["AnswerMessage | FailureMessage | None"]()
        try:
            self._manager.cube(cube)
            yield None
            if self._followers.is_closed:
                return
            read = self._manager.read(cube, query)
            follow = self._followers.queries.follow(cube, read, inbox.put_nowait, self._manager)
        except Exception as error:
            raise self.convert_error(error)  # noqa: B904 - it has its cause
        self._followers.inboxes.add(inbox)
        is_failing = False
        try:
            while (message := await inbox.get()) is not None:
                if isinstance(message, AnswerMessage):
                    if is_failing:
                        _logger.info("a continuous query of cube %r has results again", cube)
                        is_failing = False
                    result = await _convert_cells(message.cells)
                    result.versions = message.versions
                    yield result
                elif message.passing:
                    if not is_failing:
                        _logger.warning("a continuous query of cube %r fails, and is retried: %s", cube, message.error)
                        is_failing = True
                    yield TemporaryFailure(self.convert_error(message.error))
                else:
                    yield self.convert_error(message.error)
                follow.delivered()
        finally:
            self._followers.inboxes.discard(inbox)
            follow.stop()

    def open_distribution(self, cube: str, /) -> NoReturn:
        """Refuse: the administration of a node has its own component."""
        raise UserError(f"Inside a node, take `app_framework.distribution.Distribution` and use its cube({cube!r}).")


class Followers:
    """The continuous queries of a node's components, with the limits of `olap.follow`."""

    def __init__(self, manager: Manager, rows_max: int, pace_s: float) -> None:
        self._manager = manager
        self._limits = rows_max, pace_s
        self.inboxes: set[asyncio.Queue[AnswerMessage | FailureMessage | None]] = set()
        self.is_closed = False

    @cached_property
    def queries(self) -> ContinuousQueries:
        """The service, which the first follower creates."""
        from app_framework.olap.continuous.service import ContinuousQueries, FollowLimits

        return ContinuousQueries(self._manager.unrestricted(), FollowLimits(*self._limits))

    async def close(self) -> None:
        """End the loops of all followers."""
        self.is_closed = True
        for inbox in self.inboxes:
            inbox.put_nowait(None)
        if "queries" in vars(self):
            await self.queries.close()


def to_answer(cells: CellSet) -> Answer:
    """Return cells as the result that a client reads from their JSON."""
    document = {**_describe_cells(cells), "grouping": cells.grouping}
    return Answer.of_values(document, _convert_rows(cells.rows, [column.type for column in cells.columns]))


def _describe_cells(cells: CellSet) -> dict[str, object]:
    """Return the document of a result without its rows."""
    document = cells.build_document()
    if cells.partial:
        document["missing"] = to_json_value(cells.missing, Decimal)
    return document


def _has_many_rows(rows: RowSet, wanted: Drillthrough) -> bool:
    from app_framework.olap.execution.drillthrough import count_page

    return count_page(rows.count, wanted.offset, wanted.limit) > PYTHON_ROWS_MAX


def _convert_in_bulk[R: (Answer, CellRows)](kind: type[R], document: Document, result: ArrowCellSet | RowSet) -> R:
    """Return a large result whose cells stay in Arrow."""
    from app_framework.client.arrow_cells import ArrowCells
    from app_framework.olap.execution import arrow

    table = arrow.copy_table(result)
    return kind.of_arrow_cells(document, ArrowCells(table, arrow.list_zones(table.schema)))


async def _convert_cells(cells: CellSet) -> Answer:
    return to_answer(cells) if len(cells) <= ROWS_IN_LOOP_MAX else await asyncio.to_thread(to_answer, cells)


def _convert_row_set(rows: RowSet) -> CellRows:
    types = [column.type for column in rows.columns]
    converted = (row for piece in rows.pieces() for row in _convert_rows(piece, types))
    return CellRows.of_values(to_json_value(rows.head(), Decimal), converted)


def _convert_rows(rows: Sequence[Sequence[Any]], types: Sequence[str]) -> Iterable[Sequence[Any]]:
    """Return rows with the values that a client has: dates are texts, and NaN is None. Most columns need no work."""
    changed = [
        at
        for at, kind in enumerate(types)
        if not kind.startswith(_UNCHANGED)
        and not (kind == "double" and math.isfinite(sum(filter(None, map(itemgetter(at), rows)))))
    ]
    if not changed or not rows:
        return rows
    columns: list[Iterable[Any]] = [*zip(*rows, strict=True)]
    for at in changed:
        if types[at] == "date":
            texts = {day: day and day.isoformat() for day in set(columns[at])}
            columns[at] = map(texts.__getitem__, columns[at])
        else:
            columns[at] = map(to_json_value, columns[at])
    return zip(*columns, strict=True)


def _encode_cells(cells: CellSet, query: CubeQuery, media_type: str) -> bytes:
    from app_framework.olap.execution import arrow

    if media_type == XLSX:
        from app_framework.olap.http.workbook import workbook_of
        from app_framework.olap.http.workbook_scope import describe_scope

        return workbook_of(cells, describe_scope(query))
    if media_type == JSON:
        return _write_json(cells.to_dict())
    return "".join(arrow.bulk_csv_pieces(cells) if arrow.is_bulk(cells) else cells.csv_pieces()).encode()


def _encode_rows(rows: RowSet, cell: Drillthrough, media_type: str, *, is_bulk: bool) -> bytes:
    from app_framework.olap.execution import arrow

    if media_type == XLSX:
        from app_framework.olap.http.workbook import workbook_of_rows
        from app_framework.olap.http.workbook_scope import describe_cell

        return workbook_of_rows(rows, describe_cell(cell))
    if media_type == JSON:
        return _write_json({**rows.head(), "rows": [*rows]})
    if media_type == ARROW:
        return b"".join(arrow.row_pieces(rows))
    return "".join(arrow.bulk_csv_pieces(rows) if is_bulk else rows.csv_pieces()).encode()


def _write_json(document: object) -> bytes:
    return json_text.write(to_json_value(document, Decimal)).encode()
