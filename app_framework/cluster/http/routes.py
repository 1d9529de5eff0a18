"""Routes of `/api/cluster` to read and change the members of a cluster. `_system._clusternodes` lists them, too.

    curl -X POST http://localhost:8080/api/cluster/register -d '{"url": "http://localhost:8081"}'

Bodies are read as JSON with every content type, because curl sends a different one by default.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping
from dataclasses import replace
from datetime import datetime
from typing import Annotated, Any, ClassVar, Literal, NotRequired, TypedDict
from urllib.parse import urlsplit

from fastapi import APIRouter, Path
from pydantic import ConfigDict, Field, model_validator
from starlette.requests import Request
from starlette.responses import Response

from app_framework._internal.loopback import is_loopback
from app_framework.cluster.errors import UnknownNodeError
from app_framework.cluster.http.forwarder import may_forward
from app_framework.cluster.http.verdict import describe_cluster
from app_framework.cluster.service import ClusterService
from app_framework.cluster.state.view import COLLECTION, ClusterView, NodeDocument
from app_framework.errors import FrameworkError, ServiceUnavailableError, near_matches
from app_framework.web.api_docs.openapi import about, answers, header
from app_framework.web.content.encoding import dumps, loads, read_body, read_json
from app_framework.web.content.request_body import JsonBody, RequestBody
from app_framework.web.errors import InvalidBodyError
from app_framework.web.problems import ErrorEntry, Problem, problem_of
from app_framework.web.scope_keys import REQUEST_CONTEXT
from app_framework.web.serving.request_log import reason_of

CHANGE_BYTES_MAX = 16 * 1024
"""The largest body of a change, which names only one node."""

PEER_BYTES_MAX = 256 * 1024
"""The largest body of a call between nodes."""

EPOCH_HEADER = "X-Cluster-Epoch"
"""The header with the cluster's epoch, from which a client sees that its list of members is old."""

_ENTRIES = f"/tables/{COLLECTION}/entries"
_REFUSALS = ("INVALID_REQUEST", "CONFLICT", "NOT_LEADER", "NO_QUORUM", "UNSTABLE", "UNAVAILABLE", "TIMEOUT")
_VERBS = ["GET", "POST", "PUT", "PATCH", "DELETE"]

Change = Callable[..., Awaitable[NodeDocument]]
Find = Callable[[], ClusterService]


NO_FORWARD = [header("X-No-Forward", "`1`: answer 503 NOT_LEADER with the leader's URL, instead of forwarding.", "1")]


class NodeUrl(RequestBody):
    """A node, by its URL."""

    model_config = ConfigDict(extra="ignore")
    bytes_max = CHANGE_BYTES_MAX
    names: ClassVar[tuple[str, ...]] = ("url",)

    url: str = Field("", description="The URL of its HTTP server.", examples=["http://localhost:8081"])

    @model_validator(mode="before")
    @classmethod
    def _check_name(cls, document: Mapping[str, Any]) -> Mapping[str, Any]:
        """Refuse a body that names no node. The error has a fixed text."""
        if any(str(document.get(name) or "").strip() for name in cls.names):
            return document
        wanted, *_ = cls.names
        near = near_matches(cls.names[0], document, limit=1)
        missing = f"Missing {'URL' if wanted == 'url' else wanted}"
        raise InvalidBodyError(missing, field=near[0] if near else wanted, near=(wanted,) if near else ())

    def place(self, scheme: str) -> str:
        """Return the URL, or the id."""
        text = next(text for name in self.names if (text := getattr(self, name).strip()))
        return node_or_url(text, scheme) if len(self.names) > 1 else node_url(text, scheme)


class MemberUrl(NodeUrl):
    """A member of the cluster, by its URL or its id."""

    names = ("url", "node")

    node: str = Field("", description="The id of the member.", examples=["node2"])


class MemberId(MemberUrl):
    """A member of the cluster, by its id or its URL."""

    names = ("node", "url")


State = Literal["LEADER", "FOLLOWER", "CANDIDATE", "PASSIVE"]


class MemberDocument(TypedDict):
    """A member of the cluster."""

    _id: Annotated[str, about("Name of the node, which never changes.", examples=["node2"])]
    url: Annotated[str, about("URL of its HTTP server.", examples=["http://localhost:8081"])]
    role: Literal["LEADER", "FOLLOWER", "CANDIDATE"]
    status: Literal["ACTIVE", "INACTIVE"]
    tag: Annotated[str, about("A, B, C …; `?` before the first operation of the cluster.")]
    type: Annotated[Literal["voter", "watcher", "witness"], about("Whether it votes now.")]
    epoch: Annotated[int, about("The epoch in which the document last changed.")]
    version: NotRequired[
        Annotated[
            str | None,
            about("Version of app-framework; missing if nothing has been heard of the node.", examples=["0.3.0"]),
        ]
    ]


