"""The sessions in the consensus store: which are open, and which have ended before their time."""

from __future__ import annotations

import json
import secrets
from collections.abc import Mapping, Sequence
from dataclasses import asdict, astuple, dataclass, fields
from typing import Any

from app_framework._internal.clock import RetentionClock
from app_framework.cluster.errors import InvalidKeyError
from app_framework.cluster.state.clocks import ClusterClock
from app_framework.cluster.store.interface import Entry, FollowedStore, check_key
from app_framework.cluster.store.records import change_record
from app_framework.errors import ServiceUnavailableError

PREFIX = "session"
DETAILS = "session-details"
KEY = "session-key"
KEY_BYTES = 32
POSTDATED_S = 300.0
"""The time by which a login may be in the future, so that small corrections of a clock end no session."""
REMOVED_UNTIL = "session-removed-until"
"""The key of the latest end among the removed records. It keeps their sessions ended if the clock is set back."""


@dataclass(frozen=True, slots=True)
class SessionRecord:
    """The record of a session. `SessionDetails` has its further fields."""

    id: str  # the id of the session
    name: str  # the name of the user
    began_s: float  # the time of the login, in seconds since 1970
    ends_s: float  # the time at which the session ends
    client: str = ""  # the browser from which the login came
    is_ended: bool = False  # whether the session has ended before its time
    subject: str = ""  # the id of the user at the identity provider

    def to_bytes(self) -> bytes:
        """Return the value for the consensus store."""
        return json.dumps(astuple(self)).encode()

    @staticmethod
    def from_bytes(value: bytes) -> SessionRecord:
        """Return the record in a value of the consensus store."""
        return SessionRecord(*json.loads(value))


@dataclass(frozen=True, slots=True)
class SessionDetails:
    """The part of an open session that is neither in its cookie nor in its record."""

    session: Mapping[str, Any] | None = None  # the whole session, if it is too large for a cookie
    id_token: str = ""  # the ID token, for the logout at the identity provider
    provider_session: str = ""  # the id of the session at the identity provider (`sid`)
    rights: str = ""  # a digest of the groups and attributes that the identity provider has sent
    replaced: Sequence[str] = ()  # earlier sessions of the same browser, whose tabs may still have connections

    def to_bytes(self) -> bytes:
        """Return the value for the consensus store."""
        return json.dumps(asdict(self), separators=(",", ":")).encode()

    @staticmethod
    def from_bytes(value: bytes) -> SessionDetails:
        """Return the details in a value of the consensus store, without the fields of later releases."""
        document = json.loads(value)
        return SessionDetails(**{f.name: document[f.name] for f in fields(SessionDetails) if f.name in document})


