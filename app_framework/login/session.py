"""Sessions as signed cookies, so that every node recognises them without asking another one.

>>> key = SessionKey(b"0123456789abcdef0123456789abcdef")
>>> sealed = key.seal("session", {"name": "ana"})
>>> key.open("session", sealed), key.open("session", sealed[:-1]), key.open("login", sealed)
({'name': 'ana'}, None, None)
"""

from __future__ import annotations

import hmac
import json
import secrets
from base64 import urlsafe_b64decode
from binascii import Error as BinasciiError
from collections.abc import Mapping
from dataclasses import asdict, dataclass, field
from typing import Any

from app_framework.security.password import encoded

USERS, COMPANY = "users", "company"
"""The sources of sessions: a user of this application, or one of the identity provider."""
STORED = "stored"
"""The source in a cookie that only has the id of its session, because the session is too large."""
COOKIE_JSON_MAX = 1_000
"""The largest session that a cookie contains. By default, nginx allows 4 kB for all headers of a response."""


@dataclass(frozen=True, slots=True)
class Session:
    """The login of a person. `SessionDetails` has what its cookie does not.

    Args:
        name: the name of the user.
        ends_s: the time at which the session ends, in seconds since 1970.
        roles: the roles that the user has directly. Groups can bring more.
        groups: the groups.
        attributes: the values to which cube rules refer.
        source: ``users`` for a user of this application, ``company`` for one of the identity provider.
        id: a random text, and a stamp of the credentials, see `SessionStamps`.
        subject: the id of the user at the identity provider. Users of this application have none.
    """

    name: str
    ends_s: float
    roles: tuple[str, ...] = ()
    groups: tuple[str, ...] = ()
    attributes: Mapping[str, tuple[object, ...]] = field(default_factory=dict)
    source: str = USERS
    id: str = field(default_factory=lambda: secrets.token_hex(12))
    subject: str = ""

    def to_document(self) -> dict[str, Any]:
        """Return the session as a JSON document."""
        return asdict(self)

    @property
    def fits_cookie(self) -> bool:
        """Whether the session is small enough to travel in its cookie."""
        return len(json.dumps(self.to_document(), separators=(",", ":"))) <= COOKIE_JSON_MAX

    def to_cookie(self) -> dict[str, Any]:
        """Return the document for a cookie: the session, or a reference to its record."""
        return (self if self.fits_cookie else Session("", 0, source=STORED, id=self.id)).to_document()

    @staticmethod
    def of(document: Mapping[str, Any]) -> Session:
        """Return the session in a document that `to_document` made."""
        attributes = {name: tuple(values) for name, values in document["attributes"].items()}
        lists = {name: tuple(document[name]) for name in ("roles", "groups")}
        return Session(**{**document, **lists, "attributes": attributes})


class SessionKey:
    """Signs small documents with a key that only the nodes of this cluster have."""

    def __init__(self, key: bytes) -> None:
        self._key = key

    def seal(self, purpose: str, document: object) -> str:
        """Return a document as a text that nobody can change without notice. Everybody can read it."""
        text = encoded(json.dumps(document, separators=(",", ":")).encode())
        return f"{text}.{self.word(purpose, text)}"

    def open(self, purpose: str, sealed: str) -> Any:
        """Return the document in a sealed text, None if it was changed or sealed for another purpose."""
        text, _, signature = sealed.partition(".")
        if not hmac.compare_digest(self.word(purpose, text).encode(), signature.encode()):
            return None
        try:
            return json.loads(urlsafe_b64decode(text + "=" * (-len(text) % 4)))
        except ValueError, BinasciiError:
            return None

    def word(self, purpose: str, text: str) -> str:
        """Return a secret text that follows from another one, so that no node has to remember it."""
        return encoded(hmac.digest(self._key, f"{purpose}\0{text}".encode(), "sha256"))


def name_account(subject: str) -> str:
    """Return the text that identifies an account of the identity provider, in its tokens and in its sessions."""
    return f"subject {subject}"
