"""Login with a browser: sessions that all nodes of a cluster accept, and the pages to begin and end them."""

from __future__ import annotations

from typing import TYPE_CHECKING

from app_framework._internal.lazy_exports import lazy_exports

if TYPE_CHECKING:
    from app_framework.login.session import Session as Session

lazy_exports(
    globals(),
    {
        "app_framework.login.session": ["Session"],
    },
)
