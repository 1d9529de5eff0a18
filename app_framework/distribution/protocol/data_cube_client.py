"""Client of data cubes: sends them the requests of a query cube, and interprets their failures."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import aclosing, contextmanager
from dataclasses import dataclass, field, replace
from typing import TYPE_CHECKING

from app_framework.database.engine.result_size import check_size, find_transfer_limit
from app_framework.database.errors import QueryTimeoutError
from app_framework.distribution.discovery.liveness import ContributionVersion
from app_framework.distribution.errors import InvalidContributionError, PartTooLargeError
from app_framework.distribution.protocol.contribution import path_levels
from app_framework.distribution.protocol.data_cube_requests import (
    HAS_RULES,
    INCARNATION,
    REFRESH,
    REPLIES,
    ContributionRequest,
    write_tenant_header,
)
from app_framework.distribution.protocol.json_documents import read_json, write_json
from app_framework.distribution.protocol.query_spans import BYTES, ROWS, VERSION, answer_attributes, request_span
from app_framework.distribution.serving.contribution_publisher import Published, read_published
from app_framework.messaging.errors import (
    DeadlineExceededError,
    DisconnectedError,
    MessengerError,
    NoRespondersError,
    RemoteError,
)
from app_framework.olap.errors import (
    INVALID_QUERY,
    UNKNOWN_BRANCH,
    UNKNOWN_LEVEL,
    UNKNOWN_MEASURE,
    UNKNOWN_VERSION,
    QueryError,
    QueryProblem,
)
from app_framework.olap.execution.arrow import ArrowRows
from app_framework.olap.long_queries import run_off_loop
from app_framework.olap.partial.paths import Paths, WrongPathsError
from app_framework.olap.partial.query import (
    PartialAnswer,
    PartialAnswerError,
    PartialCuboid,
    PartialQuery,
    PartialQueryError,
    are_long,
)

if TYPE_CHECKING:
    from app_framework.cluster.store.interface import ConsensusStore
    from app_framework.distribution.limits import DistributionLimits
    from app_framework.distribution.protocol.contribution import Contribution, DataCubeId
    from app_framework.distribution.protocol.subjects import SubjectNames
    from app_framework.distribution.serving.row_reading import RowsQuery
    from app_framework.messaging import Messenger
    from app_framework.olap.model.aggregation import Aggregations

BUSY_CODES = ("OVERLOADED", "TIMEOUT")
"""Errors of a data cube that is reachable and cannot answer now. Another one may."""
REPORT_ATTEMPTS = 3
LARGE_BYTES = 1 << 20
"""Larger contributions are read in a thread, so that queries are served meanwhile."""
QUERY_ERRORS = (INVALID_QUERY, UNKNOWN_MEASURE, UNKNOWN_LEVEL)
UPGRADE_HINT = "Finish the upgrade of the cluster, or leave out what that release lacks."


@dataclass(eq=False)
class DataCubeFailedError(Exception):
    """Raised when a data cube did not respond."""

    node: str  # the node of the data cube
    reason: str  # the reason, as far as it is known
    # the error to raise if no other data cube can replace it. None if it sent no error of that kind
    refused: Exception | None = None

    def __str__(self) -> str:
        return f"Node {self.node!r} did not respond: {self.reason.removesuffix('.')}."


@dataclass(eq=False)
class VersionMovedError(Exception):
    """Raised when a data cube does not have the version, or the branch, that this query cube knows."""

    data_cube: str  # the id of the data cube
    error: RemoteError  # the error that it sent

    def __str__(self) -> str:
        return f"Data cube '{self.data_cube}' has another version: {self.error.detail}"


@dataclass(frozen=True, slots=True, eq=False)
class QueryCubeContext:
    """The identity of a query cube, and the connections and bounds that all of its parts use."""

    name: str
    node: str
    subjects: SubjectNames  # the subjects and keys of its cluster
    messenger: Messenger  # connects it with data cubes
    store: ConsensusStore  # lists the required data cubes
    limits: DistributionLimits
    aggregations: Aggregations  # the aggregations that measures of data cubes may use
    has_rules: bool = False  # whether cube rules decide what users may read
    is_restricted: bool = False  # whether some users may read only a part
    is_node_stopping: Callable[[], bool] = lambda: False  # whether its node has begun to stop
    find_other_release: Callable[[str], str | None] = lambda _: None  # that of a node, if it is known to differ

    def describe_node(self, node: str) -> str:
        """Return the name of a node for a message, with its release if that may be the cause of a refusal."""
        release = self.find_other_release(node)
        return f"node {node!r}" if release is None else f"node {node!r} (release {release})"


@dataclass(eq=False, repr=False)
class DataCubeClient:
    """Sends the requests of one query cube to data cubes."""

    context: QueryCubeContext  # the query cube
    unreachable: Callable[[str], None]  # called with the id of a data cube that receives no messages
    # the number of queries that each data cube is answering, by id
    loads: dict[str, int] = field(default_factory=dict, init=False)
    _lost: dict[str, list[asyncio.Future[None]]] = field(default_factory=dict, init=False)

    def __post_init__(self) -> None:
        self._limits = self.context.limits

    # -- queries -------------------------------------------------------------------------------------------------------

    async def query(self, contribution: Contribution, query: PartialQuery, deadline_s: float) -> PartialAnswer:
        """Return the partial result of a data cube.

        Raises:
            DataCubeFailedError: it did not respond.
            VersionMovedError: it has another version.
            QueryError, PartTooLargeError, QueryTimeoutError: it refused the query, the result is too large, or the time
                is over.
        """
        left_s = deadline_s - asyncio.get_running_loop().time()
        if left_s <= 0:
            raise QueryTimeoutError(query.timeout_s)
        bounded = replace(query, timeout_s=left_s, rows_max=self._limits.rows_max)
        with request_span(contribution, "query") as span:
            data = await run_off_loop(bounded.to_bytes, if_long=query.is_long)
            pieces = await self._fetch_answer(contribution, "partial", data, left_s)
            try:
                response = PartialAnswer.read(pieces)
            except PartialAnswerError as error:
                raise DataCubeFailedError(contribution.id.node, str(error)) from error
            if len(response.tables) != len(query.cuboids) or response.version != query.version:
                raise DataCubeFailedError(contribution.id.node, "it sent an invalid answer")
            span.note({**answer_attributes(response), BYTES: response.bytes})
        return response

    async def rows(self, contribution: Contribution, query: RowsQuery) -> ArrowRows:
        """Return rows of a data cube. Raises the same errors as `query`."""
        with request_span(contribution, "drillthrough") as span:
            data = await run_off_loop(query.to_bytes, if_long=are_long(query.where))
            pieces = await self._fetch_answer(contribution, "rows", data, query.timeout_s)
            try:
                rows = ArrowRows.read(b"".join(pieces))
            except ValueError as error:
                raise DataCubeFailedError(contribution.id.node, f"it did not send rows: {error}") from error
            size = sum(len(piece) for piece in pieces)
            span.note({ROWS: len(rows), VERSION: rows.versions.get("", 0), BYTES: size})
        return rows

    async def refresh(self, contribution: Contribution, timeout_s: float) -> int:
        """Let a data cube read its sources, and return a version with their changes.

        Raises:
            DataCubeFailedError: it has not read them.
        """
        try:
            return read_json(
                int, b"".join(await self._fetch_answer(contribution, REFRESH, b"", timeout_s)), "a version"
            )
        except QueryTimeoutError as error:
            raise DataCubeFailedError(contribution.id.node, "it has not read its sources in time") from error

    def fail_queries(self, data_cube: str) -> None:
        """Let the running queries to a data cube fail, because no response can be expected any more."""
        for lost in self._lost.get(data_cube, ()):
            if not lost.done():
                lost.set_result(None)

    # -- contributions -------------------------------------------------------------------------------------------------

    async def contribution(self, data_cube: DataCubeId, known: Contribution | None) -> Published:
        """Fetch the contribution of a data cube. If one is known, only the changes since then are sent.

        Raises:
            InvalidContributionError: the reply is not a contribution.
            StaleDeltaError: the changes belong to another version than the known one.
            TooManyMembersError, PartTooLargeError: the contribution is larger than the limits allow.
            MessengerError, RemoteError: the request failed.
        """
        since = None if known is None else ContributionVersion(known.incarnation, known.version)
        pieces = await self._discover(data_cube, "contribution", write_json(ContributionRequest(since)))
        if sum(map(len, pieces)) > LARGE_BYTES:
            return await asyncio.to_thread(
                read_published, pieces, known, self._limits.members_max, self.context.aggregations
            )
        return read_published(pieces, known, self._limits.members_max, self.context.aggregations)

    async def members(
        self, contribution: Contribution, levels: Sequence[str], branch: str, version: int
    ) -> dict[str, frozenset[object]]:
        """Fetch the members of levels that a data cube has in one version of a branch.

        Raises:
            InvalidContributionError: the reply does not contain these members.
            MessengerError, RemoteError: the request failed, or the version no longer exists.
        """
        cuboids = tuple(PartialCuboid((level,)) for level in levels)
        query = PartialQuery(
            cuboids, branch, version, self._limits.discovery_timeout_s, rows_max=self._limits.members_max
        )
        headers = {INCARNATION: contribution.incarnation}
        response = PartialAnswer.read(await self._discover(contribution.id, "partial", query.to_bytes(), headers))
        held = {}
        try:
            for level, table in zip(levels, response.tables, strict=True):
                known = path_levels(contribution.published_model.hierarchy_of(level))
                own = [path_level for path_level in known if path_level.name == level]
                held[level] = Paths.read(own, [table]).held(level)
        except (ValueError, WrongPathsError) as error:
            raise InvalidContributionError(str(error)) from error
        return held

    async def members_of_query(
        self, contribution: Contribution, levels: Sequence[str], branch: str, version: int
    ) -> dict[str, frozenset[object]]:
        """Fetch members as `members` does, for a query that requests this version.

        Raises:
            VersionMovedError: the version is no longer retained.
            DataCubeFailedError: the data cube did not respond.
        """
        try:
            return await self.members(contribution, levels, branch, version)
        except RemoteError as error:
            raise self._meaning(contribution, error, self._limits.discovery_timeout_s) from error
        except MessengerError as error:
            raise DataCubeFailedError(contribution.id.node, _explain_error(error)) from error

    async def report(self, data_cube: DataCubeId, **result: object) -> None:
        """Report to a data cube whether it was admitted. `result` has the fields of `AdmissionReport`.

        Raises:
            MessengerError: the data cube did not receive it.
        """
        body = write_json({"query_cube": f"{self.context.name}@{self.context.node}", **result})
        for attempt in range(1, REPORT_ATTEMPTS + 1):
            try:
                await self._request(data_cube, "told", body, self._limits.suspect_s)
                return
            except DeadlineExceededError:
                if attempt == REPORT_ATTEMPTS:
                    raise

    # -- requests ------------------------------------------------------------------------------------------------------

    async def _fetch_answer(
        self, contribution: Contribution, endpoint: str, data: bytes, timeout_s: float
    ) -> list[bytes]:
        """Return the response to a query, unless the data cube is lost before."""
        try:
            return await self.send(contribution.id, endpoint, data, timeout_s, {INCARNATION: contribution.incarnation})
        except RemoteError as error:
            raise self._meaning(contribution, error, timeout_s) from error
        except DeadlineExceededError as error:
            raise QueryTimeoutError(timeout_s) from error
        except MessengerError as error:
            if isinstance(error, NoRespondersError):
                self.unreachable(str(contribution.id))
            raise DataCubeFailedError(contribution.id.node, _explain_error(error)) from error

    async def send(
        self, cube: DataCubeId, endpoint: str, data: bytes, timeout_s: float, headers: Mapping[str, str] | None = None
    ) -> list[bytes]:
        """Return the response to any request.

        Raises:
            DataCubeFailedError: the data cube was lost before it responded.
            MessengerError, RemoteError: the request failed.
        """
        with self._counted(str(cube)) as lost:
            task = asyncio.get_running_loop().create_task(
                self._fetch(cube, endpoint, data, timeout_s, timeout_s, headers)
            )
            try:
                await asyncio.wait((task, lost), return_when=asyncio.FIRST_COMPLETED)
                if not task.done():
                    raise DataCubeFailedError(cube.node, "it has stopped sending heartbeats")
                return task.result()
            finally:
                if not task.done():
                    task.cancel()
                    await asyncio.gather(task, return_exceptions=True)
                elif not task.cancelled():
                    task.exception()  # it may have failed just as the caller was cancelled, which asyncio would log

    @contextmanager
    def _counted(self, id_: str) -> Iterator[asyncio.Future[None]]:
        """Count a query to a data cube. The future that this provides is done when `fail_queries` is called."""
        lost: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        self._lost.setdefault(id_, []).append(lost)
        self.loads[id_] = self.loads.get(id_, 0) + 1
        try:
            yield lost
        finally:
            self.loads[id_] -= 1
            self._lost[id_].remove(lost)
            lost.cancel()
            if not self._lost[id_]:
                del self._lost[id_], self.loads[id_]

    async def _discover(
        self, data_cube: DataCubeId, endpoint: str, data: bytes, headers: Mapping[str, str] | None = None
    ) -> list[bytes]:
        # A request without a quick reply was lost. The next announcement of the data cube causes another one.
        timeout_s = self._limits.discovery_timeout_s
        reply_s = min(timeout_s, self._limits.announcement_s)
        return await self._fetch(data_cube, endpoint, data, reply_s, timeout_s, headers)

    async def _fetch(
        self,
        data_cube: DataCubeId,
        endpoint: str,
        data: bytes,
        reply_s: float,
        timeout_s: float,
        headers: Mapping[str, str] | None,
    ) -> list[bytes]:
        """Return the response to a request, after `reply_s` at most for the reply and `timeout_s` for its download."""
        reply = await self._request(data_cube, endpoint, data, reply_s, headers)
        if reply[:1] not in (REPLIES.inline, REPLIES.ticket):
            raise InvalidContributionError("a reply begins with neither 0 nor 1")
        pieces = []
        size = 0
        async with aclosing(REPLIES.unpack(self.context.messenger, reply, timeout_s=timeout_s)) as coming:
            async for piece in coming:
                size += len(piece)
                if size > self._limits.bytes_max:
                    raise PartTooLargeError(self._limits.bytes_max, data_cube.node, "bytes")
                check_size(size, find_transfer_limit())  # the last release does not know the limit of viewers
                pieces.append(piece)
        return pieces

    async def _request(
        self,
        data_cube: DataCubeId,
        endpoint: str,
        data: bytes,
        timeout_s: float,
        headers: Mapping[str, str] | None = None,
    ) -> bytes:
        subject = self.context.subjects.of_data(data_cube.node, data_cube.cube, endpoint)
        sent = {**(headers or {}), **write_tenant_header(), **({HAS_RULES: "true"} if self.context.has_rules else {})}
        return (await self.context.messenger.request(subject, data, timeout_s=timeout_s, headers=sent)).data

    def _meaning(self, contribution: Contribution, error: RemoteError, timeout_s: float) -> Exception:
        """Return the exception for an error that a data cube sent."""
        if error.code in (UNKNOWN_VERSION, UNKNOWN_BRANCH):
            return VersionMovedError(str(contribution.id), error)
        if error.code == "TOO_LARGE":
            return PartTooLargeError(None, contribution.id.node, message=error.detail)
        if error.code in QUERY_ERRORS:
            text = f"{self.context.describe_node(contribution.id.node)}: {error.detail}"
            return QueryError.of([QueryProblem(error.code, "", text)])
        if error.code == PartialQueryError.code:
            return self._explain_unreadable(contribution.id.node, error.detail)
        if error.code == "TIMEOUT":
            return DataCubeFailedError(contribution.id.node, error.detail, QueryTimeoutError(timeout_s))
        return DataCubeFailedError(contribution.id.node, error.detail, error if error.code in BUSY_CODES else None)

    def _explain_unreadable(self, node: str, detail: str) -> DataCubeFailedError:
        """Return the error for a request that a node cannot read. A replica with another release may be able to."""
        text = f"{self.context.describe_node(node)} cannot read this request: {detail}"
        if self.context.find_other_release(node) is not None:
            text += f" {UPGRADE_HINT}"
        return DataCubeFailedError(node, text, QueryError.of([QueryProblem(INVALID_QUERY, "", text)]))

    def __repr__(self) -> str:
        return f"<DataCubeClient of {self.context.name!r}>"


def _explain_error(error: MessengerError) -> str:
    if isinstance(error, DisconnectedError):
        return "this node is not connected"
    return "it has stopped, or is not ready" if isinstance(error, NoRespondersError) else str(error)
