"""The settings that read files with different columns as one table. They are tried before they are advised."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from dataclasses import replace
from difflib import SequenceMatcher
from itertools import chain
from pathlib import Path

from app_framework.files.errors import join_names, setting
from app_framework.files.formats import FORMATS
from app_framework.files.renamed_columns import RenamedColumns, collect_renames, declare_renames, list_renames
from app_framework.inference.files.file_groups import DataFile, columns_of
from app_framework.inference.files.file_heads import FileHead, simplify_name
from app_framework.inference.files.merging import merge_files

SIMILARITY_MIN = 0.75
"""The share of their letters that two names have in common if one is a misspelling of the other."""

SEPARATION = " because their "
"""The words between the files and the cause, in a warning about separate tables."""

Files = Sequence[DataFile]


def advise_merging(
    kept: Files, others: Sequence[Files], table: str = "", declared: RenamedColumns | None = None, *, beside: Files = ()
) -> str:
    """Return all settings that read other files with the column names of some; an empty text if there are none.

    Args:
        kept: the files whose names cubes and views use.
        others: the other files, grouped by their columns.
        table: the name of the table in a configuration; empty if the settings are options.
        declared: its present renames, which the new setting replaces.
        beside: all files of the table, if it reads the others already.
    """
    every = [*chain(kept, *others)]
    renames = _find_renames(kept, others, [*every, *beside])
    renamed = _rename(every, renames)
    settings = []
    if renames:
        earlier = [(new, old) for new, old in list_renames(declared or {}) if new in dict(renames)]
        settings.append(setting("columns", declare_renames([*earlier, *renames])))
    count = 1 if beside else len(merge_files(renamed))
    may_lack = "allow_missing_columns" in FORMATS[kept[0].format].settings
    if count > 1 and may_lack and len(merge_files([replace(file, may_lack_columns=True) for file in renamed])) < count:
        settings.append(setting("allow-missing-columns", True))
    if not settings:
        return ""
    guessed = [(new, old) for new, old in renames if simplify_name(new) != simplify_name(old)]
    condition = _write_condition(guessed or renames) or "files may lack columns"
    return f"If {condition}, {f'give the table {table}' if table else 'set'} {' and '.join(settings)}"


def _find_renames(kept: Files, others: Sequence[Files], every: Files) -> list[tuple[str, str]]:
    """Return pairs of a new and a previous name. Two columns that some file has side by side are not the same."""
    headers = {file.head.columns for file in every if file.head}
    renames: list[tuple[str, str]] = []
    merged = [*kept]

    def may_be_same(new: str, old: str) -> bool:
        names = {name.casefold() for name in (new, old, *(other for own, other in renames if own == new))}
        return all(len(names & header) < 2 for header in headers)

    for group in others:
        renames += [*_pair_columns(merged, _rename(group, renames), may_be_same)]
        merged += _rename(group, renames)
    return renames


def _rename(files: Files, renames: Sequence[tuple[str, str]]) -> list[DataFile]:
    renamed = collect_renames(renames)
    return [file.rename_columns(renamed) for file in files]


def _pair_columns(earlier: Files, later: Files, may_be_same: Callable[[str, str], bool]) -> Iterator[tuple[str, str]]:
    """Yield the columns that later files lack, each with the one that seems to have taken its place."""
    heads = [[file.head for file in reversed(files) if file.head] for files in (earlier, later)]
    if not all(heads):
        return
    after = max(heads[1], key=lambda head: len(head.names))
    before = max(heads[0], key=lambda head: (len(head.columns & after.columns), len(head.names)))
    lacking = [*_list_own_columns(before, later)]
    further = [*_list_own_columns(after, earlier)]

    def take(pairs: Sequence[tuple[str, str]]) -> Iterator[tuple[str, str]]:
        for new, old in pairs:
            if new in lacking and old in further and may_be_same(new, old):
                lacking.remove(new)
                further.remove(old)
                yield new, old

    rated = [(_rate_names(new, old), new, old) for new in lacking for old in further]
    rated.sort(key=lambda pair: -pair[0])
    yield from take([(new, old) for rating, new, old in rated if rating >= SIMILARITY_MIN])
    one, other = ([*map(simplify_name, head.names)] for head in (before, after))
    for tag, start, end, other_start, other_end in SequenceMatcher(None, one, other, autojunk=False).get_opcodes():
        if tag == "replace":  # between the same neighbours
            gone = [name for name in before.names[start:end] if name in lacking]
            come = [name for name in after.names[other_start:other_end] if name in further]
            if len(gone) == len(come):
                yield from take([*zip(gone, come, strict=True)])
            yield from take([(new, old) for _, new, old in rated if new in gone and old in come])
    if len(lacking) == len(further):
        yield from take([*zip(lacking, further, strict=True)])


def _rate_names(one: str, other: str) -> float:
    return SequenceMatcher(None, simplify_name(one), simplify_name(other)).ratio()


def _list_own_columns(head: FileHead, others: Files) -> dict[str, int]:
    """Return the columns that a file has, and others have not, each with its position."""
    own = head.columns - head.optional - head.nested - columns_of(others)
    return {name: position for position, name in enumerate(head.names) if name.casefold() in own}


def _write_condition(renames: Sequence[tuple[str, str]]) -> str:
    return " and ".join(f"{old!r} is the same column as {new!r}" for new, old in renames)


def explain_separation(earlier: Files, later: Files, advice: str) -> str:
    """Return why files that seem to be one table are several, with the fix."""
    files = f"{show_file(earlier[0])} and {show_file(later[0])}"
    if columns_of(later) == columns_of(earlier):
        cause = "formats differ. Save them in one format"
        if earlier[0].format == later[0].format:
            cause = "sheets have other names. Give them the same names"
        return f"{files} have the same columns, but are separate tables{SEPARATION}{cause} to see all rows together"
    odd = join_names(sorted(columns_of(later) ^ columns_of(earlier)))
    if len(later) > 1:
        files += f" (with {join_names(map(show_file, later[1:]))})"
    advice = advice or "Give the columns the same names to see all rows together"
    return f"{files} are separate tables{SEPARATION}columns differ: {odd}. {advice}"


def write_former_advice(earlier: Files, later: Files, table: str = "") -> str:
    """Return the advice of release 0.9 for one pair of tables, which is a part of the texts that it has stored."""
    heads = [next((file.head for file in reversed(files) if file.head), None) for files in (earlier, later)]
    if heads[0] is None or heads[1] is None:
        return ""
    lacking = _list_own_columns(heads[0], later)
    further = _list_own_columns(heads[1], earlier)
    if len(lacking) == len(further):
        renames = [*zip(lacking, further, strict=True)]
    else:
        by_position = {position: name for name, position in further.items()}
        renames = [(name, by_position[position]) for name, position in lacking.items() if position in by_position]
    action = f"give the table {table}" if table else "set"
    return f"If {_write_condition(renames)}, {action} {setting('columns', declare_renames(renames))}" if renames else ""


def show_file(file: DataFile) -> str:
    """Return the name of a file in advice."""
    return Path(file.label).name
