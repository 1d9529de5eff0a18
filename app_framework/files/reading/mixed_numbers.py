"""One type for a column that has floats in some Parquet files, and decimals or integers in others.

The engine would choose the type of the floats, and round all other numbers to it.
"""

# ruff: noqa: S608 - names are quoted

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass

from app_framework._internal.tabular.columns import misfit
from app_framework._internal.tabular.datatype import DOUBLE, DataType
from app_framework._internal.tabular.sessions import Session
from app_framework.files.errors import join_names, setting
from app_framework.files.file_doubt import DoubtChoice, FileDoubt
from app_framework.files.load_warning import LoadWarning

FRACTION_DIGITS = (2, 4, 6, 9)
"""The numbers of places that are tried for floats beside exact numbers."""
_FLOAT = DataType.parse("float")


@dataclass(frozen=True, slots=True)
class NumberFiles:
    """The files in which a column has one type."""

    type: DataType
    names: Sequence[str]
    values: str  # the query for its values, as a column `number`
    is_list: bool = False  # whether these are the elements of lists, which always become lists of doubles


def choose_common_type(
    cursor: Session, column: str, parts: Sequence[NumberFiles], declared: DataType | None
) -> tuple[DataType, LoadWarning | FileDoubt | None]:
    """Return the type to which each file's numbers are converted, and a warning or a doubt unless it is exact.

    The column stays one of floats if they keep every digit, so that a stored table keeps its type.
    """
    floats = [part for part in parts if part.type.family == "float"]
    exact = [part for part in parts if part.type.family != "float"]
    if parts[0].is_list:
        keeps_digits = all(_keeps_digits(cursor, part) for part in exact)
        is_exact = keeps_digits and not any(part.type.scale for part in exact)
        if not keeps_digits:
            return DOUBLE.array, _doubt_rounding(column, floats, exact, DOUBLE.array, declared)
        return DOUBLE.array, None if is_exact else _describe_floats(column, floats, exact, None)
    if declared is not None and declared.numeric and _holds(cursor, declared, parts):
        return declared, None
    has_decimals = any(part.type.scale for part in exact)
    if not has_decimals and all(part.type == _FLOAT for part in floats) and _holds(cursor, _FLOAT, exact):
        return _FLOAT, None
    keeps_digits = all(_keeps_digits(cursor, part) for part in exact)
    if keeps_digits and not has_decimals:
        return DOUBLE, None
    fitting = next((kind for kind in _list_exact_types(exact) if _holds(cursor, kind, parts)), None)
    is_float = declared is not None and declared.family == "float"
    if fitting is not None and not keeps_digits and not is_float:
        return fitting, None
    if not keeps_digits:
        return DOUBLE, _doubt_rounding(column, floats, exact, DOUBLE, declared)
    return DOUBLE, _describe_floats(column, floats, exact, fitting)


def _holds(cursor: Session, kind: DataType, parts: Sequence[NumberFiles]) -> bool:
    return not any(_finds(cursor, part, misfit("number", part.type, kind)) for part in parts if part.type != kind)


def _keeps_digits(cursor: Session, part: NumberFiles) -> bool:
    """Return whether the nearest double of each number is written like that number."""
    double = "CAST(number AS DOUBLE)"
    written = f"CAST({double} AS VARCHAR)" if part.type.scale else double
    return not _finds(cursor, part, f"TRY_CAST({written} AS {part.type.sql}) IS DISTINCT FROM number")


def _finds(cursor: Session, part: NumberFiles, condition: str) -> bool:
    return bool(cursor.rows(f"SELECT 1 FROM ({part.values}) WHERE {condition} LIMIT 1"))


def _list_exact_types(exact: Sequence[NumberFiles]) -> Iterator[DataType]:
    """Yield the types that may hold all numbers, the simplest first."""
    yield from (part.type for part in exact)
    scale = max(part.type.scale for part in exact)
    for places in (scale, *(digits for digits in FRACTION_DIGITS if digits > scale)):
        yield DataType.parse(f"decimal(38,{places})")


def _describe_floats(
    column: str, floats: Sequence[NumberFiles], exact: Sequence[NumberFiles], fitting: DataType | None
) -> LoadWarning:
    files = [name for part in floats for name in part.names]
    others = join_names(name for part in exact for name in part.names)
    effect = "become doubles, whose sums may differ in the last digits"
    advice = "Write the files with the same type"
    if fitting is not None:
        advice += f", or set {setting('columns', {column: fitting.sql.lower()})}"
    text = f"{join_names(files)}: column {column!r} has floats, so the exact numbers of {others} {effect}. {advice}"
    return LoadWarning("float-column", text, (column, *files), column)


def _doubt_rounding(
    column: str, floats: Sequence[NumberFiles], exact: Sequence[NumberFiles], kind: DataType, declared: DataType | None
) -> FileDoubt | None:
    """Return the doubt about numbers that lose digits in a `kind` of doubles, unless the table declares its type."""
    if declared is not None:
        return None
    others = join_names(name for part in exact for name in part.names)
    return FileDoubt(
        "rounded",
        f"it has floats, so the exact numbers of {others} would be rounded to doubles",
        (DoubtChoice("round them", {"columns": {column: kind.sql.lower()}}),),
        "Write the files with the same type",
        file=join_names(name for part in floats for name in part.names),
        column=column,
    )
