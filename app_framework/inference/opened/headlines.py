"""One line for each kind of warning, which says its effect. Pages and the terminal show the warnings below it."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence

from app_framework.files.errors import join_names
from app_framework.inference.files.file_groups import split_sheet
from app_framework.inference.files.gaps import name_gap
from app_framework.inference.opened.warning_kinds import ModelWarning, rank_warnings

HEADLINES: Mapping[str, str] = {
    "unread-files": "{uncounted} not read",
    "unread-sheets": "Some sheets are not read",
    "split-tables": "Files that look like one table are read as several",
    "unsearched": "Some folders may have files that are not read",
    "gap": "Totals lack {gaps}",
    "series-gap": "Totals lack a part of {gaps}",
    "empty-files": "{files} empty",
    "unmatched": "{rows} without a match in a joined table, so totals may be too low",
    "shared-rows": "{rows} in more than one {part}",
    "shared-ids": "{rows} in more than one {part}, with small differences",
    "overlap": "{files} added up, although they may cover the same data",
    "doubtful-row": "Rows that may be totals or notes are counted",
    "total": "A row that may be a total is counted",
    "currencies": "Totals of {columns} are by currency",
    "spread-dates": "Day and month may be exchanged in {names}",
    "doubtful-notation": "Values of {columns} may be misread",
    "rounded": "Values of {columns} are rounded",
    "misfits": "{values} missing because of a corrected type",
    "infinite": "Totals of {columns} may be missing because of infinite values",
    "outside": "{tables} not in the cube",
    "unreached": "{rows} in joined tables, but not in the cube",
    "corrections": "Some of your corrections are not in effect, or not stored",
    "text-column": "Values of {columns} are read as text, not as numbers or dates",
    "skipped": "Some rows are skipped",
    "missing-columns": "Some rows have no value for {columns}",
    "float-column": "Totals of {columns} may differ in their last digits",
    "outer-spaces": "Members of {columns} are split by the spaces around them",
    "leading-zeros": "Members of {columns} are split by leading zeros",
    "late-text": "Codes that differ only in trailing zeros are one member",
    "order": "Some members are not in their declared order",
    "lake-files": "The files of a lake table are read without its log",
}
"""The template for each kind."""


def group_warnings(warnings: Iterable[ModelWarning]) -> dict[str, list[ModelWarning]]:
    """Return the warnings that are no mere notes by their kind, the worst first."""
    groups: dict[str, list[ModelWarning]] = {}
    for warning in rank_warnings(warnings):
        if not warning.is_minor:
            groups.setdefault(warning.kind, []).append(warning)
    return groups


def write_headline(warnings: Sequence[ModelWarning]) -> str:
    """Return the effect of some warnings of one kind."""
    files = dict.fromkeys(name for warning in warnings for name in warning.files)
    part = "sheet" if files and all(split_sheet(name)[1] for name in files) else "file"
    rows = sum(warning.rows for warning in warnings)
    gaps = sorted({gap for warning in warnings for gap in warning.gaps})
    return HEADLINES[warnings[0].kind].format(
        part=part,
        names=join_names(files),
        files=_write_subject(len(files), part),
        uncounted=_write_subject(len({path for warning in warnings for path in warning.uncounted}), "file"),
        tables=_write_subject(len(warnings), "table"),
        rows=_write_subject(rows, "row"),
        values=_write_subject(rows, "value"),
        columns=join_names(dict.fromkeys(name for warning in warnings for name in warning.columns)),
        gaps=join_names(map(name_gap, gaps)) or f"the amounts of {join_names(files)}",
    )


def _write_subject(count: int, noun: str) -> str:
    return f"1 {noun} is" if count == 1 else f"{count:,} {noun}s are"
