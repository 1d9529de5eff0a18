"""Writes rows and objects to CSV files that the engine reads quickly and exactly.

Each line begins with the number of the row. A missing value is written as nothing, an empty text as two quotes.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable, Mapping, Sequence
from pathlib import Path

from app_framework.files.errors import FileRefusedError
from app_framework.files.parsing.csv_layout import COLUMNS_MAX, known_names
from app_framework.files.parsing.json_rows import JsonNumber, json_text

_EXPONENT = re.compile(r"[eE](?=[0-9])")


def write_rows(path: Path, rows: Iterable[tuple[int, Sequence[str]]]) -> None:
    """Write rows of texts with their numbers. Empty texts are missing values."""
    with path.open("w", encoding="utf-8", newline="") as file:
        for number, cells in rows:
            line = ",".join(cells)
            is_plain = line.count(",") < len(cells) and not ('"' in line or "\n" in line or "\r" in line)
            if not is_plain:
                line = ",".join([_quote_text(cell) if cell else "" for cell in cells])
            file.write(f"{number},{line}\n")


def write_objects(
    path: Path, rows: Iterable[object], *, nulls: Collection[str] = (), file: str
) -> tuple[Mapping[str, frozenset[str]], bool]:
    """Write objects, and return the kinds of values in each column.

    Also return whether lines lack columns at their end, because later objects have more.

    Args:
        path: the new file.
        rows: the objects.
        nulls: texts that mean a missing value.
        file: the name for messages.

    Raises:
        FileRefusedError: a row is not an object, or there are too many columns.
    """
    columns: dict[str, set[str]] = {}
    is_ragged = False
    number = 0
    with path.open("w", encoding="utf-8", newline="") as target:
        for number, row in enumerate(rows, 1):
            if not isinstance(row, Mapping):
                raise FileRefusedError(f"item {number:,} is not an object with a value for each column", file=file)
            if not row.keys() <= columns.keys():
                named = dict(zip(known_names(row, columns), row.values(), strict=True))
                if len(named) < len(row):
                    twice = " and ".join(repr(name) for name in row if name not in named)
                    raise FileRefusedError(f"item {number:,} has {twice} in another letter case, too", file=file)
                row = named  # noqa: PLW2901
                is_ragged |= number > 1 and not row.keys() <= columns.keys()
                columns |= {name: set() for name in row if name not in columns}
                if len(columns) > COLUMNS_MAX:
                    raise FileRefusedError(f"it has more than {COLUMNS_MAX:,} columns", file=file)
            cells = [str(number)]
            for name, kinds in columns.items():
                value = row.get(name)
                kind, text = ("", "") if isinstance(value, str) and value in nulls else _cell(value)
                cells.append(text)
                if kind:
                    kinds.add(kind)
            try:
                target.write(",".join(cells) + "\n")
            except UnicodeEncodeError:
                raise FileRefusedError(f"item {number:,} has a string with an unpaired surrogate", file=file) from None
    if number and not columns:
        raise FileRefusedError("the objects have no values", file=file)
    numbers = {name: {"number"} if "fraction" in kinds else set() for name, kinds in columns.items()}
    return {name: frozenset(kinds | numbers[name]) for name, kinds in columns.items()}, is_ragged


def _cell(value: object) -> tuple[str, str]:
    """Return the kind of a value, which is empty for a missing one, and its text in the file."""
    if value is None:
        return "", ""
    if isinstance(value, bool):
        return "boolean", "true" if value else "false"
    if isinstance(value, JsonNumber):
        return "fraction", _EXPONENT.sub("e+", value)
    if isinstance(value, int):
        return "number", str(value)
    if isinstance(value, str):
        return "text", _quote_text(value)
    return "nested", _quote_text(json_text(value))


def _quote_text(text: str) -> str:
    return '"' + text.replace('"', '""') + '"'
