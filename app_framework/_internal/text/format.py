"""Formats for numbers, such as ``#,##0.00``, and for dates, such as ``%d.%m.%Y``."""

from __future__ import annotations

import math
import re
from collections.abc import Callable
from dataclasses import dataclass
from datetime import date, time
from decimal import ROUND_HALF_UP, Decimal, localcontext

Format = Callable[[object], str | None]
"""A function that formats a value. It returns None for NaN, infinity, and values of other types."""

_UNPADDED = re.compile(r"%%|%-([deHIjmMSUVWy])")


class FormatError(ValueError):
    """Raised when a text is not a valid format."""


def time_format(text: str) -> Format:
    """Return the function for a format of dates and times.

    >>> time_format("%d.%m.%Y")(date(2025, 2, 1))
    '01.02.2025'

    Raises:
        FormatError: when the format is invalid.
    """
    if "%" not in text:
        raise FormatError(f"{text!r} is not a valid date format; use one such as `%d.%m.%Y`")
    return lambda value: _format_time(value, text) if isinstance(value, date | time) else None


def _format_time(value: date | time, text: str) -> str:
    """Return `strftime`, with numbers without padding such as ``%-d``, which Windows does not know.

    >>> _format_time(date(2025, 2, 1), "%-d.%-m. %%-d")
    '1.2. %-d'
    """
    if "%-" in text:
        text = _UNPADDED.sub(lambda code: str(int(value.strftime(f"%{code[1]}"))) if code[1] else code[0], text)
    return value.strftime(text)


@dataclass(frozen=True, slots=True)
class NumberFormat:
    """A number format: ``0`` is a required digit, ``#`` an optional one, ``,`` groups thousands.

    As in a spreadsheet, each comma after the last digit divides by 1,000, and ``%`` multiplies by 100. Text in double
    quotes, or a sign after a backslash, is written as it is.

    Args:
        before, after: the text before and after the number.
        percent: whether the number is multiplied by 100.
        digits_min: the minimum number of digits before the point.
        scale_min, scale_max: the minimum and maximum number of digits after the point.
        thousands: how often the number is divided by 1,000.

    >>> NumberFormat.parse("#,##0.00 EUR").write(Decimal("-1234.505"))
    '-1,234.51 EUR'
    """

    before: str
    after: str
    grouped: bool
    percent: bool
    digits_min: int
    scale_min: int
    scale_max: int
    thousands: int = 0

    @classmethod
    def parse(cls, text: str) -> NumberFormat:
        """Return the number format for a pattern.

        Raises:
            FormatError: when the pattern is invalid.
        """
        found = _PATTERN.fullmatch(text)
        if found is None:
            raise FormatError(
                f'{text!r} is not a valid number format; use one such as `#,##0.00`, `0.0%` or `#,##0,"k"`. Text with'
                ' digits or any of `# . , ; _ * ? @ [ ]` needs double quotes, and a quote itself is `\\"`'
            )
        percent_signs = _LITERAL.sub("", found["before"] + found["after"]).count("%")
        if percent_signs > 1:
            raise FormatError(f"{text!r} is not a valid number format; a second `%` needs double quotes")
        fraction = found["fraction"] or ""
        point = "." if found["fraction"] == "" else ""  # without digits after it, as in an ordinal number
        return cls(
            _unquote(found["before"]),
            point + _unquote(found["after"]),
            "," in found["whole"],
            percent_signs == 1,
            found["whole"].count("0"),
            fraction.count("0"),
            len(fraction),
            len(found["commas"]),
        )

    def write(self, value: object) -> str | None:
        """Return a formatted number, rounded half away from zero, or None for values that are not finite numbers."""
        if isinstance(value, bool) or not isinstance(value, int | float | Decimal):
            return None
        if isinstance(value, float) and not math.isfinite(value):
            return None
        with localcontext(prec=400):  # the largest double has 309 digits
            # The shortest text of a double is the number that people expect: 2.675, not a little less.
            number = Decimal(repr(value) if isinstance(value, float) else value) * (100 if self.percent else 1)
            rounded = number.scaleb(-3 * self.thousands).quantize(Decimal(1).scaleb(-self.scale_max), ROUND_HALF_UP)
        sign = "-" if rounded < 0 else ""
        return f"{sign}{self.before}{self._digits(rounded.copy_abs())}{self.after}"

    def _digits(self, number: Decimal) -> str:
        whole, _, fraction = f"{number:f}".partition(".")
        whole = whole.lstrip("0").rjust(self.digits_min, "0")
        if self.grouped:
            whole = _THOUSANDS.sub(",", whole)
        fraction = fraction[: self.scale_min] + fraction[self.scale_min :].rstrip("0")
        return f"{whole}.{fraction}" if fraction else whole or "0"


def _unquote(text: str) -> str:
    return _LITERAL.sub(lambda literal: literal[1] or literal[2] or "", text)


# The Studio has the same patterns in format.js.
_LITERAL = re.compile(r'"([^"]*)"|\\(.)')
# Spreadsheets give the other signs a meaning that is not implemented, such as colours, padding and fractions.
_TEXT = r'(?:"[^"]*"|\\.|[A-Za-z][1-9]?|[^A-Za-z#0-9.,;"\\_*?@\[\]])*'
# A comma just before the point is refused, because spreadsheets do not agree on it.
_PATTERN = re.compile(
    rf"(?P<before>{_TEXT})(?=\.?[#0])(?P<whole>(?:#(?:,*#)*(?:,*0)*|0(?:,*0)*)?)"
    rf"(?:\.(?P<fraction>0*#*))?(?P<commas>(?<!\.),+|)(?P<after>{_TEXT})"
)
_THOUSANDS = re.compile(r"(?<=\d)(?=(?:\d{3})+\Z)")