class ClusterState(TypedDict):
    """The cluster as one node sees it."""

    enabled: Annotated[bool, about("False on a node without a cluster.")]
    clusterId: str
    nodeId: Annotated[str, about("The node that answers.")]
    state: Annotated[State, about("PASSIVE if the node is not a member.")]
    leaderId: str | None
    leaderUrl: str | None
    term: Annotated[int, about("Grows with every leader.")]
    epoch: Annotated[int, about("Grows with every change of the members.")]
    tolerates: Annotated[int, about("Number of voting nodes that may still fail.")]
    place: Annotated[str, about("Where decisions are stored: `sqlite` or `jetstream`.")]
    nodes: list[MemberDocument]
    brokenLinks: NotRequired[
        Annotated[list[dict[str, str]], about("Running nodes between which messages are lost, as `from` and `to`.")]
    ]
    clockOffsets: NotRequired[
        Annotated[dict[str, int], about("Nodes whose clock differs from the others, with its lead in seconds.")]
    ]
    warnings: NotRequired[
        Annotated[list[str], about("Reasons why nodes may give different answers. They do not change the health.")]
    ]


class Decision(TypedDict):
    """A decision of the leader."""

    time: datetime
    term: int
    node: Annotated[str, about("The leader.")]
    command: Annotated[str, about("`cluster_register`, `promote`, `move_store`, …")]
    subject: Annotated[str, about("The node or server that it concerns.")]
    reason: str


ENTRY = {"key": str, "value": MemberDocument, "version": int, "sourcenode": str}
CHANGE = {"status": Literal["registered", "deregistered", "stop_sent"], "node": MemberDocument}


def cluster_router(find: Find) -> APIRouter:
    """Return the routes of the membership service.

    Args:
        find: returns the membership service of the node. It is first called by a request, when all components exist.
    """
    router = APIRouter(tags=["cluster"])
    _add_readers(router, find)
    _add_changes(router, find)
    _add_collection(router, find)
    _add_node_routes(router, find)
    return router


def _add_readers(router: APIRouter, find: Find) -> None:
    @router.get("/api/cluster")
    @answers(ClusterState)
    async def read_cluster() -> Response:
        """Read the state and members of the cluster, as this node knows them."""
        view = find().view()
        return _json(describe_cluster(view, find()), view)

    @router.get("/api/cluster/decisions", operation_id="listClusterDecisions")
    @answers(list[Decision])
    async def list_decisions() -> Response:
        """List the last decisions of the leaders, the newest first."""
        service = find()
        return _json([decision.as_json() for decision in service.decisions()], service.view())


def _add_changes(router: APIRouter, find: Find) -> None:
    @router.post("/api/cluster/register", operation_id="registerNode")
    @answers(CHANGE, *_REFUSALS, parameters=NO_FORWARD)
    async def register(body: JsonBody[NodeUrl], request: Request) -> Response:
        """Register a running node. A node that is already a member is returned unchanged."""
        return await _change(request, find(), find().register, body.place(_choose_scheme(find())), "registered")

    @router.post("/api/cluster/deregister", operation_id="deregisterNode")
    @answers(CHANGE, *_REFUSALS, "NOT_FOUND", parameters=NO_FORWARD)
    async def deregister(body: JsonBody[MemberUrl], request: Request) -> Response:
        """Remove a member, named by its URL or its id."""
        return await _change(request, find(), find().deregister, body.place(_choose_scheme(find())), "deregistered")

    @router.post("/api/cluster/stop", operation_id="stopNode")
    @answers(CHANGE, *_REFUSALS, "NOT_FOUND", parameters=NO_FORWARD)
    async def stop(body: JsonBody[MemberId], request: Request) -> Response:
        """Stop a member, named by its URL or its id. It is INACTIVE until it is started again."""
        return await _change(request, find(), find().stop_node, body.place(_choose_scheme(find())), "stop_sent")


def _choose_scheme(service: ClusterService) -> str:
    """Return ``https`` if the leader is reached by it, else ``http``."""
    return (service.view().leader_url or "http:").partition(":")[0]


def _add_collection(router: APIRouter, find: Find) -> None:
    @router.get(_ENTRIES, operation_id="listClusterNodes")
    @answers([ENTRY], "UNAVAILABLE")
    async def list_documents() -> Response:
        """List the membership documents as entries of a keyed table."""
        view = _require_member_view(find)
        return _json([_describe_entry(node, view) for node in view.nodes], view)

    @router.get(f"{_ENTRIES}/{{id}}", operation_id="readClusterNode")
    @answers(ENTRY, "UNAVAILABLE")
    async def read_document(id: Annotated[str, Path(description="The id of a member.")]) -> Response:  # noqa: A002
        """Read one membership document as an entry of a keyed table."""
        view = _require_member_view(find)
        for node in view.nodes:
            if node.id == id:
                return _json(_describe_entry(node, view), view)
        raise UnknownNodeError(id, tuple(node.id for node in view.nodes))


def _require_member_view(find: Find) -> ClusterView:
    """Return the view of a node that knows the members. Otherwise, an empty list would look like an empty cluster."""
    view = find().view()
    if view.enabled and not view.nodes:
        raise ServiceUnavailableError(f"node {view.node_id!r} does not know the members of its cluster yet")
    return view


