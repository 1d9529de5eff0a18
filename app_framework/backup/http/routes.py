"""Routes that send backups to `af backup`, and receive them from `af restore`. No request names a file of the node.

A response begins with empty lines while the node works. Then a line of JSON has the result or the problem, and the file
of a backup follows.
"""

from __future__ import annotations

import asyncio
import hashlib
from collections.abc import AsyncIterator, Coroutine
from contextlib import ExitStack
from pathlib import Path
from typing import Annotated, Any, Literal

from fastapi import APIRouter, Path as PathParameter, Query
from pydantic import ConfigDict, Field
from starlette.requests import Request
from starlette.responses import Response, StreamingResponse

from app_framework._internal.features import Feature
from app_framework.backup.errors import ItemExistsError, NothingToBackUpError
from app_framework.backup.local_key import require_proof
from app_framework.backup.node import NodeBackups
from app_framework.backup.repository import NODES, choose_file_name, hash_of
from app_framework.backup.source import BackupContent
from app_framework.cluster.http.forwarder import FORWARDED_BY, DatabaseForwarder
from app_framework.errors import FrameworkError, UserError
from app_framework.web.api_docs.openapi import BINARY as FILE, answers
from app_framework.web.autowired import Autowired, Resolver
from app_framework.web.content.bodies import json_response, parts_of
from app_framework.web.content.encoding import dumps
from app_framework.web.content.request_body import BodyReader, RequestBody
from app_framework.web.errors import InvalidBodyError
from app_framework.web.problems import problem_of
from app_framework.web.scope_keys import REQUEST_CONTEXT

PIECE_BYTES = 1 << 20
HEAD_BYTES_MAX = 16 << 20
"""The largest position of a backup, and the largest first line of a restore, which lists all files."""
SIGN_OF_LIFE_S = 5.0

BINARY = "application/octet-stream"
# The description lists the kinds of the framework. Those of other starters are accepted too.
RestorableKind = Annotated[str, PathParameter(json_schema_extra={"enum": ["databases", "tables", "cluster"]})]
OtherKind = Annotated[str, PathParameter(json_schema_extra={"enum": ["tables", "cluster"]})]
Backups = Autowired[NodeBackups]

router = APIRouter(tags=["backups"])


class BackupRequest(RequestBody):
    """The backup to make."""

    bytes_max = HEAD_BYTES_MAX
    is_read = True

    position: dict[str, Any] | None = Field(
        None, description="The position of the backup before, for an incremental one."
    )
    proof: str = Field("", description="Sent by `af backup` for the SQLite database of a node without logins.")


class BackupFile(RequestBody):
    """A file of a backup that follows."""

    model_config = ConfigDict(extra="ignore")

    size: int = Field(ge=0)
    sha256: str


class BackupHead(RequestBody):
    """The first line of a restore."""

    facts: dict[str, Any] = Field(description="As the backup has it.")
    files: list[BackupFile] = Field(min_length=1)


@router.get("/backups", operation_id="listBackupContents")
@answers(
    {
        "contents": [{"kind": str, "name": str}],
        "deleted": [str],
        "to": str,
        "node": str,
        "keyFile": str,
        "installation": {"id": str, "restoredFrom": str, "isUpgraded": bool},
    },
    "NO_QUORUM",
)
async def list_contents(
    request: Request,
    backups: Backups,
    consistency: Annotated[
        Literal["stale"] | None, Query(description="`stale` permits an outdated list while there is no majority.")
    ] = None,
) -> Response:
    """List what can be backed up: the kind and the name of everything in the cluster that has backups.

    A node in the list may have no analytic database. `to` is the address of the scheduled backups, or empty.
    `af backup` labels its backups with `installation`, and marks those of the ids in `deleted`.
    """
    if consistency is None:
        await backups.check_majority()
    forwarder: DatabaseForwarder | None = await _find_forwarder(request)
    nodes = [name for name, node in forwarder.nodes().items() if node.type != "witness"] if forwarder else []
    if forwarder is not None and consistency is None and "databases" not in backups.sources:
        for name in nodes:
            if name != backups.node and not forwarder.lacks(name, Feature.DOCUMENTS):
                raise NothingToBackUpError(
                    f"node {backups.node!r} lacks the starter `documents`, so its backup would miss the databases and "
                    f"tables of other nodes. Use --url {forwarder.nodes()[name].url}"
                )
    kinds = dict.fromkeys([NODES, *(kind for kind, _ in backups.own_items)])
    contents = [*await backups.contents(), *((kind, name) for kind in kinds for name in nodes or [backups.node])]
    found = await backups.installation.find()
    installation = {"id": found.id, "restoredFrom": found.restored_from, "isUpgraded": found.is_upgraded}
    needs_key = request.scope[REQUEST_CONTEXT].principal is None
    key = (
        str(backups.provide_key())
        if needs_key and any(source.is_private for source in backups.sources.values())
        else ""
    )
    listed = [{"kind": kind, "name": name} for kind, name in contents]
    deleted = await backups.list_deleted_ids()
    return json_response(
        {
            "contents": listed,
            "deleted": deleted,
            "to": backups.address,
            "node": backups.node,
            "keyFile": key,
            "installation": installation,
        }
    )


