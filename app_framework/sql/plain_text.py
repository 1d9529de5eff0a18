"""Statements without parameters."""

from __future__ import annotations

from sqlalchemy import TextClause, text


def plain_text(sql: str) -> TextClause:
    """Return a statement in which a colon is only a colon, and not the beginning of a parameter."""
    return text(sql.replace(":", r"\:"))
