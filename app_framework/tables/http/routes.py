"""Routes of `/tables` to read and write the entries of keyed tables, on whatever node they are.

    curl -X PUT localhost:8080/tables/entries/entries/greeting -d '{"value": "hello"}'

With the content type `application/octet-stream`, the body is the value, and it is stored as bytes.
"""

from __future__ import annotations

from base64 import b64decode, b64encode
from binascii import Error as Base64Error
from collections.abc import Mapping
from datetime import UTC, datetime
from difflib import get_close_matches
from typing import Annotated, Any, Literal, NotRequired, Self

from fastapi import APIRouter, Depends, Header, Path, Query
from fastapi.routing import APIRoute
from pydantic import AfterValidator, BeforeValidator, Field, WithJsonSchema, model_validator
from starlette.requests import Request
from starlette.responses import Response
from typing_extensions import TypedDict

from app_framework.documents.http.requests import DeletedName
from app_framework.errors import near_matches
from app_framework.tables.errors import TableSettingsError
from app_framework.tables.keyed_tables import KeyedTables
from app_framework.tables.operations import KEY_BYTES_MAX, EntryRow, mistake_in_key, prepared
from app_framework.tables.record import TableRecord, TableSettings
from app_framework.tables.streams import Stream
from app_framework.tables.summary import summary_of
from app_framework.web.access import access_of
from app_framework.web.autowired import Autowired
from app_framework.web.bodies import json_response
from app_framework.web.encoding import dumps, loads_exact, read_body
from app_framework.web.errors import InvalidBodyError
from app_framework.web.openapi import BINARY, answers
from app_framework.web.problems import Mistake, Problem
from app_framework.web.request_body import BodyReader, FieldError, JsonBody, RequestBody, Seconds

BODY_BYTES_MAX = 2 << 20
TAGS_MAX = 100
TAG_CHARS_MAX = 200
ENTRIES_MAX = 10_000
OPERATIONS_MAX = 1_000
PARTITIONS_MAX = 1_024
COPIES_MAX = 100
BYTES = "application/octet-stream"
NEEDS = {"put": ("value",), "insert": ("value",), "update": ("value",), "cas": ("expected", "value"), "add": ("value",)}
"""The fields that an operation needs beside its key."""
CONTENT_PARAMETERS = ("expiresIn", "expiresAt", "tags")
"""The query parameters of a request whose body is the value itself."""
OPTIONS = ("confirm", "consistency", "limit", "prefix", "scope", "tag", *CONTENT_PARAMETERS)
"""All query parameters that some route below `/tables` or `/databases` has."""
SIMILARITY = 0.8
"""The least similarity of a misspelled option. `scopes` reaches it, but `ts`, which outwits caches, does not."""
CONDITIONS = ("If-Match", "If-None-Match", "If-Unmodified-Since", "X-Wait-Replicas", "X-Wait-Timeout")
"""Headers of writes that change what a client may rely on."""

# -- bodies and answers ------------------------------------------------------------------------------------------------


def _checked_key(key: str) -> str:
    if mistake := mistake_in_key(key):
        raise FieldError(mistake)
    return key


def _milliseconds(time: str) -> int:
    """Return a time with its zone in milliseconds since 1970."""
    found = datetime.fromisoformat(time)
    if found.tzinfo is None:
        raise ValueError("has no zone")
    return int(found.timestamp() * 1000)


EntryKey = Annotated[
    str, AfterValidator(_checked_key), Field(description="The key of an entry.", examples=["greeting"])
]
Moment = Annotated[
    int,
    BeforeValidator(_milliseconds, str),
    WithJsonSchema({"type": "string", "format": "date-time", "examples": ["2030-01-01T00:00:00Z"]}),
]
Value = Annotated[Any, Field(description="Any JSON.", examples=["hello"])]


class _TableBody(RequestBody):
    """Base of the bodies below `/tables`. Numbers in values keep their digits."""

    parse = staticmethod(loads_exact)
    bytes_max = BODY_BYTES_MAX
    place_format = ".{}"


