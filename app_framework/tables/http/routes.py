"""Routes of `/tables` to read and write the entries of keyed tables, on whatever node they are.

    curl -X PUT localhost:8080/tables/entries/entries/greeting -d '{"value": "hello"}'

With the content type `application/octet-stream`, the body is the value, and it is stored as bytes.
"""

from __future__ import annotations

from base64 import b64decode, b64encode
from collections.abc import Mapping
from difflib import get_close_matches
from typing import Annotated, Any, Literal

from fastapi import APIRouter, Depends, Header, Path, Query
from fastapi.routing import APIRoute
from starlette.requests import Request
from starlette.responses import Response

from app_framework.errors import near_matches
from app_framework.storage.names import DeletedName
from app_framework.tables.access.checks import (
    BODY_BYTES_MAX,
    FIELDS,
    KEYS_MAX,
    REQUEST_ID_CHARS_MAX,
    TAG_CHARS_MAX,
    prepare_operation,
    prepare_request,
)
from app_framework.tables.access.descriptions import describe_conflicts, describe_restored, describe_table, list_keys
from app_framework.tables.http.bodies import (
    CONFLICT,
    KEYS,
    PARTITIONS,
    RESTORED,
    STORED,
    Content,
    Operations,
    Restore,
    Swap,
    Table,
    TableEntry,
    Tuple,
)
from app_framework.tables.keyed_tables import KeyedTables
from app_framework.tables.operations import KEY_BYTES_MAX, EntryRow
from app_framework.tables.streams import Stream
from app_framework.tables.summary import summary_of
from app_framework.web.access import access_of
from app_framework.web.api_docs.openapi import BINARY, answers, refuse_described_fields
from app_framework.web.autowired import Autowired
from app_framework.web.content.bodies import json_response
from app_framework.web.content.encoding import dumps, json_text, read_body, read_json
from app_framework.web.content.request_body import JsonBody, parsed
from app_framework.web.errors import InvalidBodyError
from app_framework.web.problems import ErrorEntry, Problem

BYTES = "application/octet-stream"
CONTENT_PARAMETERS = ("expiresIn", "expiresAt", "tags")
"""The query parameters of a request whose body is the value itself."""
OPTIONS = ("confirm", "consistency", "limit", "prefix", "scope", "tag", *CONTENT_PARAMETERS)
"""All query parameters that some route below `/tables` or `/databases` has."""
SIMILARITY = 0.8
"""The least similarity of a misspelled option. `scopes` reaches it, but `ts`, which outwits caches, does not."""
CONDITIONS = ("If-Match", "If-None-Match", "If-Unmodified-Since", "X-Wait-Replicas", "X-Wait-Timeout")
"""Headers of writes that change what a client may rely on."""


def _check_options(request: Request) -> None:
    """Refuse options that would have no effect here, also misspelled ones. Proxies and caches may add other parameters.

    Raises:
        InvalidBodyError: there is one.
    """
    route: APIRoute = request.scope["route"]
    known = [field.alias for field in route.dependant.query_params]
    if request.headers.get("content-type") == BYTES:
        known += CONTENT_PARAMETERS
    options = [option.lower() for option in OPTIONS]
    for name in request.query_params:
        if name not in known and get_close_matches(name.lower(), options, cutoff=SIMILARITY):
            advice = (
                "write it into the body" if name in CONTENT_PARAMETERS else f"there are {', '.join(known) or 'none'}"
            )
            near = near_matches(name, known)
            raise InvalidBodyError(f"{name!r} is not a query parameter here; {advice}", field=name, near=near)
    if request.method != "GET":
        refuse_described_fields(request, known)
        for name in CONDITIONS:
            if name in request.headers:
                raise InvalidBodyError(f"{name} has no effect here, so it is refused; leave it out", field=name)


router = APIRouter(tags=["tables"], dependencies=[Depends(_check_options)])

Name = Annotated[str, Path(description="The name of a table.")]
Key = Annotated[str, Path(description="The key of an entry. It may contain slashes.")]
Tables = Autowired[KeyedTables]
RequestId = Annotated[
    str,
    Header(
        alias="Idempotency-Key",
        max_length=REQUEST_ID_CHARS_MAX,
        description="A text of your choice. A request that you send again with it within five minutes is done once.",
    ),
]
_CODES = ("UNKNOWN_TABLE", "UNAVAILABLE", "CONFLICT")


