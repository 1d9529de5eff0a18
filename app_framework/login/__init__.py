"""Login with a browser: sessions that all nodes of a cluster accept, and the pages to begin and end them.

def name_of(key: SessionKey, cookie: str) -> str | None:
    document = key.open("session", cookie)  # None if this cluster did not begin the session
    return Session.of(document).name if document else None
"""

from __future__ import annotations

from app_framework._internal.lazy_exports import lazy_exports

with lazy_exports(globals()):
    from app_framework.login.session import Session as Session, SessionKey as SessionKey
