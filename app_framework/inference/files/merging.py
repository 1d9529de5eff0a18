"""Makes one table of the files whose headers differ only in case, spaces or underscores."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from dataclasses import dataclass

from app_framework.files.parsing.csv_layout import column_name
from app_framework.files.renamed_columns import collect_renames
from app_framework.inference.files.file_groups import (
    DataFile,
    are_related,
    belong_together,
    group_files,
    simple_columns_of,
)
from app_framework.inference.files.file_heads import simplify_name
from app_framework.inference.files.known_tables import KnownTable, match_tables


@dataclass(slots=True)
class TableFiles:
    """The files of one table."""

    files: list[DataFile]
    known: KnownTable | None = None  # the table of an earlier day that they continue


def merge_files(files: Sequence[DataFile], known: Sequence[KnownTable] = ()) -> list[TableFiles]:
    """Return the files by table, with one spelling for each column. Known tables that are in use stay apart."""
    groups = group_files(files)
    used = {place: table for place, table in match_tables(groups, known).items() if table.is_used}
    tables = [TableFiles(group, used.get(place)) for place, group in enumerate(groups)]
    while len(merged := _merge_once(tables)) < len(tables):  # a file with all columns connects those that lack some
        tables = merged
    order = {file: place for place, file in enumerate(files)}
    for table in tables:
        table.files = _align_spellings(sorted(table.files, key=order.__getitem__), table.known)
    new = [table for table in tables if table.known is None]
    others = [table for table in known if table not in used.values()]
    for place, match in match_tables([table.files for table in new], others).items():
        new[place].known = match
    return tables


def _merge_once(tables: Sequence[TableFiles]) -> list[TableFiles]:
    merged: list[TableFiles] = []
    for table in tables:
        partner = next((other for other in merged if _can_merge(other, table)), None)
        if partner is None:
            merged.append(table)
        else:
            partner.files += table.files
            partner.known = partner.known or table.known
    return merged


def _can_merge(first: TableFiles, second: TableFiles) -> bool:
    if first.known and second.known:
        return False
    one = simple_columns_of(first.files)
    other = simple_columns_of(second.files)
    is_alike = len({(table.files[0].format, table.files[0].sheets) for table in (first, second)}) == 1
    if (is_alike and one and one == other) or belong_together(first.files, second.files, simple_columns_of):
        return True
    if not any(file.may_lack_columns for file in (*first.files, *second.files)):
        return False
    return 2 * len(one & other) >= min(len(one), len(other)) and are_related(first.files, second.files)


def _align_spellings(files: Sequence[DataFile], known: KnownTable | None) -> list[DataFile]:
    """Return files with one spelling for each column. Spellings that stand side by side in a file stay columns."""
    spellings: dict[str, dict[str, str]] = {}
    apart: set[str] = set()
    for head in dict.fromkeys(file.head for file in files if file.head):
        own: dict[str, str] = {}
        for name in head.names:
            key = simplify_name(name)
            spellings.setdefault(key, {}).setdefault(name.casefold(), name)
            if own.setdefault(key, name.casefold()) != name.casefold():
                apart.add(key)
        apart.update(map(simplify_name, head.nested))  # the table has no column with such a name
    declared = {new.casefold() for file in files for new, _ in file.renames}
    renames = []
    for key, names in spellings.items():
        if len(names) > 1 and key not in apart and (chosen := _choose_spelling(names, declared, known)):
            renames += [(chosen, name) for folded, name in names.items() if folded != chosen.casefold()]
    renamed = collect_renames(renames)
    return [file.rename_columns(renamed) for file in files]


def _choose_spelling(names: dict[str, str], declared: Collection[str], known: KnownTable | None) -> str:
    """Return the spelling that a setting or a model uses, or else the first. It is empty if they use several."""
    for used in (declared, known.columns if known else ()):
        if found := [name for folded, name in names.items() if folded in used]:
            return found[0] if len(found) == 1 else ""
    return column_name(next(iter(names.values())))
