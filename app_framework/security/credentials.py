"""The users and tokens of a node, and the check of the credentials in a request.

>>> known = Credentials(users=[User("ana", PasswordHash.of("open sesame"), ("reader",))])
>>> asyncio.run(known.authenticate(b"Basic " + base64.b64encode(b"ana:open sesame")))
Principal(name='ana', roles=frozenset({'reader'}))
"""

from __future__ import annotations

import asyncio
import base64
import binascii
import hashlib
import hmac
import json
import re
import secrets
import threading
from collections.abc import Iterable, Mapping
from concurrent.futures import Future, ThreadPoolExecutor
from dataclasses import dataclass, field, replace
from typing import override

from app_framework._internal.recent import RecentValues
from app_framework.security.authenticator import Authenticator
from app_framework.security.errors import TooManyAttemptsError, UnauthenticatedError
from app_framework.security.password import PASSWORD_BYTES_MAX, STRONG, PasswordHash, PlainPassword
from app_framework.security.principal import Principal
from app_framework.security.scram import ScramProof, ScramVerifier

CACHE_MAX = 1024
"""The maximum number of cached credentials. The least recently used ones are removed first."""

CHECKS_MAX = 32
"""The maximum number of passwords that are being checked or waiting for it."""

WORKERS = 2
"""The number of passwords that are checked at the same time. Each check uses a core for up to 0.2 s."""

AUTHORIZATION_BYTES_MAX = 4 * PASSWORD_BYTES_MAX
"""The maximum length of the header. Longer ones cannot contain valid credentials."""

_TOKEN_HASH = re.compile(r"sha256:[0-9a-f]{64}\Z")

NO_CREDENTIALS = "no credentials"
WRONG = "invalid username or password"
WRONG_TOKEN = "unknown token"  # noqa: S105
UNREADABLE = "credentials that cannot be read"


TOKEN_HASH = "sha256:"  # noqa: S105
"""The beginning of the hash of a token."""


def hash_token(token: str | bytes) -> str:
    """Return the hash of a token; a hash is returned as it is.

    One round of SHA-256 is enough for random bytes, unlike for passwords.

    >>> hash_token("a token")[:20], hash_token(hash_token("a token")) == hash_token("a token")
    ('sha256:e3316e2bafebb', True)
    """
    if isinstance(token, str) and is_token_hash(token):
        return token
    raw = token.encode() if isinstance(token, str) else token
    return f"{TOKEN_HASH}{hashlib.sha256(raw).hexdigest()}"


def is_token_hash(text: str) -> bool:
    """Return whether a text is the hash of a token."""
    return _TOKEN_HASH.match(text) is not None


def check_distinct_tokens(tokens: Iterable[tuple[str, str]]) -> None:
    """Refuse a token that two programs share, because one of them would get the rights of the other.

    Args:
        tokens: the name of each program, and its token or the hash of it.

    Raises:
        ValueError: two tokens have the same value.
    """
    names_by_hash: dict[str, str] = {}
    for name, token in tokens:
        token_hash = hash_token(token)
        if token_hash in names_by_hash:
            raise ValueError(
                f"must have a different token for each program, but {names_by_hash[token_hash]!r} and {name!r} have "
                "the same one. Generate another with: af security secret"
            )
        names_by_hash[token_hash] = name


@dataclass(frozen=True, slots=True)
class User:
    """A user with a password.

    Args:
        name: the name. It has no colon, because Basic authentication does not allow one.
        password: the hash of the password, or a plain one of the configuration.
        roles: the roles: reader, writer or admin.
        groups: the groups.
        attributes: the values that cube rules refer to.
        is_hash_stable: whether the hash is the same on every node and after every start, until the password changes.
            Only then does a new hash end the sessions of the user.
        scram: checks logins with SCRAM; None if only the hash of the password is known.
    """

    name: str
    password: PasswordHash | PlainPassword
    roles: tuple[str, ...]
    groups: tuple[str, ...] = ()
    attributes: Mapping[str, tuple[object, ...]] = field(default_factory=dict)
    is_hash_stable: bool = False
    scram: ScramVerifier | None = field(default=None, compare=False, repr=False)


