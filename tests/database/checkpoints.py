"""Checkpoints at a moment that a test chooses."""

from __future__ import annotations

from app_framework.database import Database
from app_framework.database.database import BACKGROUND_TIMEOUT_S
from app_framework.database.engine.query_pool import PendingResult


def submit_checkpoint(database: Database) -> PendingResult[None]:
    """Make a checkpoint at once. It compresses rows in memory, unless readers prevent it."""
    return database.submit_commit_job(lambda _: database.writer.make_checkpoint(), BACKGROUND_TIMEOUT_S)
