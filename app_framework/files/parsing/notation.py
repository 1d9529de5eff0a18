"""Notations of numbers, dates and times in files, each with the SQL that recognises and converts it."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Callable, Collection, Iterable
from dataclasses import dataclass, field, replace
from datetime import datetime
from functools import cache
from typing import Literal

from app_framework._internal.tabular.datatype import DataType
from app_framework._internal.tabular.quoting import literal
from app_framework.files.errors import FileRefusedError

NULL_WORDS = frozenset({"NA", "N/A", "n/a", "#N/A", "NULL", "null", "None", "none", "-", "?"})
"""The words that mean a missing value among numbers and dates, unless the setting `null_words` is off."""
FORMULA_ERRORS = frozenset({"#REF!", "#VALUE!", "#DIV/0!", "#NAME?", "#NUM!", "#NULL!"})
"""The results of broken formulas. They hide a value, so they are doubts until a setting lists them."""
FAILED_LOOKUP = "#N/A"
"""The one of the null words that hides a value in the same way."""
ERROR_WORDS = FORMULA_ERRORS | {"NaN", "nan"}
"""The results of calculations that failed. They mean a missing value only if the setting `null_words` is on."""


def missing_words(setting: bool | tuple[str, ...] | None) -> frozenset[str]:
    """Return the texts that mean a missing value with a value of the setting `null_words`."""
    if isinstance(setting, tuple):
        return missing_words(True) | {*setting}
    return {None: NULL_WORDS, True: NULL_WORDS | ERROR_WORDS, False: frozenset[str]()}[setting] | {""}


_UNIT = (
    r"(?:[$\u00a2-\u00a5\u0e3f\u20a0-\u20bf]|(?:US|CA|AU|A|R|HK|NZ)\$|[Kk]r|Rs\.?|SFr\.?|Fr\.|z\u0142|K\u010d|Ft|lei"
    "|AED|ARS|AUD|BGN|BRL|CAD|CHF|CLP|CNY|COP|CZK|DKK|EGP|EUR|GBP|HKD|HUF|IDR|ILS|INR|ISK|JPY|KRW|MXN|MYR|NOK|NZD|PEN"
    "|PHP|PLN|RON|RSD|RUB|SAR|SEK|SGD|THB|TRY|TWD|UAH|USD|VND|ZAR)"
)
"""Currencies as programs write them beside amounts."""

_MARK = "[CD][Rr]"
"""Credit and debit, as statements write them behind amounts."""
_INDIAN = "[1-9][0-9]?(?:,[0-9]{2})+,[0-9]{3}"
"""A whole number with the groups of South Asia, such as 1,25,000."""

_AMOUNT = re.compile(
    rf"\(?[-+\u2212]?\s?(?:(?P<before>{_UNIT})\s{{0,20}})?\s?[-(\u2212]?(?P<number>[.,]?[0-9][0-9.,'\u2019\s]{{0,60}})(?:[eE][-+]?[0-9]{{1,3}})?"
    rf"\s?-{{0,2}}\s?(?P<after>%|{_UNIT})?-?\)?(?:\s?(?P<mark>{_MARK}))?"
)
_DASH = re.compile(rf"{_UNIT}\s*-|-\s*{_UNIT}")
"""Zero in the accounting format of spreadsheets."""
_CODE = re.compile(r"^0[0-9]|[.,\s'](?![0-9]{3}(?![0-9]))[0-9]+[.,\s'][0-9]")
_GROUPS = " \u00a0\u202f\u2009'\u2019"
_SPACE = "[ \u00a0\u202f]?"
_MINUS = f"(?:[-+\u2212]{_SPACE})?"
_MONTH = "(?:Jan|Feb|M[a\u00e4]r|Apr|Ma[iy]|Jun|Jul|Aug|Sep|O[ck]t|Nov|De[cz])[a-z]*[.]?"
_DATE = re.compile(
    rf"{_MONTH} [0-9]{{1,2}},? [0-9]{{4}}|[0-9]{{1,2}}[.]? {_MONTH},? [0-9]{{4}}|"
    r"(?:[0-9]{1,2}[-. ][A-Za-z]{3}[-. ][0-9]{2,4}|[0-9]{1,4}([-./])[0-9]{1,2}\1[0-9]{1,4}|[0-9]{4}-[0-9]{2})"
    r"(?:[ T][0-9][0-9:.]*(?: ?[AaPp][Mm]|Z| ?[+-][0-9:]{2,5})?)?|[0-9]{1,2}(?::[0-9]{2}){1,2}"
)


def kind_of(text: str) -> str:
    """Return whether a text looks like a number, a date, a boolean or a text. It is empty for a missing value."""
    text = text.strip()
    if not text or text in NULL_WORDS or text in ERROR_WORDS:
        return ""
    if _DATE.fullmatch(text):
        return "date"
    if _AMOUNT.fullmatch(text) or _DASH.fullmatch(text):
        return "number"
    return "boolean" if text.lower() in ("true", "false") else "text"


def looks_like(text: str) -> str:
    """Return the kind of a text as `kind_of` does, but that of codes such as 007 and 1.2.3 is text."""
    kind = kind_of(text)
    found = _AMOUNT.fullmatch(text) if kind == "number" else None
    is_code = found and _CODE.search(found["number"]) and not re.match(f"{_INDIAN}(?![0-9,])", found["number"])
    return "text" if is_code else kind


def find_marks(texts: Iterable[str]) -> set[str]:
    """Return the marks for credit and debit behind amounts. Without any fraction, 5 DR may be a car with five doors.

    >>> find_marks(["5.50 CR", "12"]), find_marks(["5 DR"])
    ({'CR'}, set())
    """
    marked = [match for text in texts if (match := _AMOUNT.fullmatch(text)) and match["mark"]]
    has_signs = any(re.search("[.,]", match["number"]) for match in marked)
    return {match["mark"] for match in marked} if has_signs else set()


Kind = Literal["boolean", "integer", "number", "date", "timestamp", "zoned", "time", "uuid"]


@dataclass(frozen=True, slots=True)
class Notation:
    """A notation of the values of a column."""

    kind: Kind  # the kind of values
    name: str  # the notation as reports show it
    pattern: str  # the regular expression that a whole text must have, for Python and the engine alike
    # Returns the SQL of a value from the SQL of its text: of a number a text with a decimal point, otherwise a value of
    # its type, which is null where the text has the pattern and is no value, such as 31.02.2024.
    read: Callable[[str], str] = field(compare=False)
    decimal: str = ""  # the decimal sign of numbers
    thousands: str = ""  # the sign between groups of three digits that numbers may have
    unit: str = ""  # the currency or percent sign that numbers have
    setting: str = ""  # the setting that chooses this notation, as YAML
    example: str = ""  # a text in this notation
    day: str | None = None  # the format of the day in dates. Notations with the same one give the same values.

    def matches(self, text: str) -> bool:
        """Return whether a text has the pattern."""
        return re.fullmatch(self.pattern, text) is not None

    def is_date(self, text: str) -> bool:
        """Return whether a text without a time is a date in this notation."""
        try:
            return self.matches(text) and bool(datetime.strptime(text, self.day or ""))  # noqa: DTZ007
        except ValueError:
            return False

    def fits(self, text: str) -> str:
        """Return the SQL condition for texts in this notation."""
        if self.kind == "integer":  # five times as fast as the pattern, which allows only one more text
            return f"(coalesce(CAST({_build_cast('BIGINT')(text)} AS VARCHAR) = {text}, false) OR {text} = '-0')"
        if self == ISO_DATE:  # twice as fast; texts such as infinity are shorter
            return f"coalesce(strlen({text}) = 10 AND CAST({self.read(text)} AS VARCHAR) = {text}, false)"
        has_pattern = matches(text, self.pattern)
        return has_pattern if self.kind == "number" else f"{has_pattern} AND {self.read(text)} IS NOT NULL"


def matches(text: str, pattern: str) -> str:
    """Return the SQL condition that a whole text has a pattern."""
    return f"regexp_full_match({text}, {literal(pattern)})"


def _build_cast(kind: str) -> Callable[[str], str]:
    return lambda text: f"TRY_CAST({text} AS {kind})"


@cache
def numbers(decimal: str, thousands: str = "", *, strict: bool, lenient: bool = False) -> Notation:
    """Return the notation of numbers with a decimal sign.

    Args:
        decimal: the decimal sign.
        thousands: the sign between groups of three digits; empty for none.
        strict: whether texts that may be codes do not count as numbers, such as ``007`` and ``1E5``.
        lenient: whether ``1.0E10`` is a number nevertheless, as Java writes it.
    """
    point = re.escape(decimal)
    whole = "(?:0|[1-9][0-9]*)" if strict else "[0-9]+"
    if thousands:
        whole = f"(?:{whole}|{_write_groups(thousands)})"
    sign = "-?" if strict else "[+-]?"
    fraction = f"{point}[0-9]+" if strict else f"{point}[0-9]*"
    exponent = f"[eE][+-]{'' if strict else '?'}[0-9]{{1,3}}"
    pattern = f"{sign}(?:{whole}(?:{fraction})?|{point}[0-9]+)(?:{exponent})?|[+-]?(?i:nan|inf|infinity)"
    if lenient:
        pattern += f"|{sign}[0-9]{point}[0-9]+[eE][0-9]{{1,3}}"

    def read(text: str) -> str:
        plain = f"replace({text}, {literal(thousands)}, '')" if thousands else text
        return plain if decimal == "." else f"replace({plain}, {literal(decimal)}, '.')"

    return Notation("number", f"decimal sign {decimal}", pattern, read, decimal, thousands, "", f'decimal: "{decimal}"')


def _write_groups(thousands: str) -> str:
    """Return the pattern of whole numbers with signs between their digits."""
    usual = f"[1-9][0-9]{{0,2}}(?:{re.escape(thousands)}[0-9]{{3}})+"
    return f"{usual}|{_INDIAN}" if thousands == "," else usual


def amounts(
    texts: Collection[str], decimal: str = "", thousands: str = "", *, lenient: bool = False, negative_mark: str = ""
) -> list[Notation]:
    """Return the notations of numbers that people and spreadsheets write for readers.

    Such numbers have a currency or a percent sign, spaces between thousands, or brackets, a minus sign or a mark such
    as CR at the end for negative ones. All numbers of a column have the same unit, and some are not negative. If all
    have a plus sign, they may be phone numbers.

    Args:
        texts: some texts of the column. Those that are not amounts are ignored.
        decimal: the configured decimal sign.
        thousands: the configured sign between thousands.
        lenient: whether a currency may be missing or far from its number, and a dash may stand for zero or no cents.
        negative_mark: the configured mark of negative amounts, CR or DR.
    """
    found = [match for text in texts if (match := _AMOUNT.fullmatch(text))]
    units = Counter(match["before"] or match["after"] or "" for match in found)
    if lenient and units.keys() - {"", "%"}:
        del units[""]
    unit = units.most_common(1)[0][0] if units else ""
    if not unit and (
        all(match[0][0] == "(" or match[0][-1] == "-" for match in found) or all(m[0][0] == "+" for m in found)
    ):
        return []
    marks = _MARK
    if not negative_mark:
        # Beside amounts without a mark, the only one means the opposite. Banks and ledgers use the two the other way
        # round, and Cr may be ten million.
        seen = find_marks(texts)
        is_clear = seen in ({"CR"}, {"DR"}) and not all(match["mark"] for match in found)
        marks = negative_mark = seen.pop() if is_clear else ""
    groups = thousands or next((sign for match in found for sign in match["number"].strip() if sign in _GROUPS), "")
    pairs = [(".", groups or ","), (",", groups or ".")]
    notations = [
        _build_amount_notation(unit, *pair, lenient=lenient and unit not in ("", "%"))
        for pair in pairs
        if decimal in ("", pair[0]) and pair[0] != pair[1]
    ]
    return [_add_marks(notation, marks, negative_mark) for notation in notations] if marks else notations


def _add_marks(notation: Notation, marks: str, negative: str) -> Notation:
    """Return a notation whose amounts may end with a mark, which gives the `negative` ones the other sign."""

    def read(text: str) -> str:
        number = notation.read(text)
        opposite = f"regexp_replace('-' || {number}, '^--', '')"
        return f"(CASE WHEN ends_with(upper({text}), {literal(negative)}) THEN {opposite} ELSE {number} END)"

    pattern = f"{notation.pattern}(?:{_SPACE}{marks})?"
    return replace(notation, name=f"{notation.name}, negative with {negative}", pattern=pattern, read=read)


def _divide_by_hundred(number: str) -> str:
    """Return the SQL of a number as text with its point two digits further to the left, so that no digit is lost."""
    whole = f"split_part({number}, '.', 1)"
    fraction = f"split_part({number}, '.', 2)"
    padded = f"regexp_replace({whole}, '^(-?)', '\\1000')"
    return f"(left({padded}, -2) || '.' || right({padded}, 2) || {fraction})"


def _build_amount_notation(unit: str, decimal: str, thousands: str, *, lenient: bool) -> Notation:
    point = re.escape(decimal)
    name = re.escape(unit)
    number = f"(?:(?:0|[1-9][0-9]*|{_write_groups(thousands)})(?:{point}[0-9]+)?|{point}[0-9]+)"
    before, after = (f"{name}{_SPACE}", f"{_SPACE}{name}") if unit else ("", "")
    if lenient:
        spaces = f"{_SPACE[:-1]}*"
        number = f"{number}(?:{point}--?)?"
        before = f"(?:{name}{spaces})?"
        after = f"(?:{spaces}{name})?"
    pattern = "|".join(
        form.replace("#", number)
        for form in (
            f"{_MINUS}{before}#",
            f"{before}{_MINUS}#",
            f"{before}#{_SPACE}-",
            rf"{before}\({_SPACE}#{_SPACE}\)|\({before}#\)",
            *([f"{_MINUS}#{after}", f"#-{after}", f"#{after}-", rf"\(#{after}\)|\(#\){after}"] if unit else []),
            *([f"{name}{spaces}-", f"-{spaces}{name}"] if lenient else []),
        )
    )

    def read(text: str) -> str:
        number = f"replace({text}, {literal(unit)}, '')" if unit else text
        if lenient:
            text = f"CASE WHEN regexp_matches({text}, '[0-9]') THEN regexp_replace({text}, '[.,]--?', '') END"
            zero = f"CASE WHEN {number} IS NOT NULL THEN '0' END"
            number = f"coalesce(replace({text}, {literal(unit)}, ''), {zero})"
        digits = f"replace(regexp_replace({number}, '[^0-9{decimal}]', '', 'g'), '{decimal}', '.')"
        plain = f"CASE WHEN regexp_matches({text}, '[-(\u2212]') THEN '-' ELSE '' END || {digits}"
        return _divide_by_hundred(f"({plain})") if unit == "%" else f"({plain})"

    shown = f"decimal sign {decimal}{f' and {unit}' if unit else ''}"
    return Notation("number", shown, f"(?:{pattern})", read, decimal, thousands, unit, f'decimal: "{decimal}"')


@cache
def dates(form: str) -> Notation:
    """Return the notation of dates, or of dates with a time, in a format of ``strftime``.

    Raises:
        FileRefusedError: the format has a directive that no date needs.
    """
    directives = re.findall("%.?", form)
    if unknown := next((directive for directive in directives if directive not in _DIGITS), None):
        raise FileRefusedError(f"`date-format` has {unknown!r}; possible are {', '.join(_DIGITS)}")
    pattern = re.sub("%.|[^%]+", lambda found: _DIGITS.get(found[0]) or re.escape(found[0]), form)
    timed = "%H" in directives or "%I" in directives

    def read(text: str) -> str:
        moment = f"try_strptime({text}, {literal(form)})"
        return moment if timed else f"CAST({moment} AS DATE)"

    day = re.sub("[ T,]*%[HI].*", "", form) or form
    kind: Kind = "timestamp" if timed else "date"
    return Notation(kind, f"as {form}", pattern, read, setting=f'date-format: "{form}"', day=day)


def moments(day: str) -> Notation:
    """Return the notation of dates in a format that may have a time, with or without seconds."""
    clocks = (*_CLOCKS, "%H:%M:%S.%f", "%I:%M%p", "%I:%M:%S%p")
    forms = ", ".join(map(literal, (day, *(f"{day}{comma} {clock}" for comma in ("", ",") for clock in clocks))))
    clock = "(?:,? [0-9]{1,2}:[0-9]{2}(?::[0-9]{2}[.][0-9]{1,6}|(?::[0-9]{2})?(?: ?[AaPp][Mm])?))?"
    days = dates(day)
    return replace(
        days,
        kind="timestamp",
        name=f"as {day} with a time",
        pattern=days.pattern + clock,
        read=lambda text: f"try_strptime({text}, [{forms}])",
    )


def in_century(notation: Notation, start: int) -> Notation:
    """Return a notation with two digits for the year that stand for the hundred years from `start`."""

    def read(text: str) -> str:
        value = notation.read(text)
        moved = f"{value} + to_years(CAST(100 * ceil(({start} - year({value})) / 100) AS INTEGER))"
        return f"CAST({moved} AS {'DATE' if notation.kind == 'date' else 'TIMESTAMP'})"

    return replace(notation, read=read)


_DIGITS = {
    "%d": "[0-9]{1,2}", "%m": "[0-9]{1,2}", "%y": "[0-9]{2}", "%Y": "[0-9]{4}", "%b": "[A-Za-z]{3}", "%B": "[A-Za-z]+",
    "%H": "[0-9]{1,2}", "%I": "[0-9]{1,2}", "%M": "[0-9]{2}", "%S": "[0-9]{2}", "%p": "[AaPp][Mm]", "%f": "[0-9]{1,6}",
    "%%": "%",
}  # fmt: skip


def _read_zoned(text: str) -> str:
    """Return the SQL of a time with an offset. The engine needs seconds, and no space before the offset."""
    usual = f"regexp_replace({text}, '([ T][0-9]+:[0-9]+) ?([-+ZU])', '\\1:00\\2')"
    joined = f"regexp_replace({usual}, ' ([-+Z])', '\\1')"
    return f"coalesce(TRY_CAST({text} AS TIMESTAMPTZ), TRY_CAST({joined} AS TIMESTAMPTZ))"


BOOLEAN = Notation("boolean", "", "(?i:true|false)", _build_cast("BOOLEAN"))
DECLARED_BOOLEAN = Notation(
    "boolean",
    "",
    "(?i:true|false|t|f|yes|no|y|n|1|0)",
    lambda text: f"(lower({text}) IN ('true', 't', 'yes', 'y', '1'))",
)
"""Booleans as databases write them. Undeclared, such texts may be codes or numbers."""
INTEGER = Notation("integer", "", "-?(?:0|[1-9][0-9]{0,18})", lambda text: text)
"""Integers without leading zeros and plus signs, because such texts are usually codes."""

_TIME = "[0-9]{2}:[0-9]{2}(?::[0-9]{2}(?:[.][0-9]{1,6}0*)?)?"
_MOMENT = f"[0-9]{{4}}-[0-9]{{2}}-[0-9]{{2}}[ T]{_TIME}"
_ZONE = " ?(?:Z|UTC|[+-][0-9]{2}(?::?[0-9]{2})?)"
ISO_DATE = Notation("date", "", "[0-9]{4}-[0-9]{2}-[0-9]{2}", _build_cast("DATE"), example="2024-12-31", day="%Y-%m-%d")
ISO_TIMESTAMP = Notation(
    "timestamp", "", _MOMENT, _build_cast("TIMESTAMP"), example="2024-12-31 23:59:59", day=ISO_DATE.day
)
_DATETIMEOFFSET = f"{ISO_DATE.pattern} [0-9]{{2}}(?::[0-9]{{2}}){{2}}[.][0-9]{{7}} [+-][0-9]{{2}}:[0-9]{{2}}"
"""The form of SQL Server. Its seventh digit is dropped, because no type with a time zone has one."""
ISO_ZONED = Notation("zoned", "", f"(?:{_MOMENT}{_ZONE}|{_DATETIMEOFFSET})", _read_zoned, day="zoned")
TIME = Notation("time", "", _TIME, _build_cast("TIME"))
UUID = Notation("uuid", "", "[0-9a-fA-F]{8}(?:-[0-9a-fA-F]{4}){3}-[0-9a-fA-F]{12}", _build_cast("UUID"))

_DAYS = ("%d.%m.%Y", "%Y.%m.%d", "%d/%m/%Y", "%m/%d/%Y", "%Y/%m/%d", "%d-%m-%Y", "%m-%d-%Y", "%d-%b-%Y", "%d %b %Y")
_SHORT_DAYS = ("%Y%m%d", "%d.%m.%y", "%d/%m/%y", "%m/%d/%y", "%d-%m-%y", "%m-%d-%y", "%y-%m-%d", "%d-%b-%y")
_CLOCKS = ("%H:%M", "%H:%M:%S", "%I:%M %p", "%I:%M:%S %p")

DATES = (ISO_DATE, *(dates(form) for form in _DAYS))
SHORT_DATES = tuple(dates(form) for form in _SHORT_DAYS)
"""Dates of which some look like codes, such as 10-11-12. Those are recognised only in declared columns."""

TIMESTAMPS = (ISO_TIMESTAMP, *(dates(f"{day} {clock}") for day in _DAYS for clock in _CLOCKS))
SHORT_TIMESTAMPS = tuple(dates(f"{day} {clock}") for day in _SHORT_DAYS for clock in _CLOCKS)

_CLEAR_DAYS = ("%d.%m.%y", "%d/%m/%y", "%m/%d/%y", "%y/%m/%d", "%d-%b-%y")
CLEAR_SHORT_DATES = (
    # With points, one digit for a day or month would be a number of a version.
    replace(dates("%d.%m.%y"), pattern="[0-9]{2}[.][0-9]{2}[.][0-9]{2}"),
    *(dates(day) for day in _CLEAR_DAYS[1:]),
    *(dates(f"{day} {clock}") for day in _CLEAR_DAYS for clock in _CLOCKS),
)
"""Dates with two digits for the year that are no codes."""

_ANY_TIME = "[ T][0-9]{1,2}:[0-9]{2}(?::[0-9]{2}(?:[.][0-9]{1,9})?)?"
_NAMED_DAYS = ("%b %d, %Y", "%b %d %Y", "%B %d, %Y", "%B %d %Y", "%d %B %Y", "%d/%b/%Y")
LENIENT_ZONED = replace(ISO_ZONED, pattern=ISO_DATE.pattern + _ANY_TIME + _ZONE)
LENIENT_DATES = (
    replace(ISO_DATE, pattern="[0-9]{4}-[0-9]{1,2}-[0-9]{1,2}"),
    replace(ISO_TIMESTAMP, pattern=f"{ISO_DATE.pattern}(?:{_ANY_TIME})?"),
    # May is both a short and a long name.
    *(replace(dates(day), day=day.replace("%B", "%b")) for day in _NAMED_DAYS),
    *(replace(moments(day), day=day.replace("%B", "%b")) for day in (*_DAYS, *_NAMED_DAYS, *_CLEAR_DAYS[1:])),
)
"""Further dates for the setting `convert_texts`. Digits of seconds beyond the sixth are dropped."""


def value_of(kind: DataType, notation: Notation | None, text: str) -> tuple[str, str]:
    """Return the SQL that converts a text to a declared type, and the condition that nothing is lost.

    Args:
        kind: the type.
        notation: the notation of the column; None for types with a single notation.
        text: the SQL of the text.
    """
    if kind.family == "text" and not kind.members:
        return text, "true"
    plain = notation.read(text) if notation else text
    value = f"TRY_CAST({plain} AS {kind.sql})"
    if notation is not None and notation.kind == "integer":
        return value, f"{value} IS NOT NULL"
    if kind.family == "integer":
        whole = f"TRY_CAST(split_part({plain}, '.', 1) AS {kind.sql})"
        return whole, f"{matches(plain, '[+-]?[0-9]+(?:[.]0*|[eE][+]?[0-9]{1,2})?')} AND {whole} IS NOT NULL"
    if kind.family == "decimal":
        digits = f"[+-]?0*[0-9]{{0,{kind.width - kind.scale}}}(?:[.][0-9]{{0,{kind.scale}}}0*)?"
        # A number with an exponent and few digits is exact when it is the same as a double.
        same = f"length({plain}) < 17 AND TRY_CAST({value} AS DOUBLE) = TRY_CAST({plain} AS DOUBLE)"
        return value, f"{value} IS NOT NULL AND ({matches(plain, digits)} OR ({same}))"
    if kind.family == "float":
        return value, f"{value} IS NOT NULL AND (isfinite({value}) OR {matches(plain, '[+-]?(?i:nan|inf|infinity)')})"
    if kind.family == "timestamp":
        return value, f"TRY_CAST({value} AS TIMESTAMP) = TRY_CAST({plain} AS TIMESTAMP)"
    if kind.family == "array" and kind.element.family == "integer":
        return value, f"{value} IS NOT NULL AND {matches(text, '[[][-+0-9, ]*[]]')}"
    return value, f"{value} IS NOT NULL"
