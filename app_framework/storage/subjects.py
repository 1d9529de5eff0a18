"""Subjects of the messages between the replicas of document databases and keyed tables."""

from __future__ import annotations

from functools import lru_cache
from typing import Literal
from urllib.parse import quote

Operation = Literal["news", "pull", "copy", "collect", "report", "access", "attachment", "tables", "table-check"]
TableOperation = Literal["execute", "keys", "changes", "conflicts", "partitions"]

ROOT = "_AF.documents"
POSITIONS = f"{ROOT}.positions"
"""The subject on which nodes announce the ends of their logs."""


@lru_cache(maxsize=4096)
def subject_of(node: str, operation: Operation | TableOperation) -> str:
    """Return the subject of an operation of a node. Without a cluster, it is named after its application."""
    return f"{ROOT}.{quote(node).replace('.', '%2E')}.{operation}"
