"""Conditions that every row of a table must satisfy."""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import dataclass

_FIXED_LENGTH = re.compile(r"(?P<element>[^\[\]]+)\[\s*(?P<length>[1-9][0-9]{0,8})\s*\]\s*")


@dataclass(frozen=True, slots=True)
class RowCheck:
    """One check of a table, which fits the types of its columns."""

    description: str  # names it in messages: "check 'positive' (quantity > 0)"
    sql: str  # its condition, with unqualified columns
    columns: tuple[str, ...]  # those that it reads
    path: tuple[str | int, ...]  # the place of its declaration in the configuration

    @property
    def failure(self) -> str:
        """The SQL condition that a row fails: the check is false or null, or cannot be computed."""
        return f"(TRY({self.sql}) IS NOT TRUE)"


def split_array_lengths(types: Mapping[str, str]) -> tuple[dict[str, str], dict[str, int]]:
    """Return the declared types of columns without the lengths of arrays, and those lengths.

    >>> split_array_lengths({"id": "int", "pnl": "double[250]"})
    ({'id': 'int', 'pnl': 'double[]'}, {'pnl': 250})
    """
    plain = dict(types)
    lengths = {}
    for column, text in types.items():
        if found := _FIXED_LENGTH.fullmatch(text):
            plain[column] = f"{found['element']}[]"
            lengths[column] = int(found["length"])
    return plain, lengths
