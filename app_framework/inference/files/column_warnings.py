"""The warnings about files that lack columns, and about those that are separate tables although they look like one."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import replace
from itertools import chain, combinations

from app_framework.database.model.schema import Table
from app_framework.inference.files.file_groups import (
    DataFile,
    are_related,
    columns_of,
    find_families,
    name_series,
    order_in_series,
)
from app_framework.inference.files.rename_advice import (
    advise_merging,
    explain_separation,
    show_file,
    write_former_advice,
)
from app_framework.inference.opened.warning_kinds import ModelWarning

REMARKS_MAX = 10
"""The most remarks on the files of one table."""

Groups = Mapping[str, Sequence[DataFile]]


def describe_missing_columns(table: str, group: Sequence[DataFile]) -> list[ModelWarning]:
    """Return a warning for each set of columns that files lack. Optional keys of objects do not count."""
    expected = columns_of(group) - {name for file in group if file.head for name in file.head.optional}
    lacking: dict[frozenset[str], list[DataFile]] = {}
    for file in group:
        if file.head and (missing := expected - file.head.columns):
            lacking.setdefault(missing, []).append(file)
    warnings = []
    for missing, (first, *others) in lacking.items():
        columns = tuple(sorted(missing))
        text = (
            f"{show_file(first)} lacks columns of other files, so its rows have no value for {', '.join(columns[:5])}"
        )
        if others:
            text += ". So does 1 more file" if len(others) == 1 else f". So do {len(others):,} more files"
        complete = [file for file in group[: group.index(first)] if file.head and missing <= file.head.columns]
        advice = advise_merging(complete, [[first]], beside=group) if complete else ""
        former = _join_sentences(text, write_former_advice(complete, [first]))
        facts = (columns, [*map(show_file, (first, *others))])
        text = _join_sentences(text, advice)
        lost = _list_lost_columns(missing, [first, *others], group)
        warnings.append(
            ModelWarning("missing-columns", text, facts, (table,), columns=columns, lost=lost, other_texts=(former,))
        )
    return _limit_remarks(warnings)


def _list_lost_columns(
    missing: Collection[str], files: Sequence[DataFile], group: Sequence[DataFile]
) -> tuple[str, ...]:
    """Return those columns that some files lack for another reason than that their series gained them later."""
    if all(file.may_lack_columns for file in files):
        return ()
    lost = []
    for name in sorted(missing):
        complete = [file for file in group if file.head and name in file.head.columns]
        for file in files:
            series = [other for other in complete if name_series(other.name) == name_series(file.name)]
            if not series or min(map(order_in_series, series)) < order_in_series(file):
                lost.append(name)
                break
    return tuple(lost)


def describe_split_tables(groups: Groups, used: Collection[str], declared: Mapping[str, Table]) -> list[ModelWarning]:
    """Return one warning for each set of tables that seem to be one.

    Args:
        groups: the files of each table.
        used: the tables whose column names must stay.
        declared: the tables of a configuration; none if the settings are options.
    """
    pairs = _limit_remarks([*_describe_pairs(groups)])
    warnings = [warning for warning in pairs if len({columns_of(groups[name]) for name in warning.tables}) == 1]
    names = [*groups]
    for family in find_families([*groups.values()]):
        kept, *others = sorted((names[place] for place in family), key=lambda name: name not in used)
        if len({columns_of(groups[name]) for name in (kept, *others)}) == 1:
            continue
        parts = [groups[name] for name in others]
        if kept in declared:
            advice = advise_merging(groups[kept], parts, kept, declared[kept].renamed_columns)
            advice += f", and remove {', '.join(others)} from `database.tables` and `opened.columns`" if advice else ""
        else:
            advice = advise_merging(groups[kept], parts)
        later = [*chain(*parts)]
        facts = (sorted(columns_of(groups[kept]) ^ columns_of(later)), [*map(show_file, later)])
        former = tuple(pair.text for pair in pairs if {*pair.tables} <= {kept, *others})
        text = explain_separation(groups[kept], later, advice)
        warnings.append(ModelWarning("split-tables", text, facts, (*others, kept), former_parts=former))
    return warnings


def _describe_pairs(groups: Groups) -> Iterator[ModelWarning]:
    """Yield a warning for each pair of tables with the same columns or related ones, as release 0.9 has worded it."""
    for (name, earlier), (other, later) in combinations(groups.items(), 2):
        if (columns_of(later) and columns_of(later) == columns_of(earlier)) or are_related(earlier, later):
            text = explain_separation(earlier, later, write_former_advice(earlier, later))
            yield ModelWarning("split-tables", text, (show_file(earlier[0]), *map(show_file, later)), (other, name))


def _limit_remarks(remarks: Sequence[ModelWarning]) -> list[ModelWarning]:
    """Return the first remarks. The last one stands for all others, so that a new one shows when it is accepted."""
    if len(remarks) <= REMARKS_MAX:
        return [*remarks]
    last, *others = remarks[REMARKS_MAX - 1 :]
    end = f". Further warnings of this kind are left out: {len(others):,}"
    summary = replace(
        last,
        text=last.text + end,
        facts=tuple(remark.facts for remark in (last, *others)),
        columns=tuple(name for remark in (last, *others) for name in remark.columns),
        lost=tuple(name for remark in (last, *others) for name in remark.lost),
        other_texts=tuple(text + end for text in last.other_texts),
    )
    return [*remarks[: REMARKS_MAX - 1], summary]


def _join_sentences(*sentences: str) -> str:
    return ". ".join(filter(None, sentences))