class Table(_TableBody):
    """A keyed table. Its entries are divided among the nodes of the cluster by key."""

    name: str = Field(description="1 to 63 letters, digits, `-` and `_`.", examples=["prices"])
    copies: int = Field(2, ge=1, le=COPIES_MAX, description="The number of nodes that have each entry.")
    partitions: int = Field(64, ge=1, le=PARTITIONS_MAX, description="The number of parts. It cannot be changed.")
    storage: Literal["disk", "memory"] = "disk"
    ack: Literal["all"] | Annotated[int, Field(ge=1, le=COPIES_MAX)] = Field(
        "all", description="The number of copies that must have a write before it is acknowledged."
    )
    on_split: Literal["consistent", "available"] = Field(
        "consistent",
        description="Which sides of a network partition stay available: the one with a majority, or all. `available` "
        "has conflicts.",
    )
    policy: Literal["partitioned", "consensus"] = Field(
        "partitioned", description="`consensus` for a small table that all voters have."
    )
    columns: dict[str, str] = Field(
        {}, description="The type of each field, if all values are objects.", examples=[{"price": "decimal(12,2)"}]
    )
    conflicts: Any = Field("manual", description="The strategy for conflicts, as in a document database.")


class _Options(_TableBody):
    """The settings of a value."""

    encoding: Literal["base64"] | None = Field(None, description="For bytes, whose value is a text in base64.")
    expires_in: Seconds | None = Field(None, description="The time after which the entry expires.")
    expires_at: Moment | None = Field(None, description="The time at which the entry expires.")
    tags: list[Annotated[str, Field(min_length=1, max_length=TAG_CHARS_MAX)]] = Field([], max_length=TAGS_MAX)

    @model_validator(mode="after")
    def _check_bytes(self) -> Self:
        if self.encoding:
            try:
                b64decode(getattr(self, "value", None), validate=True)  # type: ignore[arg-type]  # refuses other types
            except (Base64Error, TypeError, ValueError):
                raise FieldError("encoding is base64, but value is not valid base64", "value") from None
        return self

    def operation(self, **fields: Any) -> dict[str, Any]:
        """Return an operation with the given fields of this body, as `prepared` takes it."""
        return fields | {name.replace("_", "-"): each for name, each in self if name in self.model_fields_set}


class Content(_Options):
    """The value of an entry."""

    value: Value


class Swap(Content):
    """A value for an entry that has the expected one."""

    key: EntryKey
    expected: Any


class Operation(_Options):
    """An operation on one entry."""

    do: Literal["get", "put", "insert", "update", "remove", "cas", "add", "expire", "tag"]
    key: EntryKey
    value: Value = Field(
        None, description="Needed by `put`, `insert`, `update`, `cas`, and `add`, which adds an integer."
    )
    expected: Any = Field(None, description="Needed by `cas`. `remove` with it only removes an entry with this value.")

    @model_validator(mode="after")
    def _check_values(self) -> Self:
        for name in NEEDS.get(self.do, ()):
            if name not in self.model_fields_set:
                raise FieldError(f"{name} is missing", name)
        if self.do == "add" and (not isinstance(self.value, int) or isinstance(self.value, bool)):
            raise FieldError("value is an integer", "value")
        return self


class Operations(_TableBody):
    """Operations on keys of one partition."""

    operations: list[Operation] = Field(min_length=1, max_length=OPERATIONS_MAX)


class Tuple(_TableBody):
    """A tuple for a stream."""

    name: EntryKey
    value: Value = Field(None, description="Only for `UpdateStream`.")


class Restore(_TableBody):
    """The resolution of conflicts: either with the values of one node, or with a strategy."""

    from_: str = Field("", alias="from", description="The node whose values win.")
    merge: Any = Field(None, description='`latest`, `{"union": "value"}` for lists, or `{"function": NAME}`.')

    @model_validator(mode="after")
    def _check_choice(self) -> Self:
        if bool(self.from_) == bool(self.merge):
            raise InvalidBodyError('the body is {"from": NODE} or {"merge": STRATEGY}', field="from")
        return self


class StoredEntry(TypedDict):
    """An entry as it is stored."""

    value: Value
    expires: NotRequired[Annotated[int | None, Field(description="In milliseconds since 1970.")]]
    tags: NotRequired[list[str]]
    encoding: NotRequired[Literal["base64"]]