@dataclass(frozen=True, slots=True)
class Token:
    """A program with a token.

    Args:
        name: the name of the program in the audit log.
        token: the token, a long random text, or its hash.
        roles: the roles: reader, writer or admin.
        groups: the groups.
        attributes: the values that cube rules refer to.
    """

    name: str
    token: str = field(repr=False)
    roles: tuple[str, ...]
    groups: tuple[str, ...] = ()
    attributes: Mapping[str, tuple[object, ...]] = field(default_factory=dict)


class Credentials(Authenticator):
    """Checks Basic and bearer credentials.

    Checking a password is slow by design. Correct credentials are therefore cached, so that repeated requests take only
    microseconds. Wrong ones are not cached. Two threads with a bounded queue do the slow checks, so that many wrong
    guesses do not block known users. Unknown names take as long as known ones. The cache contains keyed digests instead
    of secrets. The key exists only in this process, and comparing digests reveals nothing about the secrets.

    Args:
        users: the users with their passwords.
        tokens: the programs with their tokens.
        cache_max: the maximum number of cached credentials.
        checks_max: the maximum number of passwords that are being checked or waiting for it.

    Raises:
        ValueError: two tokens have the same value.
    """

    def __init__(
        self,
        users: Iterable[User] = (),
        tokens: Iterable[Token] = (),
        *,
        cache_max: int = CACHE_MAX,
        checks_max: int = CHECKS_MAX,
    ) -> None:
        tokens = list(tokens)
        check_distinct_tokens((token.name, token.token) for token in tokens)
        self._key = secrets.token_bytes(32)
        self._users = {user.name: user for user in users}
        self._versions: dict[str, str] = {}  # computed on demand, because that may have to hash a password
        self._tokens = {self._digest(hash_token(token.token).encode()): _build_principal(token) for token in tokens}
        plain = [token for token in tokens if not is_token_hash(token.token)]
        self._scram_tokens = {ScramVerifier.of(token.token): _build_principal(token) for token in plain}
        self.has_hashed_tokens = len(plain) < len(tokens)
        self._scram_by_name = {token.name: not is_token_hash(token.token) for token in tokens}
        self._scram_by_name |= {name: user.scram is not None for name, user in self._users.items()}
        costs = [user.password.cost for user in self._users.values()] or [STRONG]
        self._decoys = tuple(PasswordHash.decoy(cost) for cost in costs)
        self._checks_max = checks_max
        self._verified = RecentValues[bytes, Principal](cache_max)
        self._checking: dict[bytes, Future[Principal | None]] = {}
        self._lock = threading.Lock()
        self._workers = ThreadPoolExecutor(WORKERS, thread_name_prefix="check-password")

    async def authenticate(self, authorization: bytes) -> Principal:
        """Return the user or token that sent a request.

        Raises:
            UnauthenticatedError: when the credentials are wrong, unreadable or of an unsupported kind.
            TooManyAttemptsError: when too many passwords are waiting to be checked.
        """
        if len(authorization) > AUTHORIZATION_BYTES_MAX:
            raise UnauthenticatedError(UNREADABLE)
        scheme, _, rest = authorization.partition(b" ")
        kind = scheme.lower()
        if kind == b"bearer":
            return self._of_token(rest.strip())
        if kind == b"basic":
            return await self._of_password(rest.strip())
        raise UnauthenticatedError(UNREADABLE)

    def user(self, name: str) -> Principal | None:
        """Return a user with the present rights, None if there is none of this name."""
        user = self._users.get(name)
        return _build_principal(user) if user is not None else None

    @override
    def session_version(self, name: str) -> str:
        if name not in self._versions and name in self._users:
            self._versions[name] = _compute_session_version(self._users[name])
        return self._versions.get(name, "")

    def close(self) -> None:
        """Cancel waiting checks and stop the threads."""
        self._workers.shutdown(wait=True, cancel_futures=True)

    def offers_scram(self, name: str) -> bool:
        """Return whether the secret of a user or token allows SCRAM. An unknown name is treated like a known one."""
        like = [*self._users] or [*self._scram_by_name]
        if name not in self._scram_by_name and like:
            name = like[self._number_of(name) % len(like)]
        return self._scram_by_name.get(name, False)

    async def authenticate_proof(self, name: str, proof: ScramProof) -> tuple[Principal, ScramVerifier]:
        """Return the user or token whose secret a client has proved to know, and the verifier of that secret.

        Raises:
            UnauthenticatedError: when the proof is wrong.
            TooManyAttemptsError: when too many passwords are waiting to be checked.
        """
        for verifier, principal in self._scram_tokens.items():
            if verifier.accepts(proof):
                return principal, verifier
        user = self._users.get(name)
        right = user.scram if user and user.scram and user.scram.accepts(proof) else None
        digest = b"scram " + (right.stored_key if right else secrets.token_bytes(32))  # never that of a header
        if self._verified.get(digest) is None:
            # A proof is checked in microseconds. It waits like a password, so that guessing is just as slow.
            await self._checked(digest, name, "")
        if user is None or right is None:
            raise UnauthenticatedError(WRONG, name if user else "")
        self._verified.keep(digest, _build_principal(user))
        return _build_principal(user), right

    def _of_token(self, token: bytes) -> Principal:
        principal = self._tokens.get(self._digest(hash_token(token).encode()))
        if principal is None:
            raise UnauthenticatedError(WRONG_TOKEN)
        return principal

    async def _of_password(self, encoded: bytes) -> Principal:
        digest = self._digest(encoded)
        found = self._verified.get(digest)
        if found is None:
            name, password = _decode_basic_credentials(encoded)
            found = await self._checked(digest, name, password)
            if found is None:
                raise UnauthenticatedError(WRONG, name if name in self._users else "")
        return found

    async def _checked(self, digest: bytes, name: str, password: str) -> Principal | None:
        """Return the result of a check, which requests with the same credentials share. Browsers often send six."""
        with self._lock:
            check = self._checking.get(digest)
            if check is None:
                if len(self._checking) >= self._checks_max:
                    raise TooManyAttemptsError(self._checks_max)
                check = self._workers.submit(self._check, digest, name, password)
                self._checking[digest] = check
        # Cancelling one request must not cancel the check for the others.
        return await asyncio.shield(asyncio.wrap_future(check))

    def _check(self, digest: bytes, name: str, password: str) -> Principal | None:
        try:
            user = self._users.get(name)
            right = (user.password if user else self._decoy(name)).matches(password)
            return self._verified.keep(digest, _build_principal(user)) if user and right else None
        finally:
            with self._lock:
                self._checking.pop(digest, None)

    def _decoy(self, name: str) -> PasswordHash:
        """Return the hash that a password for an unknown name is compared with.

        It is always the same for the same name, and as slow to check as that of a user.
        """
        return self._decoys[self._number_of(name) % len(self._decoys)]

    def _number_of(self, name: str) -> int:
        return int.from_bytes(self._digest(name.encode("utf-8", "surrogateescape"))[:4])

    def _digest(self, raw: bytes) -> bytes:
        return hmac.digest(self._key, raw, "sha256")

    def __repr__(self) -> str:
        return f"<Credentials of {len(self._users)} users and {len(self._tokens)} tokens>"


def _decode_basic_credentials(encoded: bytes) -> tuple[str, str]:
    """Return name and password from Basic credentials (RFC 7617), encoded in UTF-8 or else in Latin-1."""
    try:
        raw = base64.b64decode(encoded, validate=True)
    except binascii.Error:
        raise UnauthenticatedError(UNREADABLE) from None
    try:
        text = raw.decode()
    except UnicodeDecodeError:
        text = raw.decode("latin-1")
    name, colon, password = text.partition(":")
    if not colon:
        raise UnauthenticatedError(UNREADABLE)
    return name, password


def _compute_session_version(user: User) -> str:
    return json.dumps([str(user.password) if user.is_hash_stable else "", sorted(set(user.groups))])


def _build_principal(known: User | Token) -> Principal:
    principal = Principal.of(known.name, known.roles, known.groups, known.attributes)
    return replace(principal, account=f"token {known.name}") if isinstance(known, Token) else principal