@router.post("/backups/nodes/{node}")
@answers(None, "UNAVAILABLE", takes=BackupRequest, formats={BINARY: FILE})
async def back_up_node(node: str, request: Request, backups: Backups) -> Response:
    """Back up the analytic database of a node.

    The response is a DuckDB file with all tables, versions and branches, which any node fetches from that node.
    """
    if (forwarded := await _forward_to_node(node, request, backups)) is not None:
        return forwarded
    return await send_backup(backups, NODES, node, await _read_request(request))


@router.get("/backups/{kind}/{name}", operation_id="readRestoreTarget")
@answers({"kind": str, "name": str, "free": bool}, "UNAVAILABLE")
async def read_target(kind: RestorableKind, name: str, backups: Backups) -> Response:
    """Read whether something can be restored under a name."""
    return json_response({"kind": kind, "name": name, "free": await backups.is_free(kind, name)})


@router.post("/backups/{kind}/{name}")
@answers(None, "UNKNOWN_TABLE", "UNAVAILABLE", takes=BackupRequest, formats={BINARY: FILE})
async def back_up(kind: OtherKind, name: str, request: Request, backups: Backups) -> Response:
    """Back up a keyed table, or the metadata of distributed cubes, which are `cluster/cubes`.

    The response is a file; see `backUpDatabase`.
    """
    if (kind, backups.node) in backups.own_items and (forwarded := await _forward_to_node(name, request, backups)):
        return forwarded
    body = await _read_request(request)
    if backups.find_source(kind, name).is_private and request.scope[REQUEST_CONTEXT].principal is None:
        require_proof(backups.provide_key(), body.proof)
    return await send_backup(backups, kind, name, body)


@router.put("/backups/{kind}/{name}", operation_id="restoreBackup")
@answers(
    None, "ALREADY_EXISTS", "CONFLICT", "NO_QUORUM", "UNAVAILABLE", body_formats={BINARY: FILE}, formats={BINARY: FILE}
)
async def restore(
    kind: RestorableKind,
    name: str,
    request: Request,
    backups: Backups,
    replace: Annotated[
        str, Query(description="For the log of written tables: the table that gets the rows of the backup, or `*`.")
    ] = "",
) -> Response:
    """Restore a document database, a keyed table, or the metadata of distributed cubes.

    The body is a full backup and the incremental ones after it. An existing database or table has to be empty. `notes`
    in the response say what differs from the backup.
    """
    if not replace and not await backups.is_free(kind, name):  # before everything is sent in vain
        raise ItemExistsError(kind, name)
    body = _BackupBody(request)
    head = BackupHead.read(await body.line())
    with ExitStack() as stack:
        folder = stack.enter_context(backups.spool(2 * sum(file.size for file in head.files)))
        files = [folder / str(number) for number in range(len(head.files))]
        for path, file in zip(files, head.files, strict=True):
            await body.save(path, file.size, file.sha256)

        async def work() -> dict[str, Any]:
            if replace:
                return {"kind": kind, "name": name, "notes": await backups.replace_rows(kind, name, files, replace)}
            return {"kind": kind, "name": name, "notes": await backups.restore(kind, name, files, head.facts)}

        return await _respond(work(), stack)


_read_request = BodyReader(BackupRequest)
_find_forwarder = Resolver(DatabaseForwarder | None)