class TableEntry(StoredEntry):
    """An entry with its version."""

    key: str
    version: int
    sourcenode: Annotated[str, Field(description="The node that got the request.")]


STORED = StoredEntry | None
KEYS = {
    "table": str,
    "scope": Literal["local", "cluster"],
    "entries": [{"key": str, "version": int}],
    "partial": Annotated[bool, Field(description="Whether nodes have not answered, which `missing` lists.")],
    "missing?": list[str],
}
PARTITIONS = {
    "table": str,
    "state": Literal["stable", "unstable", "MULTI_MASTER"],
    "moving": Annotated[int, Field(description="The number of partitions that are being copied.")],
    "conflicts": int,
    "nodes": Annotated[
        dict[str, dict[str, int | None]], Field(description="`owned`, `copies`, `entries` and `bytes` of each node.")
    ],
    "partitions": [{"partition": int, "owner": str | None, "copies": list[str], "epoch": int}],
}
CONFLICT = {"key": str, "versions": [{"node": str, "lastModified": datetime, "entry": STORED}]}
RESTORED = {"replaced": [{"key": str, "entry": STORED, "lost": [{"node": str, "entry": STORED}]}], "open": int}

# -- routes ------------------------------------------------------------------------------------------------------------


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
    for name in CONDITIONS if request.method != "GET" else ():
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
        max_length=200,
        description="A text of your choice. A request that is sent again with it within five minutes is done once.",
    ),
]
_CODES = ("UNKNOWN_TABLE", "UNAVAILABLE", "CONFLICT")


@router.get("/tables")
@answers(list[Table], "NO_QUORUM")
async def list_tables(request: Request, tables: Tables) -> Response:
    """List the keyed tables of the cluster with their settings."""
    access, records = access_of(request), await tables.list_records()
    return json_response([_described(each) for each in records if access.allows("GET", f"/tables/{each.name}")])


@router.post("/tables")
@answers(Table, "ALREADY_EXISTS", "CONFLICT", "NO_QUORUM", status=201)
async def create_table(table: JsonBody[Table], tables: Tables) -> Response:
    """Create a keyed table."""
    settings = TableSettings(**{name: value for name, value in table if name != "name"})
    try:
        settings.check()
    except TableSettingsError as error:
        raise InvalidBodyError(error.advice, field=error.setting) from None
    return json_response(_described(await tables.create(table.name, settings)), 201)


