"""A forwarded write and its reply, as nodes send them: a line of JSON, followed by the rows or the filters."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, field, replace
from typing import TYPE_CHECKING, Literal

from app_framework._internal.current_user import identify_user
from app_framework._internal.tabular.row_problems import RowProblem
from app_framework._internal.text.row_json import include_index, write_values
from app_framework.database.commits.request_keys import RequestKey, digest_write
from app_framework.database.model.columns import is_arrow
from app_framework.distribution.protocol.json_documents import fields_of, read_json, write_json
from app_framework.files.formats import FileFormat
from app_framework.olap.errors import QueryProblem
from app_framework.olap.execution.arrow import write_ipc
from app_framework.olap.partial.query import CHUNK_BYTES
from app_framework.security.changes import Author, DataChange
from app_framework.security.principal import Principal

if TYPE_CHECKING:
    from app_framework._internal.tabular.rows import ArrowStream

WRITE = "write"
"""The endpoint of the nodes."""
MATCHED = "#matched"
"""The column that says whether the node has the joined rows from which the members of a fact are computed."""


@dataclass(frozen=True, slots=True)
class Caller:
    """The user on whose behalf a change is made."""

    name: str | None = None  # None without a login
    roles: tuple[str, ...] = ()
    groups: tuple[str, ...] = ()
    attributes: Mapping[str, tuple[object, ...]] | None = None
    present_name: str = ""  # only read: nodes of 0.11 send the user here, and may put its client into `name`
    is_direct: bool = True  # see `Author`

    @staticmethod
    def of(user: Principal | None, *, is_direct: bool = True) -> Caller:
        """Return the caller for a user."""
        if user is None:
            return Caller(is_direct=is_direct)
        return Caller(
            name=user.name,
            roles=tuple(sorted(user.roles)),
            groups=tuple(sorted(user.groups)),
            attributes=user.attributes,
            is_direct=is_direct,
        )

    @property
    def author(self) -> Author:
        """The user, as rules see it."""
        if self.name is None:
            return Author(None, self.is_direct)
        name = self.present_name or self.name
        user = Principal(name, frozenset(self.roles), frozenset(self.groups), self.attributes or {})
        return Author(user, self.is_direct)


def list_sent_fields(message: object) -> dict[str, object]:
    """Return the fields of a message without its body."""
    fields = fields_of(message)
    fields.pop("body", None)
    return fields


@dataclass(frozen=True, slots=True)
class TableWrite:
    """An insert or a delete."""

    table: str
    branch: str
    format: FileFormat | None  # that of the rows; None for a delete
    body: bytes = b""  # the rows, or the filters as JSON
    encoding: str = ""
    unpacked_max: int | None = None  # the most bytes of compressed rows after unpacking
    caller: Caller | None = None  # None for the application's own work
    # ``place`` returns the rows and their members, and ``try`` only finds out whether ``commit`` would be refused.
    # ``find`` counts the rows of a delete. For a table of keys, it returns the number of the first that the node has.
    # With `levels`, it counts only rows whose key could be on another node, where the same filters would not find it.
    step: Literal["place", "find", "try", "commit"] = "commit"
    levels: tuple[str, ...] = ()  # for ``place`` and ``find``, the full names of the distributing levels
    request_id: str = ""  # the idempotency key, with which a node knows a repetition
    key_owner: str = ""  # the user to whom that key belongs, see `identify_user`

    @staticmethod
    def of_rows(table: str, rows: Iterable[Mapping[str, object]] | ArrowStream, branch: str) -> TableWrite:
        """Return the insert of rows."""
        if is_arrow(rows):
            return TableWrite(table, branch, "arrow", write_ipc(include_index(rows)))
        return TableWrite(table, branch, "json", write_values(rows).encode())

    @staticmethod
    def of_filters(table: str, where: Mapping[str, object], branch: str) -> TableWrite:
        """Return the delete of the rows that match filters."""
        plain = {
            name: condition.to_json() if hasattr(condition, "to_json") else condition
            for name, condition in where.items()
        }
        return TableWrite(table, branch, None, write_values(plain).encode())

    def identify(self) -> RequestKey | None:
        """Return the key by which the database of a node knows a repetition; None without a `request_id`."""
        if not self.request_id:
            return None
        return self.name_key(digest_write(self.format, self.encoding, self.branch, self.body))

    def name_key(self, digest: str = "") -> RequestKey:
        """Return the key of its `request_id`."""
        return RequestKey.of(self.key_owner, self.request_id, self.table, digest)

    def with_sender(self, user: Principal | None) -> TableWrite:
        """Return the write as that of a request to a route of the node."""
        return replace(self, caller=Caller.of(user), key_owner=identify_user(user))

    @property
    def is_direct(self) -> bool:
        """Whether it is the body of a request, and not made by a handler or a component."""
        return self.caller is not None and self.caller.is_direct

    @property
    def change(self) -> DataChange:
        """The change, as rules see it."""
        return DataChange("insert" if self.format else "delete", self.branch, [self.table])

    @property
    def path(self) -> str:
        """The path of the table's own route."""
        return f"/database/tables/{self.table}/{'rows' if self.format else 'delete'}"


@dataclass(frozen=True, slots=True)
class WriteReply:
    """The result of one step on one node."""

    rows: int = 0
    version: int = 0
    has_key: bool = False
    movable_key: tuple[str, ...] = ()  # of ``place``: the key, unless it determines the members
    invalid_rows: tuple[RowProblem, ...] = ()
    invalid_filters: tuple[QueryProblem, ...] = ()
    body: bytes = b""  # of ``place``: a partial result with a table of the rows, and one of their members
    versions: Mapping[str, int] = field(default_factory=dict)  # of a table with a log: by node, instead of `version`


def write_message[Message: (TableWrite, WriteReply)](message: Message) -> Iterator[bytes]:
    """Yield a write or a reply in pieces."""
    yield write_json(list_sent_fields(message)) + b"\n"
    yield from (message.body[at : at + CHUNK_BYTES] for at in range(0, len(message.body), CHUNK_BYTES))


def read_message[Message: (TableWrite, WriteReply)](kind: type[Message], pieces: Iterable[bytes]) -> Message:
    """Return a received write or reply.

    Raises:
        InvalidContributionError: the pieces are something else.
    """
    header, _, body = b"".join(pieces).partition(b"\n")
    return replace(read_json(kind, header, "a forwarded write"), body=body)
