"""Sessions of browsers: begun by a login, recognised by a cookie on every node, ended by a logout."""

from __future__ import annotations

import asyncio
import logging
import secrets
import time
from collections.abc import Awaitable, Callable, Iterable, Mapping
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import partial
from typing import override
from urllib.parse import urlencode

from app_framework._internal.concurrency.background import BackgroundTasks, begin_again
from app_framework._internal.recent import RecentValues
from app_framework.boot import Lifecycle
from app_framework.errors import ServiceUnavailableError
from app_framework.login.errors import LoginRefusedError
from app_framework.login.session import STORED, Session, SessionKey, name_account
from app_framework.login.session_records import POSTDATED_S, SessionDetails, SessionRecord, SessionRecords
from app_framework.login.session_stamps import SessionStamps, VersionOf
from app_framework.security import Principal
from app_framework.security.sessions import METADATA, PROGRAM, Sessions

_logger = logging.getLogger(__name__)

PHASE_ALONE = 900
"""Phase without a cluster: before the web server."""
PHASE_IN_CLUSTER = 2100
"""Phase in a cluster: after the node has joined. Until then, it recognises no session."""
STORE_S = 5.0
"""The time that a start waits for the consensus store."""
SWEEP_S = 60.0
"""The time between two removals of expired records."""
AGAIN_S = 1.0
UNRECORDED_MAX = 1_000
"""The number of logins and logouts that a node accepts while the cluster cannot decide."""
SECURE_PREFIX = "__Host-"
"""The beginning of the names of cookies that browsers accept only over HTTPS, and only from the host itself."""
CLIENT_CHARS_MAX = 200
DETAILS_BYTES_MAX = 256 * 1024
"""The largest details of a session: about 5,000 group ids."""
STORED_CACHED_MAX = 1_000
"""The number of large sessions that a node keeps parsed."""
QUERY_CHARS_MAX = 3_000
"""The longest query of the login page that leaves room for the other headers behind nginx."""

PrincipalOf = Callable[[Session], "Principal | None"]
"""Returns the present rights of the user of a session, None if the user is gone."""


@dataclass(frozen=True, slots=True)
class LoginWays:
    """The ways to log in that the login page offers."""

    users: bool = True  # the name and the password of a user of this application
    company: bool = False  # the identity provider of a company


