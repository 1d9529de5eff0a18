"""The users of our own nats-servers: one for messages, one for administration, one for routes between servers.

Their passwords are derived from one key, so only nodes with the same key can communicate.
"""

from __future__ import annotations

import base64
import hashlib
import hmac
import re
import secrets
from dataclasses import dataclass, field

KEY_BYTES_MIN = 16

_SALT = b"app-framework nats credentials 1"
_WORD = re.compile(r"[A-Za-z0-9_-]{1,128}\Z")


@dataclass(frozen=True, slots=True)
class NatsUser:
    """A user name with its password, which never appears in a text.

    >>> NatsUser("app", "hidden")
    NatsUser(name='app')
    """

    name: str
    password: str = field(repr=False)

    def __post_init__(self) -> None:
        # Both are part of the URLs of routes, where other characters would have to be escaped.
        if not _WORD.match(self.name) or not _WORD.match(self.password):
            raise ValueError("a NATS user and its password are words of letters, digits, '-' and '_'")


@dataclass(frozen=True, slots=True)
class NatsCredentials:
    """The three users of every server in a cluster.

    >>> NatsCredentials.derive(b"a secret of the cluster") == NatsCredentials.derive(b"a secret of the cluster")
    True

    Args:
        app: the user who sends and receives messages, and uses JetStream.
        system: the user who administers servers (the account ``$SYS``).
        route: the user with whom a server connects to another one.
    """

    app: NatsUser
    system: NatsUser
    route: NatsUser

    @classmethod
    def derive(cls, key: bytes) -> NatsCredentials:
        """Return the credentials for a key. They reveal nothing about the key.

        Raises:
            ValueError: when the key is too short.
        """
        if len(key) < KEY_BYTES_MIN:
            raise ValueError(f"the key has {len(key)} bytes, but it needs at least {KEY_BYTES_MIN}")
        return cls(*(NatsUser(name, _derive_password(key, name)) for name in ("app", "sys", "route")))

    @classmethod
    def generate(cls) -> NatsCredentials:
        """Return random credentials."""
        return cls.derive(secrets.token_bytes(32))


def _derive_password(key: bytes, purpose: str) -> str:
    """Return a password derived by HKDF-SHA256 (RFC 5869), with one block of output, that needs no quotes."""
    pseudorandom = hmac.digest(_SALT, key, hashlib.sha256)
    block = hmac.digest(pseudorandom, purpose.encode() + b"\x01", hashlib.sha256)
    return base64.urlsafe_b64encode(block).decode().rstrip("=")
