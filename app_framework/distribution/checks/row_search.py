"""Asks a data cube for rows that a write would change, so that a key has one place and no delete is missed."""

from __future__ import annotations

from dataclasses import dataclass, replace
from typing import TYPE_CHECKING

from app_framework.database.versions.branches import MASTER
from app_framework.distribution.errors import WriteRefusedError
from app_framework.distribution.protocol.data_cube_client import DataCubeFailedError
from app_framework.distribution.protocol.data_cube_requests import REPLIES
from app_framework.distribution.protocol.table_write import WRITE, TableWrite, WriteReply, read_message, write_message
from app_framework.messaging.errors import MessengerError, RemoteError
from app_framework.olap.partial.query import PartialAnswer, Table

if TYPE_CHECKING:
    from app_framework.distribution.discovery.registry_reader import RegistryReader
    from app_framework.distribution.protocol.contribution import Contribution


async def find_rows(registry: RegistryReader, cube: Contribution, write: TableWrite) -> int | None:
    """Return the `rows` of the step ``find``: 0 if there are none, and None if the data cube cannot tell.

    Raises:
        DataCubeFailedError, MessengerError, RemoteError: it has not responded.
    """
    if not registry.is_heard(str(cube.id)):
        return None
    message = await REPLIES.pack(registry.context.messenger, write_message(replace(write, step="find")))
    pieces = await registry.client.send(cube.id, WRITE, message, registry.context.limits.announcement_s)
    reply = read_message(WriteReply, pieces)
    return None if reply.invalid_filters else reply.rows


@dataclass(frozen=True, slots=True)
class KeySearch:
    """The keys of the facts of a write that go to other nodes than that of a data cube."""

    cube: Contribution
    write: TableWrite
    keys: Table

    async def find_first(self, registry: RegistryReader) -> int | None:
        """Return the number of the first key that the data cube has, from 1; 0 for none, None without a response."""
        branch = self.write.branch if self.write.branch in self.cube.branches else MASTER
        body = b"".join(PartialAnswer(0, (self.keys,)).chunks())
        try:
            return await find_rows(registry, self.cube, TableWrite(self.write.table, branch, "arrow", body))
        except DataCubeFailedError, MessengerError, RemoteError:
            return None

    def refuse(self, number: int) -> WriteRefusedError:
        """Return the refusal of the write. A move would be two commits, between which totals are wrong."""
        key = ", ".join(f"{name} {value}" for name, value in self.keys.slice(number - 1, 1).to_pylist()[0].items())
        return WriteRefusedError(
            f"The row with {key} is on node {self.cube.id.node!r}, but its new member belongs on another node, so it"
            " would count twice. Nothing was written. Delete the row first, and then write it again. If these are"
            f" different rows, add the column of the distributing level to the `key` of table {self.write.table!r}.",
            "CONFLICT",
        )
