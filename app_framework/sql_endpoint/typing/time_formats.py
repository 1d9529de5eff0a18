"""The formats with which PostgreSQL writes and reads times, `YYYY-MM-DD HH24:MI` for example."""

from __future__ import annotations

import re

from app_framework.sql_endpoint.errors import UNSUPPORTED, SqlError
from app_framework.sql_endpoint.syntax import syntax_tree as tree
from app_framework.sql_endpoint.syntax.syntax_tree import Node
from app_framework.sql_endpoint.typing.values import Templates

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

_NAMES = {"MONTH": "%B", "MON": "%b", "DAY": "%A", "DY": "%a", "AM": "%p", "PM": "%p"}
_COMPUTED = {
    "Q": "CAST(date_part('quarter', $1) AS VARCHAR)",
    "D": "CAST(date_part('dow', $1) + 1 AS VARCHAR)",
    "W": "CAST((date_part('day', $1) + 6) // 7 AS VARCHAR)",
    "WW": "lpad(CAST((date_part('doy', $1) + 6) // 7 AS VARCHAR), 2, '0')",
    "FMIW": "CAST(date_part('week', $1) AS VARCHAR)",
    "FMYYYY": "CAST(date_part('year', $1) AS VARCHAR)",
}
"""The parts that can be written, but not read."""

_UNKNOWN = (
    *("YYY", "Y,YYY", "Y", "IYY", "IY", "I", "BC", "AD", "B.C.", "A.D.", "A.M.", "P.M.", "MONTH", "Month", "month"),
    *("MON", "mon", "DAY", "Day", "day", "DY", "dy", "D", "W", "WW", "CC", "J", "Q", "RM", "SSSSS", "SSSS", "FF"),
    *("TZH", "TZM", "TZ", "OF", "TM", "FX", "FM", "TH", "SP"),
)

_WORDS = sorted({*_CODES, *_COMPUTED, *_UNKNOWN, "FMMON", "FMDY"}, key=len, reverse=True)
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


def write_time(value: Node, pattern: str, templates: Templates) -> Node:
    """Return the expression that writes a time in a format.

    Raises:
        SqlError: the format has a part that is not supported.
    """
    pieces: list[Node] = []
    codes = ""

    def add(template: str, *more: Node) -> None:
        pieces.append(templates.fill(template, templates.budget.copy(value) if pieces else value, *more))

    for part in _PART.finditer(pattern):
        template = _template(part["word"] or "")
        if not template:
            codes += _code(part, pattern)
            continue
        if codes:
            add("strftime($1, $2)", tree.text(codes))
        codes = ""
        add(template)
    if codes or not pieces:
        add("strftime($1, $2)", tree.text(codes))
    found = pieces[0]
    for piece in pieces[1:]:
        found = tree.call("||", arguments=[found, piece])
    return found


def _template(word: str) -> str:
    """Return the SQL for a part of a format that `strftime` does not have, "" for other parts."""
    name = word[2:] if word.upper().startswith("FM") else word
    if word in _CODES or name.upper() not in _NAMES:
        return _COMPUTED.get(word.upper(), "")
    text = f"strftime($1, '{_NAMES[name.upper()]}')"
    text = f"upper({text})" if name.isupper() else f"lower({text})" if name.islower() else text
    return f"rpad({text}, 9, ' ')" if word.upper() in ("MONTH", "DAY") else text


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
        )
    return code