@router.get("/tables/{table}")
@answers(Table, "UNKNOWN_TABLE", "NO_QUORUM")
async def read_table(table: Name, tables: Tables) -> Response:
    """Show the settings of a keyed table."""
    return json_response(_described(await tables.find(table)))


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
    limit: Annotated[int, Query(ge=1, le=ENTRIES_MAX, description="The number of keys.")] = 1_000,
    scope: Annotated[
        Literal["local", "cluster"], Query(description="`local` for the entries of this node, `cluster` for all.")
    ] = "local",
) -> Response:
    """List keys of a table with their versions, in the order of the keys.

    Only the entries that this node owns are listed, unless the whole cluster is requested.
    """
    found, missing = await tables.keys(table, prefix=prefix, tag=tag, limit=limit, everywhere=scope == "cluster")
    answer = {
        "table": table,
        "scope": scope,
        "entries": [{"key": key, "version": version} for key, version in found],
        "partial": bool(missing),
    }
    return json_response(answer | ({"missing": missing} if missing else {}))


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

    With `Accept: application/octet-stream`, the answer is the value alone: its bytes, or its JSON text.
    """
    is_value_only = request.headers.get("accept") == BYTES
    takes_copy = consistency == "stale"
    return await _answer(tables, table, {"do": "get", "key": key}, is_value_only=is_value_only, takes_copy=takes_copy)


@router.put("/tables/{table}/entries/{key:path}")
@answers(TableEntry, *_CODES, takes=Content, body_formats={BYTES: BINARY})
async def write_entry(table: Name, key: Key, request: Request, tables: Tables, request_id: RequestId = "") -> Response:
    """Insert an entry, or replace its value.

    If the body is the value itself, `expiresIn`, `expiresAt` and `tags` are query parameters.
    """
    operation = (await _content(request)).operation(do="put", key=key)
    return await _answer(tables, table, operation, request_id=request_id, may_read=_may_read(request, table, key))


@router.post("/tables/{table}/entries/{key:path}")
@answers(TableEntry, "ALREADY_EXISTS", *_CODES, takes=Content, body_formats={BYTES: BINARY}, status=201)
async def create_entry(table: Name, key: Key, request: Request, tables: Tables, request_id: RequestId = "") -> Response:
    """Insert an entry that must not exist yet. The body is the same as for `PUT`."""
    operation = (await _content(request)).operation(do="insert", key=key)
    return await _answer(tables, table, operation, 201, request_id=request_id, may_read=_may_read(request, table, key))


@router.delete("/tables/{table}/entries/{key:path}")
@answers(TableEntry, *_CODES)
async def delete_entry(table: Name, key: Key, request: Request, tables: Tables, request_id: RequestId = "") -> Response:
    """Remove an entry, and return its last value."""
    may_read = _may_read(request, table, key)
    operation = {"do": "remove", "key": key}
    return await _answer(tables, table, operation, request_id=request_id, shows_before=True, may_read=may_read)


@router.post("/tables/{table}/cas")
@answers(TableEntry, "CONCURRENCY", *_CODES)
async def compare_and_swap(table: Name, swap: JsonBody[Swap], tables: Tables, request_id: RequestId = "") -> Response:
    """Replace a value if it is the expected one. A refusal contains the present value."""
    return await _answer(tables, table, swap.operation(do="cas"), request_id=request_id)


@router.post("/tables/{table}/operations")
@answers([{"entry": STORED, "before": STORED, "version": int}], "ALREADY_EXISTS", "CONCURRENCY", *_CODES)
async def run_operations(
    table: Name, body: JsonBody[Operations], tables: Tables, request_id: RequestId = ""
) -> Response:
    """Run operations in one transaction. If one is refused, nothing is written."""
    found = await tables.run(table, [prepared(each.operation()) for each in body.operations], request_id=request_id)
    if isinstance(found, dict):
        return _refusal(found, f"operations.{found['at']}")
    return json_response([
        {"entry": _shown(each["entry"]), "before": _shown(each["before"]), "version": each["version"]} for each in found
    ])  # fmt: skip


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

    The answer is the tuple of the entry with the node that got the request. An entry that does not exist is a tuple of
    nulls, and no error.
    """
    if (stream == "UpdateStream") != ("value" in given.model_fields_set):
        raise InvalidBodyError("a tuple has a value for UpdateStream, and only there", field="value")
    return json_response(await tables.send(table, stream, given.model_dump(exclude_unset=True), request_id=request_id))


@router.get("/tables/{table}/conflicts", operation_id="listEntryConflicts")
@answers([CONFLICT], "UNKNOWN_TABLE", "UNAVAILABLE", "CONFLICT")
async def list_conflicts(table: Name, tables: Tables) -> Response:
    """List up to 1,000 entries that were changed on both sides of a split network, with all their values."""
    return json_response([
        {
            "key": each["key"],
            "versions": [
                {
                    "node": version["node"],
                    "lastModified": datetime.fromtimestamp(version["lastModified"] / 1000, UTC),
                    "entry": _shown(version["entry"]),
                }
                for version in each["versions"]
            ],
        }
        for each in await tables.conflicts(table)
    ])  # fmt: skip


@router.post("/tables/{table}/restore", operation_id="restoreTable")
@answers(RESTORED, "UNKNOWN_TABLE", "UNAVAILABLE", "CONFLICT")
async def restore(table: Name, choice: JsonBody[Restore], tables: Tables) -> Response:
    """Resolve up to 1,000 conflicts of a table, and return what was replaced. Replaced values are kept as revisions."""
    report = await tables.restore(table, node=choice.from_, strategy=choice.merge)
    replaced = [
        {
            "key": each["key"],
            "entry": _shown(each["entry"]),
            "lost": [{"node": by, "entry": _shown(text)} for by, text in each["lost"]],
        }
        for each in report["replaced"]
    ]
    return json_response({**report, "replaced": replaced})


