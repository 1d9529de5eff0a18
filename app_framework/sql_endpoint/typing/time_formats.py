"""The formats with which PostgreSQL writes and reads times, `YYYY-MM-DD HH24:MI` for example."""

from __future__ import annotations

import re
from datetime import datetime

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
    "FMWW": "CAST((date_part('doy', $1) + 6) // 7 AS VARCHAR)",
    "OF": "strftime($1, '%z')",
}
"""The parts that can be written, but not read."""

_OF_DURATIONS = {"DD": "day", "HH24": "hour", "MI": "minute", "SS": "second"}

_UNKNOWN = (
    *("YYY", "Y,YYY", "Y", "IYY", "IY", "I", "BC", "AD", "B.C.", "A.D.", "A.M.", "P.M.", "MONTH", "Month", "month"),
    *("MON", "mon", "DAY", "Day", "day", "DY", "dy", "D", "W", "WW", "CC", "J", "Q", "RM", "SSSSS", "SSSS", "FF"),
    *("TZH", "TZM", "TZ", "OF", "TM", "FX", "FM", "TH", "SP"),
)

_WORDS = sorted(
    {*_CODES, *_COMPUTED, *_UNKNOWN, "FMMON", "FMDY", *(f"TM{code}" for code in ("MONTH", "MON", "DAY", "DY"))},
    key=len,
    reverse=True,
)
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
    return "".join(_translate_part(part, pattern) for part in _PART.finditer(pattern))


def read_time(text: str, codes: str) -> datetime:
    """Return the time in a text. As in PostgreSQL, any separator stands for another, and what follows is ignored.

    Raises:
        ValueError: the text does not have the format.

    >>> read_time("69/1/5 10:00", "%y-%m-%d")
    datetime.datetime(2069, 1, 5, 0, 0)
    """
    form = " ".join(re.findall(r"[%\w]+", codes.replace("%g", "%f").replace("%-", "%")))
    words = re.findall(r"\w+", re.sub(r"(?<=\d)T(?=\d)", "T" if "T" in form else " ", text))
    found = datetime.strptime(" ".join(words[: form.count(" ") + 1]), form)  # noqa: DTZ007
    return found.replace(year=2069) if "%y" in form and found.year == 1969 else found


def write_duration(value: Node, pattern: str, templates: Templates) -> Node:
    """Return the expression that writes the days and the time of an interval in a format.

    Raises:
        SqlError: the format has a part that is not supported.
    """
    found = tree.text("")
    for part in _PART.finditer(pattern):
        word = (part["word"] or "").upper()
        field = _OF_DURATIONS.get(word.removeprefix("FM"))
        if word and field is None:
            raise SqlError(f"The part {part['word']!r} is not supported in the format of an interval.", UNSUPPORTED)
        piece = tree.text(part["quoted"] or part["other"] or "")
        if field:
            piece = templates.fill("CAST(date_part($1, $2) AS VARCHAR)", tree.text(field), templates.budget.copy(value))
        if field and not word.startswith("FM"):  # the sign of the days counts as a digit
            short = tree.text(r"^()(\d)$" if field == "day" else r"^(-?)(\d)$")
            piece = templates.fill(r"regexp_replace($1, $2, '\10\2')", piece, short)
        found = tree.call("||", arguments=[found, piece])
    return found


def write_time(value: Node, pattern: str, templates: Templates) -> Node:
    """Return the expression that writes a time in a format.

    Raises:
        SqlError: the format has a part that is not supported.
    """
    pieces: list[Node] = []
    codes = ""

    def add(template: str, *more: Node) -> None:
        pieces.append(templates.fill(template, templates.budget.copy(value) if pieces else value, *more))

    before = ""
    for part in _PART.finditer(pattern):
        word = part["word"] or ""
        template = (
            _write_ordinal_suffix(word)
            if word in ("th", "TH") and before.upper() in ("DD", "FMDD")
            else _write_computed_part(word)
        )
        before = word
        if not template:
            codes += _translate_part(part, pattern)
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


def _write_ordinal_suffix(word: str) -> str:
    """Return the SQL for the letters behind the day of a month, as in 1st."""
    text = (
        "CASE WHEN day($1) IN (1, 21, 31) THEN 'st' WHEN day($1) IN (2, 22) THEN 'nd' WHEN day($1) IN (3, 23) THEN 'rd'"
        " WHEN day($1) > 0 THEN 'th' END"
    )
    return text.upper() if word.isupper() else text


def _write_computed_part(word: str) -> str:
    """Return the SQL for a part of a format that `strftime` does not have, "" for other parts."""
    name = word[2:] if word.upper().startswith(("FM", "TM")) else word
    if word in _CODES or name.upper() not in _NAMES:
        return _COMPUTED.get(word.upper(), "")
    text = f"strftime($1, '{_NAMES[name.upper()]}')"
    if name.isupper():
        text = f"upper({text})"
    elif name.islower():
        text = f"lower({text})"
    return f"rpad({text}, 9, ' ')" if word.upper() in ("MONTH", "DAY") else text


def _translate_part(part: re.Match[str], pattern: str) -> str:
    if part["word"] is None:
        return (part["quoted"] or part["other"] or "").replace("%", "%%")
    code = _CODES.get(part["word"])
    if code is None:  # the case of a name matters only when it is written
        code = _NAMES.get(part["word"].upper().removeprefix("FM")) or _CODES.get(part["word"].upper())
    if code is None:
        raise SqlError(
            f"The part {part['word']!r} of the time format {pattern!r} is not supported.",
            UNSUPPORTED,
        )
    return code