def _add_node_routes(router: APIRouter, find: Find) -> None:
    @router.get("/raft/rpc/status", operation_id="readRaftStatus")
    @answers({"state": State, "term": int, "leaderId": str | None})
    async def read_status() -> Response:
        """Read term, leader and the position of this node in the log of decisions."""
        service = find()
        return _json(dict(service.status()), service.view())

    @router.api_route("/raft/rpc/{method:path}", methods=_VERBS, include_in_schema=False)
    async def refuse_rpc(request: Request, method: str) -> Response:
        """Refuse a call of the Raft protocol, and name the address of the membership. Nodes do not vote over HTTP."""
        detail = (
            f"{request.method} /raft/rpc/{method} is not an endpoint: voters use connections of their own. "
            "Members are read and changed at /api/cluster; GET /raft/rpc/status returns the term."
        )
        entry = ErrorEntry("METHOD_NOT_ALLOWED", detail, "path", ("/api/cluster",))
        allowed = {"Allow": "GET, HEAD" if method == "status" else ""}
        return Problem("METHOD_NOT_ALLOWED", detail, (entry,), headers=allowed).response()

    @router.post("/api/cluster/peer/{operation}", include_in_schema=False)
    async def peer_call(request: Request, operation: str) -> Response:
        """Handle a call of another node. The service checks its signature with the cluster's secret."""
        service = find()
        body = read_json(await read_body(request, PEER_BYTES_MAX) or b"{}", loads)
        if not isinstance(body, Mapping):
            raise InvalidBodyError("the body is an object with the call of a node")
        return await _respond(request, service, lambda: _handle_peer_call(service, operation, body, request))


async def _handle_peer_call(
    service: ClusterService, operation: str, body: Mapping[str, Any], request: Request
) -> Response:
    near = request.client is None or is_loopback(request.client.host)
    return _json(dict(await service.peer_call(operation, body, near=near)), service.view())


async def _change(request: Request, service: ClusterService, change: Change, node: str, done: str) -> Response:
    """Change a member. The response describes the change and contains the document of the changed node."""

    async def changed() -> Response:
        document = await change(node, forward=may_forward(request))
        return _json({"status": done, "node": document.as_json()}, service.view())

    return await _respond(request, service, changed)


async def _respond(request: Request, service: ClusterService, work: Callable[[], Awaitable[Response]]) -> Response:
    """Return the response of `work`. If the cluster is unavailable, the error contains the known leader and epoch."""
    try:
        return await work()
    except ServiceUnavailableError as error:
        request.scope[REQUEST_CONTEXT].refusal = reason_of(error)
        return _build_problem(error, service.view()).response()


def _build_problem(error: FrameworkError, view: ClusterView) -> Problem:
    problem = problem_of(error)
    known = {"node": view.node_id, "epoch": view.epoch, "leader": view.leader_url}
    facts = {**{name: fact for name, fact in known.items() if fact is not None}, **problem.facts}
    return replace(problem, facts=facts)


def _describe_entry(node: NodeDocument, view: ClusterView) -> dict[str, object]:
    return {"key": node.id, "value": node.as_json(), "version": node.epoch, "sourcenode": view.node_id}


def _json(body: object, view: ClusterView) -> Response:
    headers = {"Cache-Control": "no-store", EPOCH_HEADER: str(view.epoch)}
    return Response(dumps(body), headers=headers, media_type="application/json")


CHARS_MAX = 2048


def node_url(text: str, scheme: str = "http") -> str:
    """Return a base URL without a slash at its end. ``host:port`` gets the scheme of the cluster's nodes.

    Raises:
        InvalidBodyError: if it is neither.

    >>> node_url("localhost:8081"), node_url("https://b.example/")
    ('http://localhost:8081', 'https://b.example')
    """
    given = text if "://" in text else f"{scheme}://{text}"
    try:
        parts = urlsplit(given)
        usable = parts.scheme in ("http", "https") and bool(parts.hostname) and parts.port != 0
    except ValueError:  # a port that is not a number, brackets that are not closed
        usable = False
    if not usable or len(text) > CHARS_MAX or not text.isprintable() or " " in text:
        shown = text if len(text) <= 100 else f"{text[:100]}…"
        raise InvalidBodyError(f"{shown!r} is not a valid node URL; use one such as http://localhost:8081", field="url")
    if parts.username or parts.query or parts.fragment or parts.path.strip("/"):
        reason = "the URL of a node is a scheme, a host and a port, such as http://localhost:8081"
        raise InvalidBodyError(reason, field="url")
    return f"{parts.scheme}://{parts.netloc}"


def node_or_url(text: str, scheme: str = "http") -> str:
    """Return an id unchanged, and a URL or ``host:port`` as `node_url` does.

    Raises:
        InvalidBodyError: if it looks like a URL and is not valid.

    >>> node_or_url("node2"), node_or_url("http://localhost:8081/")
    ('node2', 'http://localhost:8081')
    """
    return node_url(text, scheme) if ":" in text or "/" in text else text
