"""The expressions that read a column as the type that the user has chosen for it.

A loaded table keeps its types, and sources cannot read Unix times. So the fields of the cube convert the values.
"""

# ruff: noqa: S608 - names are quoted

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Literal

from app_framework._internal.tabular.quoting import literal, quote
from app_framework._internal.tabular.rows import Row
from app_framework.database.loading.source_rows import write_trimmed
from app_framework.files.settings import FileSettings
from app_framework.inference.corrections import CorrectionError
from app_framework.inference.profile import DATE_FORMATS, ColumnProfile, Reader

ColumnType = Literal["number", "text", "trimmed_text", "date", "year", "unix_time"]

NOUNS: Mapping[str, str] = {
    "number": "a number",
    "text": "a text",
    "date": "a date",
    "year": "a year",
    "unix_time": "a Unix time",
}
SAMPLE_TEXTS = 5_000
"""The number of different values that decide the notation."""
UNIX_SECONDS_MAX = 10**11
"""Larger Unix times, which would be after the year 5000, count in a finer unit."""

_COLUMN = "\0"
"""The place of the column in a template."""
_TEXT = f"trim(CAST({_COLUMN} AS VARCHAR))"
_FORMATS = (
    *DATE_FORMATS, "%Y%m%d", "%Y%m", "%Y.%m.%d", "%d-%m-%Y", "%m-%d-%Y", "%d-%b-%Y", "%b %d, %Y", "%B %d, %Y",
    "%d %B %Y", "%b %Y", "%B %Y", "%m/%Y", "%d.%m.%y", "%d/%m/%y", "%m/%d/%y", "%d-%b-%y",
)  # fmt: skip
_SHAPES = {"%Y": "[0-9]{4}", "%y": "[0-9]{2}", "%m": "[0-9]{1,2}", "%d": "[0-9]{1,2}", ".": "[.]"}
_SPREADSHEET_DAY = f"DATE '1899-12-30' + TRY_CAST(regexp_extract({_TEXT}, '^([0-9]{{5}})([.][0-9]+)?$', 1) AS INTEGER)"
_YEAR = f"TRY_CAST(regexp_extract({_TEXT}, '(^|[^0-9])([12][0-9]{{3}})([^0-9]|$)', 2) AS INTEGER)"


@dataclass(frozen=True, slots=True)
class Conversion:
    """The way from the loaded values of a column to those of the chosen type. Values that do not fit become missing."""

    type: ColumnType
    template: str = ""  # empty if the loaded values have this type already

    def write(self, column: str) -> str:
        """Return the expression over a column."""
        return self.template.replace(_COLUMN, column) if self.template else column


def choose_conversion(
    reader: Reader, table: str, column: ColumnProfile, wanted: ColumnType, settings: FileSettings
) -> Conversion:
    """Return the conversion that reads most values of a column.

    Raises:
        CorrectionError: it reads none of them, or two notations read them equally well.
    """
    if column.kind == "other":
        raise CorrectionError(
            f"The column {column.name!r} has values of type {column.type.name}, which stay as they are."
        )
    if wanted == "trimmed_text":
        if column.type.family != "text":
            raise CorrectionError(f"The column {column.name!r} has no texts, so it has no spaces to trim.")
        return Conversion(wanted, write_trimmed(f"CAST({_COLUMN} AS VARCHAR)"))
    if _has_type(column, wanted):
        return Conversion(wanted)
    if wanted == "text":
        is_whole_float = column.type.family == "float" and column.digits == 0
        template = f"regexp_replace({_TEXT}, '[.]0$', '')" if is_whole_float else f"CAST({_COLUMN} AS VARCHAR)"
        return Conversion(wanted, template)
    templates = _list_templates(reader, table, column, wanted, settings)
    name = quote(column.name)
    values = ", ".join(f"CAST({Conversion(wanted, template).write(name)} AS VARCHAR)" for template in templates)
    plain = f"(SELECT {column.type.write_plain(name)} AS {name} FROM {quote(table)})"
    sample = f"SELECT DISTINCT {name} FROM {plain} WHERE {name} IS NOT NULL ORDER BY hash({name})"
    rows = reader.rows(f"SELECT {values}, CAST({name} AS VARCHAR) FROM ({sample} LIMIT {SAMPLE_TEXTS})")
    chosen = [templates[place] for place in _choose_notations(rows, len(templates), column.name, wanted)]
    return Conversion(wanted, chosen[0] if len(chosen) == 1 else f"coalesce({', '.join(chosen)})")


def _has_type(column: ColumnProfile, wanted: ColumnType) -> bool:
    family = column.type.family
    if wanted == "year":
        return family == "integer" and 1000 <= column.range[0] <= column.range[1] < 3000
    if wanted == "number":
        return column.type.numeric
    if wanted == "date":
        return family in ("date", "timestamp", "zoned")
    return family == wanted


