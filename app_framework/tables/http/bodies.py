"""The bodies and the responses of `/tables`."""

from __future__ import annotations

from datetime import datetime
from typing import Annotated, Any, Literal, NotRequired, Self, TypedDict

from pydantic import AfterValidator, Field, WithJsonSchema, model_validator

from app_framework.tables import defaults
from app_framework.tables.access.checks import BODY_BYTES_MAX, OPERATIONS_MAX, TAG_CHARS_MAX, TAGS_MAX
from app_framework.tables.errors import TableSettingsError
from app_framework.tables.operations import explain_invalid_key
from app_framework.tables.record import TableSettings
from app_framework.web.content.encoding import loads_exact
from app_framework.web.content.request_body import FieldError, RequestBody, Seconds
from app_framework.web.errors import InvalidBodyError

PARTITIONS_MAX = 1_024
COPIES_MAX = 100


def _check_key(key: str) -> str:
    if problem := explain_invalid_key(key):
        raise FieldError(problem)
    return key


EntryKey = Annotated[str, AfterValidator(_check_key), Field(description="The key of an entry.", examples=["greeting"])]
Moment = Annotated[
    str,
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
    copies: int = Field(defaults.COPIES, ge=1, le=COPIES_MAX, description="The number of nodes that have each entry.")
    partitions: int = Field(
        defaults.PARTITIONS, ge=1, le=PARTITIONS_MAX, description="The number of parts. It cannot be changed."
    )
    storage: Literal["disk", "memory"] = defaults.STORAGE
    ack: Literal["all"] | Annotated[int, Field(ge=1, le=COPIES_MAX)] = Field(
        defaults.ACK, description="The number of copies that must have a write before it is acknowledged."
    )
    on_split: Literal["consistent", "available"] = Field(
        defaults.ON_SPLIT,
        description="Which sides of a network partition stay available: the one with a majority, or all. `available` "
        "has conflicts.",
    )
    policy: Literal["partitioned", "consensus"] = Field(
        defaults.POLICY, description="`consensus` for a small table that all voters have."
    )
    columns: dict[str, str] = Field(
        {}, description="The type of each field, if all values are objects.", examples=[{"price": "decimal(12,2)"}]
    )
    conflicts: Any = Field(defaults.CONFLICTS, description="The strategy for conflicts, as in a document database.")

    def to_settings(self) -> TableSettings:
        """Return the settings, if they fit together."""
        settings = TableSettings(**{name: value for name, value in self if name != "name"})
        try:
            settings.check()
        except TableSettingsError as error:
            raise InvalidBodyError(error.advice, field=error.setting) from None
        return settings


class _Options(_TableBody):
    """The settings of a value. These models only describe operations; `access.checks` checks them."""

    encoding: Literal["base64"] | None = Field(None, description="For bytes, whose value is a text in base64.")
    expires_in: Seconds | None = Field(None, description="The time after which the entry expires.")
    expires_at: Moment | None = Field(None, description="The time at which the entry expires.")
    tags: list[Annotated[str, Field(min_length=1, max_length=TAG_CHARS_MAX)]] = Field([], max_length=TAGS_MAX)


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


class Operations(_TableBody):
    """Operations on keys of one partition."""

    operations: list[Operation] = Field(min_length=1, max_length=OPERATIONS_MAX)


class Tuple(_TableBody):
    """A tuple for a stream."""

    name: EntryKey
    value: Value = Field(None, description="Only for `UpdateStream`.")

    def to_fields(self, stream: str) -> dict[str, Any]:
        """Return the given fields, if they are those of a stream."""
        if (stream == "UpdateStream") != ("value" in self.model_fields_set):
            raise InvalidBodyError("a tuple has a value for UpdateStream, and only there", field="value")
        return self.model_dump(exclude_unset=True)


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
    "partial": Annotated[bool, Field(description="Whether nodes have not responded, which `missing` lists.")],
    "missing?": list[str],
    "truncated?": Annotated[bool, Field(description="Present if there are more keys than `limit`.")],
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
