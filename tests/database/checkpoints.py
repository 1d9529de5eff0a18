"""Checkpoints at a moment that a test chooses."""

from __future__ import annotations

from app_framework.database import Database
from app_framework.database.core import BACKGROUND_TIMEOUT_S
from app_framework.database.database import core_of
from app_framework.database.engine.query_pool import PendingResult


def submit_checkpoint(database: Database) -> PendingResult[None]:
    """Make a checkpoint at once. It compresses rows in memory, unless readers prevent it."""
    core = core_of(database)
    return core.submit_commit_job(lambda _: core.writer.make_checkpoint(), BACKGROUND_TIMEOUT_S)
