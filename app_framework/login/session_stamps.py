"""Stamps in the ids of sessions, which end a session when the password or the groups of its user change.

The stamp is in the id because both the cookie and the record have the id.
"""

from __future__ import annotations

import hmac
import json
from collections.abc import Callable
from hashlib import sha256
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from app_framework.login.session import Session, SessionKey
    from app_framework.login.session_records import SessionRecord

VersionOf = Callable[[str, str], "str | None"]
"""Returns the version of the credentials for a name and a subject; None if this node does not know such users."""

SEPARATOR = "-"
STAMP_CHARS = 22


class SessionStamps:
    """Makes and checks ids of the form ``RANDOM-APPLICATION-STAMP``. A stamp reveals nothing about the password.

    Args:
        application: a name of this application. Other applications of the cluster may have other users.
        version_of: returns the version of the credentials of a user.
    """

    def __init__(self, application: str, version_of: VersionOf) -> None:
        self._application = sha256(application.encode()).hexdigest()[:6]
        self._version_of = version_of

    def stamp(self, key: SessionKey, random_id: str, session: Session | SessionRecord) -> str:
        """Return an id with the stamp of the user's present credentials."""
        version = self._version_of(session.name, session.subject) or ""
        return SEPARATOR.join((random_id, self._application, _compute_stamp(key, random_id, version)))

    def is_own(self, id_: str) -> bool:
        """Return whether a node of this application has stamped an id."""
        return id_.split(SEPARATOR)[1:2] == [self._application]

    def matches(self, key: SessionKey, id_: str, session: Session | SessionRecord) -> bool:
        """Return whether the user still has the credentials with which an id was stamped."""
        parts = id_.split(SEPARATOR, 2)
        if len(parts) < 3:  # without a stamp, a changed password would not end the session
            return False
        version = self._version_of(session.name, session.subject)
        return version is None or hmac.compare_digest(parts[2], _compute_stamp(key, parts[0], version))


def _compute_stamp(key: SessionKey, random_id: str, version: str) -> str:
    return key.word("stamp", json.dumps([random_id, version]))[:STAMP_CHARS]
