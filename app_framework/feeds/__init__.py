"""Feeds: commit rows from arriving files and messages to tables."""

from __future__ import annotations

from typing import TYPE_CHECKING

from app_framework._internal.lazy_exports import lazy_exports

if TYPE_CHECKING:
    from app_framework.feeds.folder import Folder as Folder
    from app_framework.feeds.streams.tables import StreamTables as StreamTables
    from app_framework.feeds.subject import FeedOverloadedError as FeedOverloadedError, SubjectFeed as SubjectFeed

lazy_exports(
    globals(),
    {
        "app_framework.feeds.folder": ["Folder"],
        "app_framework.feeds.streams.tables": ["StreamTables"],
        "app_framework.feeds.subject": ["FeedOverloadedError", "SubjectFeed"],
    },
)
