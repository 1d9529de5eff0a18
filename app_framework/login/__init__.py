"""Login with a browser: sessions that all nodes of a cluster accept, and the pages to begin and end them.

def name_of(key: SessionKey, cookie: str) -> str | None:
    document = key.open("session", cookie)  # None if this cluster did not begin the session
    return Session.of(document).name if document else None
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from app_framework._internal.lazy_exports import lazy_exports

if TYPE_CHECKING:
    from app_framework.login.session import Session as Session, SessionKey as SessionKey

lazy_exports(globals(), {"app_framework.login.session": ["Session", "SessionKey"]})