@router.get("/tables")
@answers(list[Table], "NO_QUORUM")
async def list_tables(request: Request, tables: Tables) -> Response:
    """List the keyed tables of the cluster with their settings."""
    access = access_of(request)
    records = await tables.list_records()
    return json_response(
        [describe_table(record) for record in records if access.allows("GET", f"/tables/{record.name}")]
    )


@router.post("/tables")
@answers(Table, "ALREADY_EXISTS", "CONFLICT", "NO_QUORUM", status=201)
async def create_table(table: JsonBody[Table], tables: Tables) -> Response:
    """Create a keyed table."""
    return json_response(describe_table(await tables.create(table.name, table.to_settings())), 201)


@router.get("/tables/{table}")
@answers(Table, "UNKNOWN_TABLE", "NO_QUORUM")
async def read_table(table: Name, tables: Tables) -> Response:
    """Show the settings of a keyed table."""
    return json_response(describe_table(await tables.find(table)))


@router.delete("/tables/{table}")
@answers(DeletedName, "UNKNOWN_TABLE", "CONFLICT", "NO_QUORUM")
async def delete_table(
    table: Name,
    tables: Tables,
    confirm: Annotated[str, Query(description="The name of the table again.", max_length=100)] = "",
) -> Response:
    """Delete a keyed table with all its entries on every node. This cannot be undone, so the name is needed twice."""
    if confirm != table:
        await tables.find(table)
        raise InvalidBodyError(
            f"this deletes all entries of {table!r} on every node; add ?confirm={table} if you want that",
            field="confirm",
        )
    await tables.delete(table)
    return json_response({"deleted": table})


@router.get("/tables/{table}/partitions")
@answers(PARTITIONS, "UNKNOWN_TABLE", "NO_QUORUM")
async def list_partitions(table: Name, tables: Tables) -> Response:
    """Show which node owns and has which partition."""
    return json_response(await summary_of(tables, table))


@router.get("/tables/{table}/entries")
@answers(KEYS, "UNKNOWN_TABLE", "NO_QUORUM")
async def list_entries(
    table: Name,
    tables: Tables,
    prefix: Annotated[str, Query(max_length=KEY_BYTES_MAX, description="The beginning of the keys.")] = "",
    tag: Annotated[str, Query(max_length=TAG_CHARS_MAX, description="A tag that the entries have.")] = "",
    limit: Annotated[int, Query(ge=1, le=KEYS_MAX, description="The number of keys.")] = 1_000,
    scope: Annotated[
        Literal["local", "cluster"], Query(description="`local` for the entries of this node, `cluster` for all.")
    ] = "local",
) -> Response:
    """List keys of a table with their versions, in the order of the keys.

    Only the entries that this node owns are listed, unless the whole cluster is requested.
    """
    return json_response(await list_keys(tables, table, prefix, tag, limit, scope))


@router.get("/tables/{table}/entries/{key:path}")
@answers(TableEntry, *_CODES, formats={BYTES: BINARY})
async def read_entry(
    table: Name,
    key: Key,
    request: Request,
    tables: Tables,
    consistency: Annotated[
        Literal["stale"] | None,
        Query(description="`stale` permits an outdated answer from this node while nobody else can answer."),
    ] = None,
) -> Response:
    """Read an entry from the node that owns it.

    With `Accept: application/octet-stream`, the response is the value alone: its bytes, or its JSON text.
    """
    is_value_only = request.headers.get("accept") == BYTES
    takes_copy = consistency == "stale"
    return await _run_operation(
        tables, table, {"do": "get", "key": key}, is_value_only=is_value_only, takes_copy=takes_copy
    )


@router.put("/tables/{table}/entries/{key:path}")
@answers(TableEntry, *_CODES, takes=Content, body_formats={BYTES: BINARY})
async def write_entry(table: Name, key: Key, request: Request, tables: Tables, request_id: RequestId = "") -> Response:
    """Insert an entry, or replace its value.

    If the body is the value itself, `expiresIn`, `expiresAt` and `tags` are query parameters.
    """
    operation = await _read_operation(request, do="put", key=key)
    return await _run_operation(
        tables, table, operation, request_id=request_id, may_read=_may_read(request, table, key)
    )


