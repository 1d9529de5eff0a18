"""Finds the columns that only some files of a table have. The rows of the others would add nothing to a measure."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping, Sequence

from app_framework.files.errors import join_names
from app_framework.files.file_doubt import DoubtChoice, FileDoubt
from app_framework.files.renamed_columns import RenamedColumns, declare_renames, list_renames

_Header = Mapping[str, str]
"""The names of the columns of a file, by their form for comparisons."""


def find_missing_columns(
    files: Iterable[tuple[str, Iterable[str]]], renamed: RenamedColumns, required: Collection[str] = ()
) -> list[FileDoubt]:
    """Return a doubt for each column that some files lack.

    Args:
        files: the name and the columns of each file.
        renamed: the renames that the table declares.
        required: the columns, in lower case, that levels need in all files, too.
    """
    headers: dict[frozenset[str], _Header] = {}
    names: dict[frozenset[str], list[str]] = {}
    for file, columns in files:
        header = {column.casefold(): column for column in columns}
        headers.setdefault(frozenset(header), header)
        names.setdefault(frozenset(header), []).append(file)
    doubts: dict[str, FileDoubt] = {}
    for own in sorted(headers, key=lambda own: -len(names[own])):
        for folded, column in headers[own].items():
            if folded in doubts or not (lacking := [other for other in headers if folded not in other]):
                continue
            choices = [DoubtChoice("leave its values empty there", {"allow-missing-columns": True})]
            if previous := _find_other_names(headers[own], [headers[other] for other in lacking]):
                renames = [(new, old) for new, old in list_renames(renamed) if new == column]
                renames += [(column, old) for old in previous]
                effect = f"read {' and '.join(map(repr, previous))} as this column"
                choices.insert(0, DoubtChoice(effect, {"columns": declare_renames(renames)}))
            doubts[folded] = FileDoubt(
                "missing-column",
                f"there is no such column, unlike in {names[own][0]}",
                tuple(choices),
                file=join_names(file for other in lacking for file in names[other]),
                column=column,
                stops="level" if folded in required else "measure",
            )
    return [*doubts.values()]


def _find_other_names(usual: _Header, headers: Sequence[_Header]) -> list[str]:
    """Return the further column of each header that lacks one of the usual ones, and differs in nothing else."""
    found = []
    for header in headers:
        further = [header[name] for name in header.keys() - usual.keys()]
        if len(further) == 1 and len(header) == len(usual):
            found += further
    return [*dict.fromkeys(found)]
