"""Cubes as clients of SQL see them: tables, with levels and measures as columns."""

from __future__ import annotations

from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class CubeColumn:
    """A level or a measure."""

    name: str
    type: str  # the type as in results: `int64`, `string`, `decimal(15,2)`; see `DataType.parse`
    description: str = ""


@dataclass(frozen=True, slots=True)
class CubeTable:
    """A cube that a user may read, in the schema `public`."""

    name: str
    columns: tuple[CubeColumn, ...]
    description: str = ""
