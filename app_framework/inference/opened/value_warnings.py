"""The warnings about values that a cube adds up or groups although they do not fit together."""

# ruff: noqa: S608 - names are quoted

from __future__ import annotations

from collections.abc import Collection, Iterator, Sequence

from app_framework._internal.tabular.datatype import VARCHAR
from app_framework._internal.tabular.quoting import quote
from app_framework.files.errors import join_names, setting
from app_framework.inference.column_words import QUANTITIES, STOCKS, has_word
from app_framework.inference.currencies import JoinedColumns, find_mixed_currencies
from app_framework.inference.model import TableRoles
from app_framework.inference.opened.currency_guards import CurrencyColumn
from app_framework.inference.opened.warning_kinds import ModelWarning
from app_framework.inference.profile import Reader
from app_framework.inference.roles import Use

EXAMPLE_CHARS_MAX = 60


def describe_currencies(
    reader: Reader, roles: TableRoles, joined: Sequence[JoinedColumns], aggregations: Collection[tuple[str, str]]
) -> Iterator[ModelWarning]:
    """Yield a warning for each column with several currencies. It is a note if no measure shows the amounts beside it.

    `aggregations` has the column and the kind of each visible measure.
    """
    table = roles.profile.name
    aggregated = {name for name, _ in aggregations}
    summed = {name for name, kind in aggregations if kind in ("sum", "last")}
    for mixed in find_mixed_currencies(reader, table, roles.roles.values(), joined, summed):
        obvious = [name for name in mixed.amounts if name in aggregated]
        shown = [*obvious, *mixed.further]
        amounts = shown or [*mixed.amounts]
        cause = f"column {mixed.column!r} has several currencies ({join_names(mixed.codes)}), so totals of"
        advice = f"Group or filter by {mixed.column}"
        guarded = frozenset(name.casefold() for name in (*mixed.amounts, *mixed.further))
        numbers = (role.column for role in roles.roles.values() if role.column.is_number)
        factors = frozenset(
            column.name.casefold() for column in numbers if not has_word(column.words, QUANTITIES | STOCKS)
        )
        yield ModelWarning(
            "currencies",
            f"{cause} {', '.join(amounts)} are empty where they would mix them. {advice}",
            # The amounts are nested, so that no present id is also the former id of a warning about more of them.
            (table, mixed.column, amounts, sorted(mixed.codes)),
            (table,),
            is_minor=not shown,
            columns=(*amounts,),
            currency=CurrencyColumn(table, (*mixed.path, mixed.column), guarded, factors - guarded),
            former_facts=((table, mixed.column, amounts), (table, mixed.column, *obvious))[: 1 + bool(obvious)],
            other_texts=(f"{cause} {', '.join(amounts)} mix them. {advice}",),
        )


def describe_split_members(
    reader: Reader, roles: TableRoles, grouped: Collection[str], file_column: str, *, can_trim: bool
) -> Iterator[ModelWarning]:
    """Yield the warnings about members that look like one.

    Args:
        reader: a cursor.
        roles: the roles of the columns of a table.
        grouped: the columns whose values are the members of levels.
        file_column: the column with the file of each row, if there is one.
        can_trim: whether the source of the table can trim columns.
    """
    table = roles.profile.name
    columns = [role.column for role in roles.having(Use.LEVEL, Use.FLAG, Use.ID)]
    names = [column.name for column in columns if column.type == VARCHAR and column.name in grouped]
    if not names:
        return
    checks = (f"bool_or({_has_outer_spaces(name)}), bool_or(starts_with({name}, '0'))" for name in map(quote, names))
    (found,) = reader.rows(f"SELECT {', '.join(checks)} FROM {quote(table)}")
    padded = [name for name, is_padded in zip(names, found[::2], strict=True) if is_padded]
    yield from _describe_outer_spaces(reader, table, padded, can_trim=can_trim)
    for name, has_zeros in zip(names, found[1::2], strict=True):
        if has_zeros and file_column:
            yield from _describe_leading_zeros(reader, table, name, file_column)


def _has_outer_spaces(text: str) -> str:
    """Return the SQL condition. `trim` also knows the spaces beyond ASCII, and is ten times as slow as the rest."""
    is_suspect = f"starts_with({text}, ' ') OR ends_with({text}, ' ') OR strlen({text}) > length({text})"
    return f"CASE WHEN {is_suspect} THEN {text} <> trim({text}) ELSE false END"


def _describe_outer_spaces(
    reader: Reader, table: str, columns: Sequence[str], *, can_trim: bool
) -> Iterator[ModelWarning]:
    split = {}
    for column in columns:
        members = f"SELECT trim({quote(column)}) AS member FROM {quote(table)} GROUP BY 1"
        ((count, example),) = reader.rows(
            f"SELECT count(*), min(member) FROM ({members} HAVING count(DISTINCT {quote(column)}) > 1)"
        )
        if count:
            split[column] = count, str(example)[:EXAMPLE_CHARS_MAX]
    if not split:
        return
    column, (_, example) = next(iter(split.items()))
    subject = (
        f"column {column!r} of {table} has" if len(split) == 1 else f"the columns {join_names(split)} of {table} have"
    )
    text = (
        f"{subject} members that differ only in the spaces around them, such as {example!r}, so their totals are split"
    )
    text += ". Choose the type Trimmed text in Edit model"
    if can_trim:
        text += f", or set {setting('columns', {name: {'trim': True} for name in split})}"
    facts = (table, {name: count for name, (count, _) in split.items()})
    yield ModelWarning("outer-spaces", text, facts, (table,), columns=(*split,))


def _describe_leading_zeros(reader: Reader, table: str, column: str, file_column: str) -> Iterator[ModelWarning]:
    """Yield a warning if codes have lost their zeros in some files. Codes that one file has side by side differ."""
    name = quote(column)
    is_number = f"regexp_full_match({name}, '[0-9]+')"
    uses = f"SELECT DISTINCT {name} AS code, {quote(file_column)} AS file FROM {quote(table)} WHERE {is_number}"
    codes = (
        "SELECT arg_max(code, length(code)) AS long, arg_min(code, length(code)) AS short,"
        f" arg_min(file, (length(code), file)) AS source FROM ({uses}) GROUP BY ltrim(code, '0')"
        " HAVING count(DISTINCT code) > 1 AND count(*) = count(DISTINCT file)"
    )
    found = reader.rows(
        f"SELECT source, count(*), min(long), arg_min(short, long) FROM ({codes}) GROUP BY 1 ORDER BY 1"
    )
    if not found:
        return
    files = [str(row[0]) for row in found]
    text = (
        f"column {column!r} of {table} has members that differ only in leading zeros, such as {found[0][2]!r} and"
        f" {found[0][3]!r}, so their totals are split. Export {join_names(files)} again with the zeros"
    )
    yield ModelWarning("leading-zeros", text, (table, column, *(row[:2] for row in found)), (table,), columns=(column,))
