"""Check of a voting server's files before it starts.

A server whose message blocks are damaged starts without the messages, counts as current, and never fetches them again.
If it leads, the entries are gone for everybody. So a separate server reads a copy of the blocks first, and what it
finds is compared with the node's own copy of the decisions.
"""

from __future__ import annotations

import asyncio
import shutil
from collections.abc import Mapping
from contextlib import AsyncExitStack, aclosing, suppress
from dataclasses import dataclass
from pathlib import Path

from app_framework.cluster.store.jetstream import PREFIX, STREAM
from app_framework.cluster.store.jetstream_api import JetStreamApi
from app_framework.cluster.store.snapshot import PASSING, Snapshot
from app_framework.cluster.store.stream_follower import StreamFollower
from app_framework.messaging.messenger import Messenger
from app_framework.messaging.nats_bus import NatsBus
from app_framework.messaging.server import NatsServer
from app_framework.messaging.server_config import NatsServerSettings

READ_TIMEOUT_S = 30.0


@dataclass(frozen=True, slots=True)
class MissingEntries:
    """The entries that a server lacks."""

    count: int
    is_certain: bool  # False if the server may only be behind, for example after a power cut


async def find_missing_entries(settings: NatsServerSettings, binary: Path, known: Snapshot) -> MissingEntries | None:
    """Return what the files of a voting server lack of a copy of the decisions; None if they have everything.

    Raises:
        FrameworkError, OSError: the files could not be checked, for example because the disk is full.
    """
    revisions, last = await _read_revisions(settings, binary)
    missing = [each.key for each in known.entries if revisions.get(f"{PREFIX}.entry.{each.key}", 0) < each.revision]
    if not missing:
        return None
    is_behind = any(each.revision > last for each in known.entries)
    # Passing entries are deleted often, and the stream forgets deletions.
    return MissingEntries(len(missing), not is_behind and any(key.partition(".")[0] not in PASSING for key in missing))


async def _read_revisions(voter: NatsServerSettings, binary: Path) -> tuple[Mapping[str, int], int]:
    """Return the revision of each subject whose message can be read, and the last revision."""
    settings = NatsServerSettings(voter.name, voter.directory / "check", voter.credentials, jetstream=True)
    async with AsyncExitStack() as stack, asyncio.timeout(READ_TIMEOUT_S):
        stack.callback(shutil.rmtree, settings.directory, ignore_errors=True)
        await asyncio.to_thread(shutil.rmtree, settings.directory, ignore_errors=True)
        server = NatsServer(settings, binary)
        await server.start()
        stack.callback(server.kill)
        # Without their index, the server verifies the checksum of every message when the stream is created.
        await asyncio.to_thread(_copy_blocks, _blocks_folder(voter), _blocks_folder(settings))
        messenger = Messenger(await NatsBus.connect(server.connection(), name="check"))
        stack.push_async_callback(messenger.close)
        api, subjects = JetStreamApi(messenger, STREAM), [f"{PREFIX}.>"]
        config = {"name": STREAM, "subjects": subjects, "storage": "file", "max_msgs_per_subject": 1}
        await api.request(f"STREAM.CREATE.{STREAM}", config, timeout_s=READ_TIMEOUT_S)
        end = (await api.publish(f"{PREFIX}.end", b"", {}, timeout_s=READ_TIMEOUT_S)).revision
        revisions: dict[str, int] = {}
        async with aclosing(StreamFollower(api, subjects).messages()) as messages:
            async for message in messages:
                if message is not None:
                    if message.stored.revision >= end:
                        break
                    revisions[message.stored.subject] = message.stored.revision
        return revisions, end - 1


def _blocks_folder(settings: NatsServerSettings) -> Path:
    return settings.directory / "store" / settings.name / "jetstream" / "APP" / "streams" / STREAM / "msgs"


def _copy_blocks(source: Path, target: Path) -> None:
    target.mkdir(parents=True)
    for block in sorted(source.glob("*.blk")):
        with suppress(FileNotFoundError):  # a running server removes empty blocks
            shutil.copyfile(block, target / block.name)
