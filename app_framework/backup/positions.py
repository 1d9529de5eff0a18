"""Validation of the positions that clients send for incremental backups."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Annotated, Any

from pydantic import BaseModel, Field, ValidationError

from app_framework.backup.errors import InvalidPositionError

Number = Annotated[int, Field(strict=True, ge=-1, lt=1 << 62)]
"""A counter in a position, which SQLite can store."""
Text = Annotated[str, Field(strict=True, pattern="^[^\\x00]*$")]


def check_position(position: Mapping[str, Any], model: type[BaseModel]) -> None:
    """Raise `InvalidPositionError` unless a position has the fields of a model."""
    try:
        model.model_validate(position)
    except ValidationError as error:
        raise InvalidPositionError(str(next(iter(error.errors()[0]["loc"]), "id"))) from None