def _list_templates(
    reader: Reader, table: str, column: ColumnProfile, wanted: ColumnType, settings: FileSettings
) -> list[str]:
    if wanted == "number":
        if column.kind == "flag":
            return [f"CAST({_COLUMN} AS INTEGER)"]
        return [_write_number(sign) for sign in settings.decimal or ".,"]
    if wanted == "year":
        return [_YEAR]
    if wanted == "unix_time":
        return [_write_unix_time(reader, table, column)]
    formats = [*_FORMATS]
    if chosen := settings.date_format:
        formats = [chosen, *(form for form in formats if _write_shape(form) != _write_shape(chosen))]
    return [*map(_write_date, formats), _SPREADSHEET_DAY]


def _write_number(decimal: str) -> str:
    thousands = "," if decimal == "." else "."
    number = f"[-+]?([0-9]*|[1-9][0-9]{{0,2}}([{thousands}][0-9]{{3}})+)([{decimal}][0-9]+)?([eE][-+]?[0-9]{{1,2}})?"
    written = f"regexp_extract({_TEXT}, '^[$€£]? ?({number}) ?[$€£]?$', 1)"
    # Unlike `replace`, `translate` is allowed in the formulas of queries, which preview a new measure.
    return f"TRY_CAST(translate({written}, '{decimal}{thousands}', '.') AS DOUBLE)"


def _write_date(form: str) -> str:
    """Return the template for dates in a format. Without the shape, the engine would read 24 as the year 24."""
    pattern = literal(f"^({_write_shape(form)})([ T][0-9]+:.*|[.]0)?$")
    return f"CAST(try_strptime(regexp_extract({_TEXT}, {pattern}, 1), {literal(form)}) AS DATE)"


def _write_shape(form: str) -> str:
    """Return the regular expression for the texts in a format.

    >>> _write_shape("%d.%m.%y"), _write_shape("%Y%m")
    ('[0-9]{1,2}[.][0-9]{1,2}[.][0-9]{2}', '[0-9]{4}[0-9]{2}')
    """
    tokens = re.findall("%.|.", form)
    shape = "".join(_SHAPES.get(token, "[A-Za-z0-9]+" if len(token) > 1 else re.escape(token)) for token in tokens)
    return shape.replace("{1,2}", "{2}") if all(len(token) > 1 for token in tokens) else shape


def _write_unix_time(reader: Reader, table: str, column: ColumnProfile) -> str:
    """Return the template for seconds, milliseconds, microseconds or nanoseconds, by the size of most values."""
    number = f"TRY_CAST({_COLUMN} AS DOUBLE)"
    sizes = f"nullif(abs(TRY_CAST({quote(column.name)} AS DOUBLE)), 0)"
    median = float(str(reader.rows(f"SELECT coalesce(median({sizes}), 0) FROM {quote(table)}")[0][0]))
    per_second = next((unit for unit in (1, 10**3, 10**6) if median < UNIX_SECONDS_MAX * unit), 10**9)
    time = f"make_timestamp(TRY_CAST({number} * {10**6 / per_second} AS BIGINT))"
    limit = UNIX_SECONDS_MAX * per_second
    return f"CASE WHEN {number} BETWEEN {-limit / 10:g} AND {limit:g} THEN {time} END"


def _choose_notations(rows: Sequence[Row], count: int, column: str, wanted: ColumnType) -> list[int]:
    """Return the positions of the notations to use. A row has the value in each notation, and then the text.

    Dates may have several notations in one column, as long as no text has a different meaning in two of them.
    """
    read = [{number for number, row in enumerate(rows) if row[place] is not None} for place in range(count)]
    chosen: list[int] = []
    covered: set[int] = set()
    for place in sorted(range(count), key=lambda position: -len(read[position])):
        conflicts = [
            (other, rows[number])
            for other in chosen
            for number in sorted(read[place] & read[other])
            if rows[number][place] != rows[number][other]
        ]
        if conflicts and read[conflicts[0][0]] == read[place]:
            other, row = conflicts[0]
            option = "decimal" if wanted == "number" else "date-format"
            raise CorrectionError(
                f"{row[-1]!r} in the column {column!r} may be {row[other]} or {row[place]}."
                f" Open the files with the setting `{option}` to decide."
            )
        if not conflicts and read[place] - covered and (wanted == "date" or not chosen):
            chosen.append(place)
            covered |= read[place]
    if not chosen:
        example = f", such as {str(rows[0][-1])[:40]!r}," if rows else ""
        raise CorrectionError(f"No value of the column {column!r}{example} is {NOUNS[wanted]}.")
    return chosen