class SessionRecords:
    """The records of all sessions of a cluster."""

    def __init__(self, store: FollowedStore, clock: ClusterClock) -> None:
        self.clock = clock
        self._retention_clock = RetentionClock(clock)
        self._removed_until_s = 0.0
        self._store = store
        self._ended_before: frozenset[str] | None = None

    def now_s(self) -> float:
        """Return the time by which sessions begin and end, in seconds since 1970."""
        return self.clock.now().timestamp()

    async def close(self) -> None:
        """Close the store."""
        await self._store.close()

    async def read(self) -> list[SessionRecord]:
        """Read the sessions that have ended, and return the open ones. Until then, none is recognised.

        Raises:
            ServiceUnavailableError: the cluster does not respond.
        """
        records = [SessionRecord.from_bytes(entry.value) for entry in await self._store.entries(PREFIX)]
        self._removed_until_s = _find_latest_s(await self._store.entries(REMOVED_UNTIL))
        self._ended_before = frozenset(record.id for record in records if record.is_ended)
        return [record for record in records if not record.is_ended]

    def is_open(self, id_: str) -> bool:
        """Return whether a session has not been ended by somebody. This does not wait for other nodes."""
        if self._ended_before is None or id_ in self._ended_before:
            return False
        return not any(record.is_ended for record in self._known(_key(id_)))

    def may_be_removed(self, id_: str, ends_s: float) -> bool:
        """Return whether a session has no record here, and ends no later than one whose record was removed."""
        until_s = max(self._removed_until_s, _find_latest_s(self._store.known(REMOVED_UNTIL)))
        return ends_s <= until_s and not self._store.known(_key(id_))

    async def is_recorded_as_open(self, id_: str) -> bool:
        """Return whether the cluster has the record of an open session, which this node may not have received yet.

        Raises:
            ServiceUnavailableError: the cluster does not respond.
        """
        return await self.fetch_open(id_) is not None

    async def fetch_open(self, id_: str) -> SessionRecord | None:
        """Return the record of an open session, also one that another node has begun a moment ago.

        Raises:
            ServiceUnavailableError: the cluster does not respond.
        """
        try:
            (entry,) = await self._store.read([check_key(_key(id_))])
        except InvalidKeyError:
            return None
        record = None if entry is None else SessionRecord.from_bytes(entry.value)
        return None if record is None or record.is_ended else record

    def of(self, name: str) -> list[SessionRecord]:
        """Return the open sessions of a user, the newest first."""
        now_s = self.now_s()
        found = [r for r in self._known() if r.name == name and r.ends_s > now_s and self.is_open(r.id)]
        return sorted(found, key=lambda record: -record.began_s)

    def known_key(self) -> bytes | None:
        """Return the key with which sessions are signed, None before the first login."""
        return next((entry.value for entry in self._store.known(KEY)), None)

    async def key(self) -> bytes:
        """Return the key with which sessions are signed. The first login of a cluster makes it."""
        entry = await change_record(
            self._store, KEY, lambda known: secrets.token_bytes(KEY_BYTES) if known is None else known.value
        )
        assert entry is not None, "the key is never deleted"
        return entry.value

    def record(self, id_: str) -> SessionRecord | None:
        """Return the record of a session as this node knows it."""
        return next(iter(self._known(_key(id_))), None)

    def details(self, id_: str) -> SessionDetails:
        """Return the details of a session as this node knows them. They are empty if there are none."""
        return _read_details(next(iter(self._store.known(_build_details_key(id_))), None))

    async def fetch_details(self, id_: str) -> SessionDetails:
        """Return the details of a session that another node may have begun a moment ago.

        Raises:
            ServiceUnavailableError: the cluster does not respond.
        """
        return _read_details((await self._store.read([_build_details_key(id_)]))[0])

    def of_subject(self, subject: str) -> list[SessionRecord]:
        """Return the open sessions of a user of the identity provider."""
        return [record for record in self._known() if record.subject == subject and not record.is_ended]

    async def of_provider(self, subject: str, provider_session: str) -> list[SessionRecord]:
        """Return the open sessions that a logout token names, by the user, the session at the provider, or both."""
        try:
            entries: Sequence[Entry] = await self._store.entries(PREFIX)
            more: Sequence[Entry] = await self._store.entries(DETAILS)
        except ServiceUnavailableError:
            entries = self._store.known(PREFIX)
            more = self._store.known(DETAILS)
        details = {entry.key: entry for entry in more}

        def is_named(record: SessionRecord) -> bool:
            if record.is_ended or not record.subject or subject not in ("", record.subject):
                return False
            own = _read_details(details.get(_build_details_key(record.id))).provider_session
            return own == provider_session if own and provider_session else bool(subject)

        return list(filter(is_named, (SessionRecord.from_bytes(entry.value) for entry in entries)))

    async def begin(self, record: SessionRecord, details: SessionDetails) -> bool:
        """Add a session. Return False if the id was used before, or has ended."""
        value = record.to_bytes()
        entry = await change_record(self._store, _key(record.id), lambda known: known.value if known else value)
        if entry is None or entry.value != value:
            return False
        if details != SessionDetails():
            await self._keep_details(record.id, details)
        return True

    async def remove_expired(self) -> None:
        """Remove the records of sessions whose time is over. If no majority agrees on the time, the earliest counts."""
        now_s = self._retention_clock.now_s()
        clocks = self.clock.compare()
        if clocks.reference:
            now_s = min(now_s, self.now_s() + min(clocks.offsets_s.values()))
        if not (expired := [record for record in self._known() if record.ends_s < now_s]):
            return
        until_s = max(record.ends_s for record in expired)
        await change_record(
            self._store, REMOVED_UNTIL, lambda known: str(max(until_s, float(known.value) if known else 0.0)).encode()
        )
        for record in expired:
            await change_record(self._store, _build_details_key(record.id), lambda _: None)
            await change_record(self._store, _key(record.id), lambda _: None)

    def find_postdated(self) -> list[SessionRecord]:
        """Return the open sessions whose login is in the future."""
        return [record for record in self._known() if not record.is_ended and self.is_postdated(record.began_s)]

    def is_postdated(self, began_s: float) -> bool:
        """Return whether the time of a login is in the future, so that its session would last too long."""
        return self.clock.is_in_future(began_s - POSTDATED_S)

    async def _keep_details(self, id_: str, details: SessionDetails) -> None:
        """Store the details of a session, unless it already has some."""
        await change_record(
            self._store, _build_details_key(id_), lambda known: known.value if known else details.to_bytes()
        )

    async def remove_stray_details(self) -> None:
        """Remove the details that have outlived their sessions."""
        keys = [entry.key for entry in await self._store.entries(DETAILS)]  # first, because they are written last
        records = [SessionRecord.from_bytes(entry.value) for entry in await self._store.entries(PREFIX)]
        for key in set(keys) - {_build_details_key(record.id) for record in records if not record.is_ended}:
            await change_record(self._store, key, lambda _: None)

    def end_here(self, id_: str) -> None:
        """End a session on this node only."""
        if self._ended_before is not None:
            self._ended_before |= {id_}

    async def end(self, id_: str, name: str, ends_s: float) -> None:
        """End a session on all nodes.

        Raises:
            ServiceUnavailableError: the cluster cannot decide now, so the session goes on.
        """
        record = SessionRecord(id_, name, self.now_s(), ends_s, is_ended=True)
        await change_record(self._store, _key(id_), lambda _: record.to_bytes())
        await change_record(self._store, _build_details_key(id_), lambda _: None)

    def _known(self, prefix: str = PREFIX) -> list[SessionRecord]:
        """Return the records as this node last knew them."""
        return [SessionRecord.from_bytes(entry.value) for entry in self._store.known(prefix)]


def _find_latest_s(entries: Sequence[Entry]) -> float:
    return max((float(entry.value) for entry in entries), default=0.0)


def _read_details(entry: Entry | None) -> SessionDetails:
    return SessionDetails() if entry is None else SessionDetails.from_bytes(entry.value)


def _build_details_key(id_: str) -> str:
    return f"{DETAILS}.{id_}"


def _key(id_: str) -> str:
    return f"{PREFIX}.{id_}"