class BrowserSessions(Sessions, Lifecycle):
    """The sessions of this node's users.

    Args:
        records: the records of all sessions.
        principal_of: returns the present rights of a user.
        version_of: returns the version of the credentials of a user.
        key: the key of the cluster; None to keep one in the consensus store.
        cookie: the name of the cookie. Browsers share cookies between the ports of a machine, so each application has
            its own.
        lifetime_s: the time after which a session ends.
        phase: the phase of the start in which it reads the records.
        ways: the ways to log in.
        cluster_uid: returns the unique id of the cluster, which a restore or a recovery changes.
    """

    def __init__(
        self,
        records: Callable[[], SessionRecords],
        principal_of: PrincipalOf,
        version_of: VersionOf,
        key: bytes | None,
        cookie: str,
        lifetime_s: float,
        phase: int = PHASE_ALONE,
        ways: LoginWays | None = None,
        cluster_uid: Callable[[], str] = str,
    ) -> None:
        self._cluster_uid = cluster_uid
        self._process = secrets.token_hex(4)
        self.phase = phase
        self.ways = ways or LoginWays()
        self.cookie = cookie
        self.lifetime_s = lifetime_s
        self._open_records = records
        self._records: SessionRecords | None = None
        self._principal_of = principal_of
        self._stamps = SessionStamps(cookie, version_of)
        self._stored = RecentValues[str, Session](STORED_CACHED_MAX)
        self._key = None if key is None else SessionKey(key)
        self._tasks = BackgroundTasks("the sessions of browsers")
        self._sweeper = BackgroundTasks("the expired sessions")

    @property
    def records(self) -> SessionRecords:
        """The records of all sessions."""
        if self._records is None:
            self._records = self._open_records()
        return self._records

    async def start(self) -> None:
        """Read which sessions have ended, and end those whose password or groups have changed."""
        await asyncio.wait([self._tasks.start(self._read(), "reading")], timeout=STORE_S)
        self._sweeper.start(begin_again(self._sweep, "the removal of expired sessions", SWEEP_S), "sweeping")

    async def stop(self) -> None:
        """Stop reading, and close the records."""
        await self._sweeper.stop()
        await self._tasks.stop()
        records, self._records = self._records, None
        if records is not None:
            await records.close()

    async def _read(self) -> None:
        while True:
            try:
                await self._end_outdated(await self.records.read())
                await self.records.remove_stray_details()
                return
            except ServiceUnavailableError as error:
                _logger.warning("nobody can log in with a browser until the cluster decides: %s", error)
                await asyncio.sleep(AGAIN_S)

    async def _sweep(self) -> None:
        """Remove expired records. End sessions that stay postdated, so that they do not open when their time comes."""
        since_s: dict[SessionRecord, float] = {}
        while True:
            await asyncio.sleep(SWEEP_S)
            now_s = time.monotonic()
            since_s = {record: since_s.get(record, now_s) for record in self.records.find_postdated()}
            with suppress(ServiceUnavailableError):
                await self.records.remove_expired()
                for record in [record for record in since_s if now_s >= since_s[record] + POSTDATED_S]:
                    await self.records.end(record.id, record.name, record.ends_s)

    async def _end_outdated(self, records: list[SessionRecord]) -> None:
        """End sessions of earlier credentials, also on nodes that still have the earlier configuration."""
        if not records:
            return
        key = await self.key()
        own = [record for record in records if self._stamps.is_own(record.id)]
        await self.end(*(record for record in own if not self._stamps.matches(key, record.id, record)))

    async def key(self) -> SessionKey:
        """Return the key with which this cluster signs sessions."""
        if self._key is None:
            self._key = SessionKey(await self.records.key())
        return self._key

    def _known_key(self) -> SessionKey | None:
        if self._key is None and (key := self.records.known_key()) is not None:
            self._key = SessionKey(key)
        return self._key

    def find(self, proof: bytes) -> Session | None:
        """Return the open session that a header proves, see `proof_of_session`."""
        carried = self._unseal(proof)
        return None if carried is None else self._if_open(carried)

    def find_to_end(self, proof: bytes) -> Session | None:
        """Return the session that a logout ends. It may only seem to have expired, because the clock is wrong."""
        carried = self._unseal(proof)
        session = None if carried is None else self._complete(carried)
        return session if session is not None and self.records.is_open(session.id) else None

    async def resolve(self, carried: Session) -> Session | None:
        """Return the open session for the content of a cookie, also if another node began it a moment ago.

        Raises:
            ServiceUnavailableError: the session is not in the cookie, and the cluster does not respond.
        """
        if self._complete(carried) is None and self.records.is_open(carried.id):
            self._keep_stored(await self.records.fetch_details(carried.id))
        session = self._if_valid(carried)
        if session is not None and self._lacks_record(session):
            return session if await self.records.is_recorded_as_open(session.id) else None
        return session

    @override
    def principal(self, proof: bytes) -> Principal | None:
        session = self.find(proof)
        return None if session is None else self._principal_of(session)

    @override
    async def identify(self, proof: bytes) -> Principal | None:
        carried = self._unseal(proof)
        session = None if carried is None else await self.resolve(carried)
        return None if session is None else self._principal_of(session)

    @override
    def authorization_of(self, cookies: bytes) -> bytes | None:
        sealed = self._sealed(cookies)
        return PROGRAM + sealed.encode("latin-1") if sealed else None

    def _sealed(self, proof: bytes) -> str | None:
        if proof.startswith(PROGRAM):
            return proof.removeprefix(PROGRAM).decode("latin-1")
        known = _parse_cookies(proof)
        return known.get(f"{SECURE_PREFIX}{self.cookie}") or known.get(self.cookie)

    def _unseal(self, proof: bytes) -> Session | None:
        sealed = self._sealed(proof)
        key = self._known_key()
        document = key.open("session", sealed) if sealed and key is not None else None
        return None if document is None else Session.of(document)

    def _if_open(self, carried: Session) -> Session | None:
        session = self._if_valid(carried)
        return None if session is None or self._lacks_record(session) else session

    def _lacks_record(self, session: Session) -> bool:
        """Return whether a session has no record here, and may have had one that ended it.

        Records are removed, and no backup has them. Only a session of this very cluster may still be waiting for one.
        """
        if session.id.startswith(self._origin):
            return self.records.may_be_removed(session.id, session.ends_s)
        return self.records.record(session.id) is None

    @property
    def _origin(self) -> str:
        return self._cluster_uid()[:8] or self._process

    def _if_valid(self, carried: Session) -> Session | None:
        session = self._complete(carried)
        if session is None or not self._is_current(session) or not self.records.is_open(session.id):
            return None
        assert self._key is not None, "it has opened the cookie"
        return session if self._stamps.matches(self._key, session.id, session) else None

    def _complete(self, carried: Session) -> Session | None:
        """Return the whole session for the content of a cookie, if this node knows it."""
        if carried.source != STORED:
            return carried
        return self._stored.get(carried.id) or self._keep_stored(self.records.details(carried.id))

    def _is_current(self, session: Session) -> bool:
        """Return whether the time is between the login and the end of a session."""
        left_s = session.ends_s - self.records.now_s()
        if left_s > self.lifetime_s and (record := self.records.record(session.id)):
            return not self.records.is_postdated(record.began_s)
        return left_s > 0

    def _keep_stored(self, details: SessionDetails) -> Session | None:
        if details.session is None:
            return None
        session = Session.of(details.session)
        return self._stored.keep(session.id, session)

    @override
    def login_url(self, next_url: str, cookies: bytes) -> str:
        why = {"why": "ended"} if any(name.endswith(self.cookie) for name in _parse_cookies(cookies)) else {}
        query = urlencode({"next": next_url} | why)
        return f"/login?{query if len(query) <= QUERY_CHARS_MAX else urlencode(why)}"

    @property
    @override
    def has_browser_login(self) -> bool:
        return self.ways.users or self.ways.company

    @override
    def find_metadata(self, path: str) -> str:
        return METADATA + path if self.ways.company and path == "/mcp" else ""

    def of_same_user(self, user: Principal) -> list[SessionRecord]:
        """Return the open sessions of a user, the newest first. A token or another account may have the same name."""
        return [record for record in self.records.of(user.name) if _belongs_to(record, user)]

    async def end_own(self, user: Principal, id_: str) -> None:
        """End a session if it belongs to a user, also if this node has not received its record yet.

        Raises:
            ServiceUnavailableError: this node does not know the session, and the cluster does not respond.
        """
        record = self.records.record(id_) or await self.records.fetch_open(id_)
        if record is not None and not record.is_ended and _belongs_to(record, user):
            await self.end(record)

    async def begin(self, session: Session, client: str, details: SessionDetails, *, once: bool = False) -> str:
        """Return the cookie of a new session. Without a majority, the list of open sessions gets it later.

        Args:
            session: the session. Its id gets a stamp.
            client: the header ``User-Agent``.
            details: the part that stays on the nodes.
            once: whether the id follows from a code, so that the cluster has to confirm that it is new.

        Raises:
            LoginRefusedError: the session is too large, or its code was used before.
            ServiceUnavailableError: the session needs a majority, or too many others wait for one.
        """
        key = await self.key()
        session = replace(
            session, id=self._stamps.stamp(key, session.id if once else self._origin + session.id, session)
        )
        details = replace(details, session=None if session.fits_cookie else session.to_document())
        if len(details.to_bytes()) > DETAILS_BYTES_MAX:
            limit = f"{DETAILS_BYTES_MAX // 1024} KiB"
            raise LoginRefusedError(f"the groups and attributes of {session.name} exceed {limit}", session.name)
        now_s = self.records.now_s()
        record = SessionRecord(
            session.id, session.name, now_s, session.ends_s, client[:CLIENT_CHARS_MAX], False, session.subject
        )
        if not once and details.session is None:
            await self._record(partial(self.records.begin, record, details), session)
        elif not await self.records.begin(record, details):
            raise LoginRefusedError("the code was already used", session.name)
        if details.rights:
            await self.end(*self._with_other_rights(session.subject, details.rights))
        return key.seal("session", session.to_cookie())

    def _with_other_rights(self, subject: str, rights: str) -> Iterable[SessionRecord]:
        """Return the sessions of a person that began before the identity provider changed the groups."""
        known = self.records.of_subject(subject)
        return [record for record in known if self.records.details(record.id).rights not in ("", rights)]

    async def end(self, *sessions: Session | SessionRecord) -> bool:
        """End sessions on all nodes. Return False if the other nodes learn it later, as soon as they have a majority.

        Raises:
            ServiceUnavailableError: too many sessions wait for a majority.
        """
        for session in sessions:
            self.records.end_here(session.id)
        ends = (
            self._record(partial(self.records.end, session.id, session.name, session.ends_s), session)
            for session in sessions
        )
        return all(await asyncio.gather(*ends))

    async def _record(self, change: Callable[[], Awaitable[object]], session: Session | SessionRecord) -> bool:
        """Change the records of all nodes, now or as soon as the cluster can decide. Return whether it is done."""
        try:
            await change()
        except ServiceUnavailableError:
            if len(self._tasks) >= UNRECORDED_MAX:
                raise
            self._tasks.start(self._record_later(change, session.ends_s), f"record {session.id}")
            return False
        return True

    async def _record_later(self, change: Callable[[], Awaitable[object]], ends_s: float) -> None:
        until_s = time.monotonic() + self.lifetime_s  # a clock that is ahead must not cancel a logout
        while time.monotonic() < until_s or self.records.now_s() < ends_s:
            await asyncio.sleep(AGAIN_S)
            with suppress(ServiceUnavailableError):
                await change()
                break

    def __repr__(self) -> str:
        return f"<BrowserSessions in the cookie {self.cookie!r}>"


def _belongs_to(record: SessionRecord, user: Principal) -> bool:
    account = name_account(record.subject) if record.subject else ""
    return record.name == user.name and user.account == account


def _parse_cookies(header: bytes) -> Mapping[str, str]:
    pairs = (pair.strip().partition("=") for pair in header.decode("latin-1").split(";"))
    return {name: value for name, _, value in pairs}
