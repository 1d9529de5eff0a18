"""Log of membership commands in the consensus store.

The leader logs each command, applies it, and marks it as done. After a change of the leader the new one applies the
commands that are not marked.
"""

from __future__ import annotations

import asyncio
import contextlib
import json
import secrets
from collections.abc import Awaitable, Callable, Coroutine, Mapping
from typing import Any

from app_framework._internal.text.json_text import write
from app_framework.cluster.errors import (
    ConflictError,
    EntryExistsError,
    NoQuorumError,
    StoreMovedError,
    UnknownOutcomeError,
)
from app_framework.cluster.membership.registry_store import RegistryStore
from app_framework.cluster.state.registry import COMMANDS, Command, Registry
from app_framework.cluster.state.view import Decision
from app_framework.cluster.store.interface import Change, Entry
from app_framework.errors import FrameworkError, UserError

Run = Callable[[Coroutine[Any, Any, None], str], None]
"""Runs a coroutine with a name in the background."""

COMMANDS_RETAINED = 200
RETRY_DELAY_S = 0.1
STORE_MARGIN_S = 0.25
"""The time by which the store gives up earlier, because only it knows whether something was written."""


class CommandLog:
    """The membership commands of one cluster. The leader writes them and every node reads them.

    Args:
        registry: the registry, which the commands change.
        run: runs a coroutine in the background.
    """

    def __init__(self, registry: RegistryStore, run: Run) -> None:
        self._registry = registry
        self._run = run

    def decisions(self) -> tuple[Decision, ...]:
        """Return the last decisions, the newest first."""
        entries = (json.loads(entry.value) for entry in self._registry.follower.entries(COMMANDS))
        return tuple(_read_decision(entry) for entry in sorted(entries, key=_read_term_and_time, reverse=True))

    async def execute(self, command: Command) -> Registry:
        """Log a membership command, apply it and mark it as done.

        Raises:
            NotLeaderError: this node does not lead.
            NoQuorumError: no majority can be reached; nothing is logged.
            UnknownOutcomeError: the majority was lost after the command was logged.
            UserError: the command is refused; nothing is logged.
        """
        self._registry.led().after(command)  # a refused command is never logged
        key = f"{COMMANDS}.{command.op_id}"
        entry = self._log_entry(command)
        try:
            revision = await self._create(key, write(entry).encode())
        except EntryExistsError:
            revision = 0
        try:
            result = await self._registry.decide(lambda registry: registry.after(command))
        except NoQuorumError:
            raise UnknownOutcomeError(key) from None  # the next leader finds the command in the log, and applies it
        if revision:
            self._run(self._note_done(key, entry, revision), "done")
        return result

    async def note(self, type_: str, subject: str, reason: str) -> None:
        """Log a decision that is not a command, for people to read. Failures are ignored."""
        entry = {**self._log_entry(Command(secrets.token_hex(8), "cluster_update_node", {}, reason)), "done": True}
        entry |= {"type": type_, "subject": subject}
        key = f"{COMMANDS}.{entry['op_id']}"
        with contextlib.suppress(FrameworkError, UserError, TimeoutError):
            await self._create(key, write(entry).encode())

    async def finish(self) -> None:
        """Apply the commands that a former leader logged and may not have applied, and delete the oldest ones."""
        logged = sorted(self._registry.follower.entries(COMMANDS), key=lambda entry: entry.revision)
        for entry in logged:
            content = json.loads(entry.value)
            if not content.get("done"):
                await self._finish(entry, content)
        for entry in logged[: max(0, len(logged) - COMMANDS_RETAINED)]:
            await self._forget(entry)

    async def _finish(self, entry: Entry, content: dict[str, Any]) -> None:
        command = Command(content["op_id"], content["type"], content["args"], content["reason"])
        with contextlib.suppress(UserError):  # a command that can no longer be applied counts as done
            await self._registry.decide(lambda registry: registry.after(command))
        await self._note_done(entry.key, content, entry.revision)

    async def _forget(self, entry: Entry) -> None:
        store = self._registry.store
        with contextlib.suppress(ConflictError):
            revision = await self._store_call(lambda: store.delete(entry.key, entry.revision))
            self._registry.follower.take(Change(entry.key, None, revision))

    async def _create(self, key: str, value: bytes) -> int:
        revision = await self._store_call(lambda: self._registry.store.create(key, value, op_id=f"create-{key}"))
        self._registry.follower.take(Change(key, value, revision))
        return revision

    async def _note_done(self, key: str, entry: dict[str, Any], revision: int) -> None:
        done = write({**entry, "done": True}).encode()
        with contextlib.suppress(ConflictError, FrameworkError, TimeoutError):
            new = await self._store_call(lambda: self._registry.store.update(key, done, revision))
            self._registry.follower.take(Change(key, done, new))

    async def _store_call(self, call: Callable[[], Awaitable[int]]) -> int:
        """Call the store, and try again while it moves."""
        async with asyncio.timeout(self._registry.rules.command_timeout_s + STORE_MARGIN_S):
            while True:
                try:
                    return await call()
                except StoreMovedError:
                    await asyncio.sleep(RETRY_DELAY_S)

    def _log_entry(self, command: Command) -> dict[str, Any]:
        now = self._registry.clock.now()
        return {
            "op_id": command.op_id,
            "type": command.type,
            "args": dict(command.args),
            "subject": str(command.args.get("node") or command.args.get("name", "")),
            "reason": command.reason,
            "term": self._registry.newest.term if self._registry.newest is not None else 0,
            "node": self._registry.me.identity.name,
            "time": now.isoformat(timespec="milliseconds"),
        }


def _read_decision(entry: Mapping[str, Any]) -> Decision:
    return Decision(
        str(entry["time"]),
        int(entry["term"]),
        str(entry["node"]),
        str(entry["type"]),
        str(entry["subject"]),
        str(entry["reason"]),
    )


def _read_term_and_time(entry: Mapping[str, Any]) -> tuple[int, str]:
    return int(entry["term"]), str(entry["time"])