async def _forward_to_node(node: str, request: Request, backups: NodeBackups) -> Response | None:
    """Return the response of the node whose own data a request is for; None if this node has to serve it."""
    if node == backups.node or FORWARDED_BY in request.headers:
        return None
    forwarder: DatabaseForwarder | None = await _find_forwarder(request)
    found = forwarder.nodes().get(node) if forwarder else None
    if forwarder is None or found is None or found.url is None:
        await backups.contents()  # it fails until this node knows its cluster
        raise NothingToBackUpError(f"there is no node {node!r}")
    return await forwarder.send(await forwarder.read(request), found.url, is_last=True)


async def send_backup(backups: NodeBackups, kind: str, name: str, body: BackupRequest) -> Response:
    """Write the backup of an item of this node, and return the response that streams it."""
    size = await asyncio.to_thread(backups.find_source(kind, name).estimate_size, name)
    with ExitStack() as stack:
        path = stack.enter_context(backups.spool(size)) / choose_file_name(kind)

        async def work() -> dict[str, Any]:
            content = await backups.write(kind, name, body.position, path)
            return await asyncio.to_thread(_describe_content, content, path)

        return await _respond(work(), stack, path)


def _describe_content(content: BackupContent, path: Path) -> dict[str, Any]:
    path.touch()  # there is no file if nothing has changed
    return {
        "position": content.position,
        "facts": content.facts,
        "isIncremental": content.is_incremental,
        "isEmpty": content.is_empty,
        "size": path.stat().st_size,
        "sha256": hash_of(path),
    }


async def _respond(work: Coroutine[Any, Any, dict[str, Any]], stack: ExitStack, path: Path | None = None) -> Response:
    """Begin some work, and return a response that ends after it.

    If the work fails soon, its error is raised, so that the response has the right status.

    Args:
        work: returns the result.
        stack: has what the work needs. It is closed after the response.
        path: a file that follows the result.
    """
    task = asyncio.create_task(work)
    done, _ = await asyncio.wait({task}, timeout=SIGN_OF_LIFE_S)
    if done:
        task.result()
    return StreamingResponse(_stream_response(task, path, stack.pop_all()), media_type=BINARY)


async def _stream_response(
    task: asyncio.Task[dict[str, Any]], path: Path | None, stack: ExitStack
) -> AsyncIterator[bytes]:
    """Yield the response to a long request: signs of life, the result, and the file that it describes."""
    try:
        while not task.done():
            yield b"\n"
            await asyncio.wait({task}, timeout=SIGN_OF_LIFE_S)
        try:
            yield dumps(task.result()) + b"\n"
        except (UserError, FrameworkError) as error:
            yield dumps({"error": problem_of(error).as_json()}) + b"\n"
            return
        if path is not None:
            with path.open("rb") as file:
                while piece := await asyncio.to_thread(file.read, PIECE_BYTES):
                    yield piece
    finally:
        if not task.done():  # the client has left
            task.cancel()
            await asyncio.wait({task})
        await asyncio.to_thread(stack.close)


class _BackupBody:
    """The body of a request: a line of JSON, and then files."""

    def __init__(self, request: Request) -> None:
        self._parts = parts_of(request)
        self._rest = b""

    async def line(self) -> bytes:
        """Return the first line."""
        while b"\n" not in self._rest:
            if len(self._rest) > HEAD_BYTES_MAX:
                raise InvalidBodyError(f"the first line has more than {HEAD_BYTES_MAX:,} bytes")
            if not (part := await self._next()):
                raise InvalidBodyError("the first line is missing, which describes the files of the backup")
            self._rest += part
        line, _, self._rest = self._rest.partition(b"\n")
        return line

    async def save(self, path: Path, size: int, sha256: str) -> None:
        """Write the next bytes into a file."""
        read = hashlib.sha256()
        waiting = bytearray()
        with path.open("wb") as file:
            left = size
            while left:
                part = self._rest or await self._next()
                if not part:
                    raise InvalidBodyError(f"{left:,} bytes of the backup are missing")
                part, self._rest = part[:left], part[left:]
                read.update(part)
                waiting += part
                left -= len(part)
                if len(waiting) >= PIECE_BYTES or not left:  # a thread for each small part costs more than its write
                    await asyncio.to_thread(file.write, waiting)
                    waiting.clear()
        if read.hexdigest() != sha256:
            raise InvalidBodyError("the bytes of the backup have changed on their way")

    async def _next(self) -> bytes:
        """Return the next part; nothing at the end."""
        async for part in self._parts:
            if part:
                return part
        return b""