@router.post("/tables/{table}/entries/{key:path}")
@answers(TableEntry, "ALREADY_EXISTS", *_CODES, takes=Content, body_formats={BYTES: BINARY}, status=201)
async def create_entry(table: Name, key: Key, request: Request, tables: Tables, request_id: RequestId = "") -> Response:
    """Insert an entry that must not exist yet. The body is the same as for `PUT`."""
    operation = await _read_operation(request, do="insert", key=key)
    return await _run_operation(
        tables, table, operation, 201, request_id=request_id, may_read=_may_read(request, table, key)
    )


@router.delete("/tables/{table}/entries/{key:path}")
@answers(TableEntry, *_CODES)
async def delete_entry(table: Name, key: Key, request: Request, tables: Tables, request_id: RequestId = "") -> Response:
    """Remove an entry, and return its last value."""
    may_read = _may_read(request, table, key)
    operation = {"do": "remove", "key": key}
    return await _run_operation(tables, table, operation, request_id=request_id, shows_before=True, may_read=may_read)


@router.post("/tables/{table}/cas")
@answers(TableEntry, "CONCURRENCY", *_CODES, takes=Swap)
async def compare_and_swap(table: Name, request: Request, tables: Tables, request_id: RequestId = "") -> Response:
    """Replace a value if it is the expected one. A refusal contains the present value."""
    return await _run_operation(tables, table, await _read_operation(request, do="cas"), request_id=request_id)


@router.post("/tables/{table}/operations")
@answers(
    [{"entry": STORED, "before": STORED, "version": int}], "ALREADY_EXISTS", "CONCURRENCY", *_CODES, takes=Operations
)
async def run_operations(table: Name, request: Request, tables: Tables, request_id: RequestId = "") -> Response:
    """Run operations in one transaction. If one is refused, nothing is written."""
    operations = await parsed(await read_body(request, BODY_BYTES_MAX), lambda body: prepare_request(_parse(body)))
    found = await tables.run(table, operations, request_id=request_id)
    if isinstance(found, dict):
        return _render_refusal(found, f"operations.{found['at']}")
    return json_response([outcome | {name: _embed(outcome[name]) for name in ("entry", "before")} for outcome in found])


@router.post("/tables/{table}/streams/{stream}")
@answers({"sourcenode": str, "name": str | None, "value": Any}, *_CODES)
async def send_tuple(
    table: Name,
    stream: Annotated[Stream, Path(description="The stream.")],
    given: JsonBody[Tuple],
    tables: Tables,
    request_id: RequestId = "",
) -> Response:
    """Send a tuple to a stream, which updates, reads or deletes the entry `name`.

    The response is the tuple of the entry with the node that got the request. An entry that does not exist is a tuple
    of nulls, not an error.
    """
    return json_response(await tables.send(table, stream, given.to_fields(stream), request_id=request_id))


@router.get("/tables/{table}/conflicts", operation_id="listEntryConflicts")
@answers([CONFLICT], "UNKNOWN_TABLE", "UNAVAILABLE", "CONFLICT")
async def list_conflicts(table: Name, tables: Tables) -> Response:
    """List up to 1,000 entries that were changed on both sides of a split network, with all their values."""
    return json_response(describe_conflicts(await tables.conflicts(table)))


@router.post("/tables/{table}/restore", operation_id="restoreTable")
@answers(RESTORED, "UNKNOWN_TABLE", "UNAVAILABLE", "CONFLICT")
async def restore(table: Name, choice: JsonBody[Restore], tables: Tables) -> Response:
    """Resolve up to 1,000 conflicts of a table, and return what was replaced. Replaced values become revisions."""
    report = await tables.restore(table, node=choice.from_, strategy=choice.merge)
    return json_response(describe_restored(report))


