"""Reading of the store of a voting server that does not run.

A server whose message blocks are damaged starts without the messages, counts as current, and never fetches them again.
If it leads, the entries are gone for everybody. So a separate server reads a copy of the blocks first.
"""

from __future__ import annotations

import asyncio
import shutil
from collections.abc import AsyncIterator, Iterable, Mapping
from contextlib import AsyncExitStack, aclosing, asynccontextmanager
from dataclasses import dataclass
from pathlib import Path

from app_framework.cluster.store.interface import Change, Entry
from app_framework.cluster.store.jetstream import PREFIX, STREAM
from app_framework.cluster.store.jetstream_api import JetStreamApi
from app_framework.cluster.store.stream_follower import StreamFollower
from app_framework.messaging.credentials import NatsCredentials
from app_framework.messaging.messenger import Messenger
from app_framework.messaging.nats_bus import NatsBus
from app_framework.messaging.server import NatsServer
from app_framework.messaging.server_config import NatsServerSettings

READ_TIMEOUT_S = 30.0
_SUBJECTS = [f"{PREFIX}.>"]


@dataclass(frozen=True, slots=True)
class VoterFiles:
    """The readable content of a store."""

    changes: Mapping[str, Change]  # the last write of each key
    revision: int  # the revision up to which the server believes that it has everything

    def count_lost(self, entries: Iterable[Entry]) -> int:
        """Return how many of these entries the server lacks, and would never fetch."""
        stored = {key: change.revision for key, change in self.changes.items()}
        return sum(stored.get(entry.key, 0) < entry.revision <= self.revision for entry in entries)


async def read_voter_files(folder: Path, binary: Path) -> VoterFiles:
    """Return what the store in the folder of a voting server has. The store is not changed.

    Raises:
        FrameworkError, OSError: the files could not be read, for example because the disk is full.
    """
    blocks = [*_locate_blocks(folder, folder.name).glob("*.blk")]
    changes = {}
    # Without their index, the server verifies the checksum of every message.
    async with (
        _serve_copy(folder, binary, blocks) as (api, last),
        aclosing(StreamFollower(api, _SUBJECTS).messages()) as messages,
    ):
        async for stored in messages:
            if stored is not None:
                if stored.revision > last:
                    break
                if (key := stored.subject.removeprefix(f"{PREFIX}.entry.")) != stored.subject:
                    changes[key] = Change(key, None if stored.is_deletion else stored.data, stored.revision)
    # Only the index tells blocks that were cut short from those of a server that is behind.
    index = _locate_blocks(folder, folder.name).glob("index.db")
    async with _serve_copy(folder, binary, [*blocks, *index]) as (_, believed):
        return VoterFiles(changes, max(last, believed))


@asynccontextmanager
async def _serve_copy(folder: Path, binary: Path, files: Iterable[Path]) -> AsyncIterator[tuple[JetStreamApi, int]]:
    """Run a server on copies of files. Yield its stream, which ends with a sentinel, and the revision before it."""
    settings = NatsServerSettings(folder.name, folder / "check", NatsCredentials.generate(), jetstream=True)
    async with AsyncExitStack() as stack, asyncio.timeout(READ_TIMEOUT_S):
        stack.callback(shutil.rmtree, settings.directory, ignore_errors=True)
        await asyncio.to_thread(shutil.rmtree, settings.directory, ignore_errors=True)
        server = NatsServer(settings, binary)
        await server.start()
        stack.callback(server.kill)
        (target := _locate_blocks(settings.directory, settings.name)).mkdir(parents=True)
        for file in files:
            await asyncio.to_thread(shutil.copyfile, file, target / file.name)
        messenger = Messenger(await NatsBus.connect(server.connection(), name="check"))
        stack.push_async_callback(messenger.close)
        api = JetStreamApi(messenger, STREAM)
        config = {"name": STREAM, "subjects": _SUBJECTS, "storage": "file", "max_msgs_per_subject": 1}
        await api.request(f"STREAM.CREATE.{STREAM}", config, timeout_s=READ_TIMEOUT_S)
        yield api, (await api.publish(f"{PREFIX}.end", b"", {}, timeout_s=READ_TIMEOUT_S)).revision - 1


def _locate_blocks(folder: Path, server: str) -> Path:
    return folder / "store" / server / "jetstream" / "APP" / "streams" / STREAM / "msgs"