@router.post("/tables/{table}/purge", operation_id="purgeTable")
@answers({"removed": int}, "UNKNOWN_TABLE", "CONFLICT", "UNSTABLE")
async def purge(table: Name, tables: Tables) -> Response:
    """Remove all entries of a table, and return their number.

    It needs `purge: true` in the settings of the table on this node. If it fails in the middle, some entries are
    removed already, and you can send it again.
    """
    return json_response({"removed": await tables.purge(table)})


def _described(record: TableRecord) -> dict[str, Any]:
    """Return a table with its settings. Those that only some tables have are left out for others."""
    settings = record.settings
    found: dict[str, Any] = {
        "name": record.name,
        "copies": settings.copies,
        "partitions": settings.partitions,
        "storage": settings.storage,
        "ack": settings.ack,
        "onSplit": settings.on_split,
        "policy": settings.policy,
    }
    found |= {"columns": settings.columns} if settings.columns else {}
    return found | ({"conflicts": settings.conflicts} if settings.on_split == "available" else {})


async def _answer(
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
    """Run one operation, and return the entry. Without `may_read`, the answer has only what the operation wrote."""
    key = operation["key"]
    if mistake := mistake_in_key(key):
        raise InvalidBodyError(mistake, field="key")
    if takes_copy:
        found = await tables.read_copy(table, key)
    else:
        found = await tables.run(table, [prepared(operation)], request_id=request_id)
    if isinstance(found, dict):  # the operation was refused
        return _refusal(found if may_read else {**found, "entry": None}, "key")
    (result,) = found
    text = result["before"] if shows_before else result["entry"]
    if text is None:
        detail = f"there is no entry {key!r}"
        return Problem("NOT_FOUND", detail, (Mistake("NOT_FOUND", detail, "key"),)).response()
    if is_value_only:
        entry = EntryRow(text)
        value = b64decode(entry.value) if entry.encoding else dumps(entry.value)
        return Response(value, status, {"Cache-Control": "no-store"}, BYTES if entry.encoding else "application/json")
    if not may_read:
        kept = EntryRow(text).fields.items()  # tags stay unless the operation has others
        own = {} if shows_before else {name: value for name, value in kept if name != "tags" or name in operation}
        return json_response({"key": key, **own, "version": result["version"], "sourcenode": tables.node}, status)
    # The stored text is an object with the value. It becomes a part of the answer without being parsed.
    answer = f'{{"key":{_text(key)},{text[1:-1]},"version":{result["version"]},"sourcenode":{_text(tables.node)}}}'
    return Response(answer, status, {"Cache-Control": "no-store"}, "application/json")


def _may_read(request: Request, table: str, key: str) -> bool:
    """Return whether the sender of a change may also read the entry. A rule of the application may be for GET only."""
    return access_of(request).allows("GET", f"/tables/{table}/entries/{key}")


def _text(value: str) -> str:
    return dumps(value).decode()


def _shown(text: str | None) -> object:
    """Return an entry for `dumps`."""
    if text is None:
        return None
    entry = EntryRow(text)
    found = {"value": entry.value, "expires": entry.expires_ms, "tags": entry.tags}
    return found | ({"encoding": entry.encoding} if entry.encoding else {})


def _refusal(refused: Mapping[str, Any], field: str) -> Response:
    """Return the problem of a refused operation, with the present value."""
    facts = {"value": EntryRow(refused["entry"]).value} if refused["entry"] else {}
    mistake = Mistake(refused["code"], refused["detail"], field)
    return Problem(refused["code"], refused["detail"], (mistake,), facts).response()


async def _content(request: Request) -> Content:
    """Return the value of a body, with its expiry and tags."""
    if request.headers.get("content-type") != BYTES:
        return await _read_content(request)
    body, query = await read_body(request, BODY_BYTES_MAX), request.query_params
    given = {name: query[name] for name in ("expiresIn", "expiresAt") if name in query}
    tags = {"tags": query.getlist("tags")} if "tags" in query else {}
    return Content.check({"value": b64encode(body).decode(), "encoding": "base64", **given, **tags})


_read_content = BodyReader(Content)