@router.post("/tables/{table}/purge", operation_id="purgeTable")
@answers({"removed": int}, "UNKNOWN_TABLE", "CONFLICT", "UNSTABLE")
async def purge(table: Name, tables: Tables) -> Response:
    """Remove all entries of a table, and return their number.

    It needs `purge: true` in the settings of the table on this node. If it fails in the middle, some entries are
    removed already, and you can send it again.
    """
    return json_response({"removed": await tables.purge(table)})


async def _run_operation(
    tables: KeyedTables,
    table: str,
    operation: Mapping[str, Any],
    status: int = 200,
    *,
    request_id: str = "",
    shows_before: bool = False,
    is_value_only: bool = False,
    takes_copy: bool = False,
    may_read: bool = True,
) -> Response:
    """Run one operation, and return the entry. Without `may_read`, the response has only what the operation wrote."""
    operation = prepare_operation(operation)
    key = operation["key"]
    if takes_copy:
        found = await tables.read_copy(table, key)
    else:
        found = await tables.run(table, [operation], request_id=request_id)
    if isinstance(found, dict):  # the operation was refused
        return _render_refusal(found if may_read else {**found, "entry": None}, "key")
    (result,) = found
    text = result["before"] if shows_before else result["entry"]
    if text is None:
        detail = f"there is no entry {key!r}"
        return Problem("NOT_FOUND", detail, (ErrorEntry("NOT_FOUND", detail, "key"),)).response()
    if is_value_only:
        entry = EntryRow(text)
        value = b64decode(entry.value) if entry.encoding else dumps(entry.value)
        return Response(value, status, {"Cache-Control": "no-store"}, BYTES if entry.encoding else "application/json")
    if not may_read:
        fields = EntryRow(text).fields.items()  # tags stay unless the operation has others
        own = {} if shows_before else {name: value for name, value in fields if name != "tags" or name in operation}
        return json_response({"key": key, **own, "version": result["version"], "sourcenode": tables.node}, status)
    # The stored text is an object with the value. It becomes a part of the response without being parsed.
    document = f'{{"key":{_text(key)},{text[1:-1]},"version":{result["version"]},"sourcenode":{_text(tables.node)}}}'
    return Response(document, status, {"Cache-Control": "no-store"}, "application/json")


def _may_read(request: Request, table: str, key: str) -> bool:
    """Return whether the sender of a change may also read the entry. A rule of the application may be for GET only."""
    return access_of(request).allows("GET", f"/tables/{table}/entries/{key}")


def _text(value: str) -> str:
    return dumps(value).decode()


def _embed(text: str | None) -> object:
    """Return an entry for `dumps`, with its value as it is stored. Written anew, 1e22 would become an integer."""
    if text is None:
        return None
    entry = EntryRow(text)
    defaults = (',"expires":null' if entry.expires_ms is None else "") + ("" if entry.tags else ',"tags":[]')
    return json_text(f"{text[:-1]}{defaults}}}")


def _render_refusal(refused: Mapping[str, Any], field: str) -> Response:
    """Return the problem of a refused operation, with the present value."""
    facts = {"value": EntryRow(refused["entry"]).value} if refused["entry"] else {}
    entry = ErrorEntry(refused["code"], refused["detail"], field)
    return Problem(refused["code"], refused["detail"], (entry,), facts).response()


async def _read_operation(request: Request, **of_path: str) -> dict[str, Any]:
    """Return an operation with the fields that the path decides, and those of the body."""
    body = await read_body(request, BODY_BYTES_MAX)
    query = request.query_params
    if "key" in of_path and request.headers.get("content-type") == BYTES:
        given = {name: query[name] for name in ("expiresIn", "expiresAt") if name in query}
        tags = {"tags": query.getlist("tags")} if "tags" in query else {}
        return {**of_path, "value": b64encode(body).decode(), "encoding": "base64", **given, **tags}
    if not isinstance(fields := await parsed(body, _parse), dict):
        raise InvalidBodyError(f"the body is an object with {', '.join(FIELDS[of_path['do']])}")
    for name in of_path:
        if name in fields:
            raise InvalidBodyError(f"there is no field {name!r}", field=name)
    return of_path | fields


def _parse(body: bytes) -> object:
    return read_json(body) if body.strip() else {}
