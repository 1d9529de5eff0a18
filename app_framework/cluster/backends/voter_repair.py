"""Repair of a voting server whose files are damaged: it begins empty, and fetches the decisions from the others.

Its files are only given up while the other voters decide without it. They then have every acknowledged decision, and an
empty server cannot found a group of its own.
"""

from __future__ import annotations

import asyncio
import logging
import random
from collections.abc import Awaitable, Callable
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from app_framework._internal.data_files import Evidence, delete_data
from app_framework.cluster.backends.servers import ServerSet
from app_framework.cluster.backends.voter_files import MissingEntries, find_missing_entries
from app_framework.cluster.errors import brief
from app_framework.cluster.state.view import DAMAGED_FILES
from app_framework.cluster.store.snapshot import Snapshot
from app_framework.errors import FrameworkError
from app_framework.messaging.server_config import NatsServerSettings

_logger = logging.getLogger("app_framework.cluster.voter_repair")

DAMAGED = "store.damaged"
"""The folder beside the store of a server that keeps its last damaged files."""
ALONE_S = 12.0
"""The least time that the other voters get to choose a leader without a server that could still vote."""


@dataclass(slots=True)
class Damage:
    """The damage of one server."""

    reason: str
    can_vote: bool  # whether it runs with its files while the others have no majority without it
    expected: Snapshot | None = None  # the entries that show that it was only behind, once it has them all
    switches_s: float = 0.0  # when a server that can vote is started or stopped next
    is_suspended: bool = False  # whether the repair has stopped it


class VoterRepair:
    """The damaged voting servers of a node.

    Args:
        servers: the servers of the node.
        binary: the nats-server program.
        confirm: writes through the majority of the voters, and raises an error if there is none.

    Attributes:
        damages: the damage of each server, by its name.
        fetching: the names of the servers that have begun empty, and do not have all decisions yet.
    """

    def __init__(self, servers: ServerSet, binary: Path, confirm: Callable[[], Awaitable[object]]) -> None:
        self.damages: dict[str, Damage] = {}
        self.fetching: set[str] = set()
        self._servers = servers
        self._binary = binary
        self._confirm = confirm

    async def check(self, settings: NatsServerSettings, known: Snapshot) -> bool:
        """Return whether a server has all entries of the node's copy and may start. Otherwise, report it."""
        try:
            missing = await find_missing_entries(settings, self._binary, known)
        except (FrameworkError, OSError) as error:  # a node must start on a full disk, too
            _logger.warning("the files of voter %s could not be checked: %s", settings.name, brief(error))
            return True
        if missing is not None:
            self.report(settings.name, _describe(missing), can_vote=not missing.is_certain, expected=known)
        return missing is None

    def report(self, name: str, reason: str, *, can_vote: bool = False, expected: Snapshot | None = None) -> None:
        """Record that a server needs a new copy; see `Damage`."""
        if name not in self.damages:
            _logger.warning("voter %s fetches the decisions from the other voters again: %s", name, brief(reason))
        if name not in self.damages or expected is None:
            can_vote = can_vote and self.damages.get(name, Damage("", True)).can_vote
            self.damages[name] = Damage(reason, can_vote, expected)

    async def advance(self, slot: str) -> None:
        """Take the next step for a damaged server, if one is due."""
        settings, now_s = self._servers[slot].settings, asyncio.get_running_loop().time()
        damage = self.damages[settings.name]
        if not damage.is_suspended:
            if damage.can_vote and damage.switches_s and not await self._is_due_again(settings, damage, now_s):
                return
            await self._servers.suspend(slot)
            # The time varies, so that two servers which need each other's vote do not keep in step.
            damage.is_suspended, damage.switches_s = True, now_s + ALONE_S * (1 + random.random() / 2)  # noqa: S311
        if await self._has_majority():
            await asyncio.to_thread(_set_store_aside, settings.directory)
            if await self._start(slot):
                del self.damages[settings.name]
                self.fetching.add(settings.name)
                _logger.info("voter %s begins empty; its files are in %s", settings.name, settings.directory / DAMAGED)
        elif damage.can_vote and now_s >= damage.switches_s:
            damage.is_suspended, damage.switches_s = False, now_s + 2 * ALONE_S
            damage.can_vote = await self._start(slot)

    def explain(self, slot: str) -> str:
        """Return why the cluster cannot count on a server; empty if it can.

        That includes one that votes with doubtful files, because it may stop again at any moment.
        """
        settings = self._servers[slot].settings
        if (damage := self.damages.get(settings.name)) is None:
            is_fetching = settings.name in self.fetching
            return f"{DAMAGED_FILES}, and is fetching new ones from the other voting nodes" if is_fetching else ""
        trouble = f"{DAMAGED_FILES} in {settings.directory / 'store'} ({brief(damage.reason)})"
        if damage.can_vote:
            return f"{trouble}. It waits a few seconds for the other voting nodes, then recovers automatically"
        return (
            f"{trouble}. It fetches new ones when the other voting nodes have a majority, so start them. If they are "
            f"gone for good, stop the node and run 'af cluster recover --data-dir {settings.directory.parents[2]}'"
        )

    async def _is_due_again(self, settings: NatsServerSettings, damage: Damage, now_s: float) -> bool:
        """Return whether a server that votes with its doubtful files has to stop again."""
        if damage.expected is None:
            return now_s >= damage.switches_s
        if not await self._has_majority():
            return False
        with suppress(FrameworkError, OSError):
            for _ in range(2):  # the server writes while its files are copied
                missing = await find_missing_entries(settings, self._binary, damage.expected)
                if missing is None:
                    del self.damages[settings.name]
                    _logger.info("voter %s was only behind, and keeps its files", settings.name)
                if missing is None or not missing.is_certain:
                    return missing is not None and now_s >= damage.switches_s
            damage.can_vote = False
            return True
        return False

    async def _has_majority(self) -> bool:
        with suppress(FrameworkError):
            await self._confirm()
            return True
        return False

    async def _start(self, slot: str) -> bool:
        try:
            await self._servers.restart(slot)
        except FrameworkError as error:
            await self._servers.suspend(slot)  # the next step tries it again
            _logger.warning("%s", brief(error))
            return False
        return True


def _describe(missing: MissingEntries) -> str:
    return f"they lack {missing.count} of the entries that this node knows"


def _set_store_aside(directory: Path) -> None:
    if (directory / "store").exists():
        delete_data(directory / DAMAGED, Evidence("copied", DAMAGED))  # the other voters have replaced it since
        (directory / "store").rename(directory / DAMAGED)
