"""Feeds: commit rows from arriving files and messages to tables."""

from app_framework._internal.lazy_exports import export_from_stub

export_from_stub(globals())
