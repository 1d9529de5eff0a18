"""Types and settings for columns of numbers or dates that sources read as text.

R writes round numbers as ``668e6``, but ``12E3`` may be a code. Database dumps mark missing values with a backslash.
"""

# ruff: noqa: S608 - names are quoted, texts are literals

from __future__ import annotations

from collections.abc import Iterable

from app_framework._internal.tabular.columns import Column
from app_framework._internal.tabular.quoting import literal, quote
from app_framework.database.model.schema import Table
from app_framework.files.formats import FORMATS, format_of_files
from app_framework.files.parsing.notation import kind_of, matches, missing_words
from app_framework.inference.column_words import CODES, has_word, split_name
from app_framework.inference.profile import Reader

DUMPED_NULL = r"\N"
SAMPLE_TEXTS = 200

_WHOLE = "-?(?:0|[1-9][0-9]{0,17})"
_NUMBER = f"{_WHOLE}(?:[.,][0-9]+)?(?:[eE][+-]?[0-9]{{1,2}})?"


def has_dumped_nulls(reader: Reader, table: Table, columns: Iterable[Column]) -> bool:
    """Return whether a column of a loaded table is text only because of `DUMPED_NULL`."""
    source = table.source
    if source is None or source.settings.null_words is not True:
        return False
    declared = {name.casefold() for name in table.columns}
    if "null_words" in FORMATS[format_of_files(source.format)].settings:
        for column in columns:
            if column.type.family == "text" and column.name.casefold() not in declared:
                name = quote(column.name)
                rows = f"FROM {quote(table.name)}"
                if reader.rows(f"SELECT 1 {rows} WHERE {name} = {literal(DUMPED_NULL)} LIMIT 1"):
                    others = reader.rows(
                        f"SELECT {name} {rows} WHERE {name} <> {literal(DUMPED_NULL)} LIMIT {SAMPLE_TEXTS}"
                    )
                    if {kind_of(str(text)) for (text,) in others} - {""} in ({"number"}, {"date"}):
                        return True
    return False


def choose_number_types(
    reader: Reader, table: Table, columns: Iterable[Column], words: Iterable[str] = ()
) -> dict[str, str]:
    """Return a type for each column that is text only because of its exponents and further words for missing values."""
    if table.source is None or format_of_files(table.source.format) == "parquet":
        return {}
    declared = {name.casefold() for name in table.columns}
    missing = ", ".join(map(literal, sorted({*missing_words(table.source.settings.null_words), *words})))
    types = {}
    for column in columns:
        if column.type.family == "text" and column.name.casefold() not in declared:
            texts = f"(SELECT trim({quote(column.name)}) AS v FROM {quote(table.name)}) WHERE v NOT IN ({missing})"
            if kind := _choose_type(reader, texts, is_code=has_word(split_name(column.name), CODES)):
                types[column.name] = kind
    return types


def _choose_type(reader: Reader, texts: str, *, is_code: bool) -> str | None:
    if reader.rows(f"SELECT 1 FROM {texts} AND NOT {matches('v', _NUMBER)} LIMIT 1"):
        return None
    has_exponents, has_ordinary, has_one_length, has_capitals, are_whole, has_long, are_distinct = reader.rows(
        "SELECT bool_or(regexp_matches(v, '[eE][0-9]')), bool_or(NOT regexp_matches(v, '[eE]')),"
        " min(length(v)) = max(length(v)), bool_or(contains(v, 'E')),"
        f" bool_and({matches('v', f'{_WHOLE}(?:[eE][+]?[0-9]+)?')} AND TRY_CAST(v AS BIGINT) IS NOT NULL),"
        f" bool_or({matches('v', '-?[0-9]{16,}')}), count(DISTINCT v) = count(DISTINCT TRY_CAST(v AS BIGINT))"
        f" FROM {texts}"
    )[0]
    if not (has_exponents and has_ordinary) or (has_one_length and (has_capitals or is_code)):
        return None
    if is_code:  # R also writes the id 100000 as 1e5, but two codes must never become one
        return "int64" if are_whole and are_distinct and not has_capitals else None
    if are_whole:
        return "int64"
    return None if has_long else "double"
