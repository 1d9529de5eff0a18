"""Limits of document databases. They are the defaults of the settings of a node."""

from __future__ import annotations

from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class DocumentLimits:
    """Limits of document databases."""

    document_bytes_max: int = 32 << 20  # the largest document
    batch_max: int = 10_000  # the number of changes in one transaction
    waiting_writes_max: int = 10_000  # the number of transactions that may wait for the disk of one database
    attachment_bytes_max: int = 1 << 30  # the largest attachment
    databases_max: int = 1_000  # the number of databases that a node may have copies of
