"""The formats with which PostgreSQL writes and reads times, `YYYY-MM-DD HH24:MI` for example."""

from __future__ import annotations

import re

from app_framework.sql_endpoint.errors import UNSUPPORTED, SqlError

_CODES = {
    "YYYY": "%Y",
    "YY": "%y",
    "MM": "%m",
    "DD": "%d",
    "HH24": "%H",
    "HH12": "%I",
    "HH": "%I",
    "MI": "%M",
    "SS": "%S",
    "MS": "%g",
    "US": "%f",
    "AM": "%p",
    "PM": "%p",
    "DDD": "%j",
    "IYYY": "%G",
    "IW": "%V",
    "ID": "%u",
    "Mon": "%b",
    "Dy": "%a",
    "FMMonth": "%B",
    "FMDay": "%A",
    "FMMM": "%-m",
    "FMDD": "%-d",
    "FMHH24": "%-H",
    "FMHH12": "%-I",
    "FMHH": "%-I",
    "FMMI": "%-M",
    "FMSS": "%-S",
    "FMDDD": "%-j",
}
"""The parts of a format that DuckDB has as well. Names of months and days depend on case, other parts do not."""

_UNKNOWN = (
    *("YYY", "Y,YYY", "Y", "IYY", "IY", "I", "BC", "AD", "B.C.", "A.D.", "A.M.", "P.M.", "MONTH", "Month", "month"),
    *("MON", "mon", "DAY", "Day", "day", "DY", "dy", "D", "W", "WW", "CC", "J", "Q", "RM", "SSSSS", "SSSS", "FF"),
    *("TZH", "TZM", "TZ", "OF", "TM", "FX", "FM", "TH", "SP"),
)

_WORDS = sorted({*_CODES, *_UNKNOWN}, key=len, reverse=True)
_PART = re.compile(
    rf'"(?P<quoted>[^"]*)"|(?P<word>{"|".join(map(re.escape, _WORDS))})|(?P<other>.)', re.DOTALL | re.IGNORECASE
)


def time_format(pattern: str) -> str:
    """Return the format in the codes of `strftime`.

    Raises:
        SqlError: the format has a part that has no such code.

    >>> time_format('YYYY-MM-DD"T"HH24:MI')
    '%Y-%m-%dT%H:%M'
    """
    return "".join(_code(part, pattern) for part in _PART.finditer(pattern))


def _code(part: re.Match[str], pattern: str) -> str:
    if part["word"] is None:
        return (part["quoted"] or part["other"] or "").replace("%", "%%")
    code = _CODES.get(part["word"])
    if code is None and not part["word"].upper().removeprefix("FM").startswith(("MON", "DY", "DAY", "AM", "PM")):
        code = _CODES.get(part["word"].upper())
    if code is None:
        raise SqlError(
            f"The part {part['word']!r} of the time format {pattern!r} is not supported.",
            UNSUPPORTED,
            "Names are written with FMMonth, Mon, FMDay and Dy.",
        )
    return code
