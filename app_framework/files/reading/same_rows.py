"""Finds the files of a table that have the same rows, in any order and notation, such as a repeated download."""

# ruff: noqa: S608 - names are quoted

from __future__ import annotations

from collections.abc import Callable, Hashable, Iterable, Mapping, Sequence

from app_framework._internal.tabular.quoting import quote
from app_framework._internal.tabular.sessions import Session
from app_framework.files.parsing.text_file import FILE_NUMBER

SelectFiles = Callable[[Sequence[int]], str]
"""Returns a query for the rows of the files with some numbers, which are in its column `FILE_NUMBER`."""


def find_same_rows(
    cursor: Session, traits: Mapping[int, Hashable], select: SelectFiles, columns: Sequence[str]
) -> list[list[int]]:
    """Return the numbers of the files with the same rows, in groups. Files without rows are in none.

    Args:
        cursor: reads the files.
        traits: by the number of each file, what is known to be equal in such files, such as their partition.
        select: reads some of the files.
        columns: the columns by which rows are compared.
    """
    groups = _group_files(traits.items())
    # One column tells nearly all files apart, so that few are read completely.
    for compared in dict.fromkeys([(*columns[:1],), (*columns[-1:],), (*columns,)]):
        if not groups or not compared:
            break
        places = {number: place for place, group in enumerate(groups) for number in group}
        rows = select(sorted(places))
        present = {column.name.casefold() for column in cursor.describe(rows)}
        values = ", ".join(quote(name) for name in compared if name.casefold() in present) or "0"
        digests = cursor.rows(
            f"SELECT CAST({quote(FILE_NUMBER)} AS INTEGER), count(*), sum(hash({values}))"
            f" FROM ({rows}) GROUP BY 1 ORDER BY 1"
        )
        found = {int(str(number)): (count, digest) for number, count, digest in digests}
        groups = _group_files((number, (places[number], found[number])) for number in found if number in places)
    return groups


def _group_files(traits: Iterable[tuple[int, Hashable]]) -> list[list[int]]:
    groups: dict[Hashable, list[int]] = {}
    for number, trait in traits:
        groups.setdefault(trait, []).append(number)
    return [group for group in groups.values() if len(group) > 1]
