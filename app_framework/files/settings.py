"""Settings for reading files whose format is ambiguous."""

from __future__ import annotations

from dataclasses import dataclass, field, fields, replace
from typing import Any

ALL_SHEETS = "*"
"""The value of `sheet` for all sheets that have a table. The name of a sheet cannot have this sign."""
SHEET_SEPARATOR = "/"
"""The sign between several names in `sheet`. No name can have it either."""


@dataclass(frozen=True, slots=True)
class FileSettings:
    """The notation of values in files. Empty settings are recognised from the files."""

    encoding: str = ""  # the character encoding, by any name that Python knows: ``windows-1252``
    delimiter: str = ""  # the sign between two values
    quote: str = ""  # the quotation mark around values that contain a delimiter; ``none`` if there is none
    escape: str = ""  # the sign before a quotation mark inside a value, if the mark is not written twice
    comment: str = ""  # the beginning of lines that are comments; ``none`` if there are none
    decimal: str = ""  # the decimal sign, ``.`` or ``,``
    thousands: str = ""  # the sign between groups of three digits
    # Whether the first row names the columns, or the names themselves for files without such a row.
    header: bool | tuple[str, ...] | None = None
    skip_rows: int | None = None  # rows before the header; None to recognise title rows
    # Rows below the table, without blank lines; None to refuse files that seem to have some.
    skip_last_rows: int | None = None
    date_format: str = ""  # how dates are written, in the notation of ``strftime``: ``%d.%m.%y``
    null_values: tuple[str, ...] = ()  # texts that mean a missing value, besides the empty text
    # Whether words such as ``NA`` are missing values among numbers and dates, or further words that are.
    null_words: bool | tuple[str, ...] | None = None
    path: str = ""  # the path to the list of rows in a JSON document: ``data.items``
    sheet: str = ""  # the sheet of a spreadsheet; by default the only one with a table
    range: str = ""  # the cells of the table: ``B3:F200`` or ``B:F``; by default all
    # Whether totals and subtotals are left out, or the labels of further totals; None for only the labelled sums.
    skip_totals: bool | tuple[str, ...] | None = field(default=None, repr=False)
    skip_footers: bool | None = field(default=None, repr=False)  # the same for any number of rows below the table
    skip_repeated_headers: bool | None = field(default=None, repr=False)  # the same for rows that repeat the header
    fill_short_rows: bool | None = field(default=None, repr=False)  # whether rows may lack their last values
    allow_missing_columns: bool | None = field(default=None, repr=False)  # whether some files may lack a column
    century_start: int | None = field(default=None, repr=False)  # the earliest year that two digits stand for
    # Whether texts in JSON and spreadsheets may be numbers and dates, and whether rarer notations are recognised.
    convert_texts: bool | None = field(default=None, repr=False)
    flatten: bool | None = field(default=None, repr=False)  # whether the values of nested objects become columns
    negative_mark: str = field(default="", repr=False)  # the mark behind negative amounts, ``CR`` or ``DR``
    allow_duplicate_files: bool | None = field(default=None, repr=False)  # whether files may have the same rows

    def __str__(self) -> str:
        # Database files store a hash of this text, so settings that came later appear only if they have a value.
        later = {setting.name for setting in fields(self) if not setting.repr}
        return repr(self) + "".join(f" {name}={value!r}" for name, value in self.chosen().items() if name in later)

    def chosen(self) -> dict[str, Any]:
        """Return the settings with a value, by name."""
        values = {setting.name: (getattr(self, setting.name), setting.default) for setting in fields(self)}
        return {name: value for name, (value, default) in values.items() if value != default}

    def over(self, other: FileSettings) -> FileSettings:
        """Return these settings, with the values of `other` for settings without a value."""
        return replace(other, **self.chosen())


RECOGNISED = FileSettings()
"""Settings without any value, so that everything is recognised."""
