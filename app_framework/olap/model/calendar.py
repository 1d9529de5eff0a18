"""Parts of dates and timestamps that a model can use as levels, each with its type, caption and order."""

from __future__ import annotations

import re
from calendar import monthrange
from collections.abc import Mapping
from dataclasses import dataclass
from datetime import date, timedelta
from types import MappingProxyType

from app_framework._internal.tabular.quoting import quote
from app_framework.olap.model.definition import ConfigurationPath, LevelDefinition, OrderDefinition

_MONTHS = (
    "January", "February", "March", "April", "May", "June", "July", "August", "September", "October", "November",
    "December",
)  # fmt: skip
_WEEKDAYS = ("Monday", "Tuesday", "Wednesday", "Thursday", "Friday", "Saturday", "Sunday")


@dataclass(frozen=True, slots=True)
class Part:
    """A part of a date."""

    template: str  # the expression, with the date in place of ``{}``
    caption: str  # the name that people see
    timed: bool = False  # whether only a timestamp has it
    members: tuple[str, ...] = ()  # all possible members, if their order is not the order of their values

    def expression(self, date: str) -> str:
        """Return the expression of this part of a date.

        >>> PARTS["year"].expression("orders.at"), PARTS["date"].expression("day + 1")
        ('year("orders"."at")', 'CAST(day + 1 AS DATE)')
        """
        names = date.split(".")
        if all(name.isidentifier() for name in names):
            # A column may have the name of a keyword, such as `at` or `order`.
            date = ".".join(quote(name) for name in names)
        return self.template.format(date)

    def level(self, name: str, date: str, path: ConfigurationPath) -> LevelDefinition:
        """Return the level of this part of a date."""
        order = OrderDefinition(path, self.members) if self.members else None
        return LevelDefinition(name, self.expression(date), path, self.caption, order=order)


PARTS: Mapping[str, Part] = MappingProxyType({
    "year": Part("year({})", "Year"),
    "quarter": Part("quarter({})", "Quarter"),
    "month": Part("month({})", "Month"),
    "month_name": Part("monthname({})", "Month", members=_MONTHS),
    "week_year": Part("isoyear({})", "Year of the week"),
    "week": Part("weekofyear({})", "Week"),
    "weekday": Part("isodow({})", "Day of the week"),
    "weekday_name": Part("dayname({})", "Day of the week", members=_WEEKDAYS),
    "day": Part("day({})", "Day"),
    "day_of_year": Part("dayofyear({})", "Day of the year"),
    "date": Part("CAST({} AS DATE)", "Date"),
    "hour": Part("hour({})", "Hour", timed=True),
    "minute": Part("minute({})", "Minute", timed=True),
})  # fmt: skip
"""The parts by their name in a model.

Weeks follow ISO 8601: they begin on Monday, day 1, and the first week of a `week_year` contains its first Thursday.
"""

ABOVE: Mapping[str, tuple[str, ...]] = MappingProxyType(
    {"year": (), "quarter": ("year",), "month": ("year",), "day": ("year", "month")}
)
"""The parts that determine a time, each with the coarser parts that it needs for that. A month needs its year."""
WEEKS = ("week", "weekofyear")
"""The parts that are weeks. Years, quarters and months cut them in two."""
_OTHERS = ("isoyear", "dayofyear", "isodow", "monthname", "dayname")
_OF_DATE = re.compile(rf"({'|'.join([*ABOVE, *WEEKS, *_OTHERS])})\s*\((.*)\)", re.IGNORECASE | re.DOTALL)
_AS_DATE = re.compile(r"CAST\s*\(\s*([\w.\"]+)\s+AS\s+DATE\s*\)", re.IGNORECASE)


def read_part(text: str) -> tuple[str, str] | None:
    """Return the part of a date that an expression computes, and the date; None for other expressions.

    >>> read_part('year("day")'), read_part("month(a) + (b)"), read_part("dayname(day)")
    (('year', '"day"'), None, ('dayname', 'day'))
    """
    found = _OF_DATE.fullmatch(text.strip())
    if found is None:
        return None
    depth = 0
    for character in found[2]:
        depth += (character == "(") - (character == ")")
        if depth < 0:
            return None
    return found[1].lower(), found[2].strip()


def read_date(text: str) -> str:
    """Return the name of the date that an expression is, as itself, as a day or as a part of it; "" for others.

    >>> read_date("day"), read_date('CAST("at" AS DATE)'), read_date('month("at")'), read_date("day + 1")
    ('day', 'at', 'at', '')
    """
    part = read_part(text)
    cast = _AS_DATE.fullmatch(text.strip())
    if part:
        name = part[1]
    elif cast:
        name = cast[1]
    else:
        name = text.strip()
    return name.replace('"', "") if re.fullmatch(r'[\w."]+', name) else ""


def is_truncation(text: str) -> bool:
    """Return whether an expression rounds a column of times down.

    >>> is_truncation("time_bucket(INTERVAL 5 MINUTE, sold)"), is_truncation("date_trunc('hour', to_timestamp(n))")
    (True, False)
    """
    return bool(re.fullmatch(r'(?i)(date_?trunc|time_bucket)\s*\([^,]+,\s*([\w.]|"[^"]*")+\s*\)', text.strip()))


SECOND_US = 1_000_000


@dataclass(frozen=True, slots=True)
class TimeGrain:
    """The way in which a level that is computed from a time divides the day."""

    step_us: int = 1  # its member changes only at multiples of this time since midnight
    determines_date: bool = False  # whether its members never come back, unlike the hours 0 to 23
    is_sorted: bool = False  # whether the members of a day sort in the order of time
    is_truncated: bool = False  # whether its member is the time, rounded down to the step


TRUNCATION_UNITS = ("year", "quarter", "month", "week", "day")
"""The periods to whose first day a level may round a date, the longest first."""
STANDARD = ("year", "quarter", "month", "day")
"""The levels of a date hierarchy that declares none."""


_PERIOD = re.compile(
    r"(?P<sign>-?)P(?:(?P<Y>\d{1,5})Y)?(?:(?P<M>\d{1,6})M)?(?:(?P<W>\d{1,6})W)?(?:(?P<D>\d{1,7})D)?"
    r"(?:T(?:(?P<h>\d{1,8})H)?(?:(?P<m>\d{1,9})M)?(?:(?P<s>\d{1,9})S)?)?"
)


@dataclass(frozen=True, slots=True)
class Period:
    """A length of time on the calendar. Months, days and seconds are separate, because months differ in length.

    >>> Period.parse("P1Y6M2DT3H")
    Period(text='P1Y6M2DT3H', months=18, days=2, seconds=10800)
    """

    text: str
    months: int
    days: int
    seconds: int

    @classmethod
    def parse(cls, text: str) -> Period | None:
        """Return the period that a text such as ``P1M`` stands for. None if it is not a period, or has no length."""
        found = _PERIOD.fullmatch(text.strip())
        if found is None:
            return None
        part = {name: int(number) for name, number in found.groupdict("0").items() if name != "sign"}
        sign = -1 if found["sign"] else 1
        months = sign * (12 * part["Y"] + part["M"])
        days = sign * (7 * part["W"] + part["D"])
        seconds = sign * (3600 * part["h"] + 60 * part["m"] + part["s"])
        return cls(text.strip(), months, days, seconds) if months or days or seconds else None

    def before(self, sql: str) -> str:
        """Return the SQL of the time one period before another. If the month lacks the day, its last day is used.

        >>> Period.parse("P1M").before("day")
        'day - to_months(1)'
        """
        steps = (("to_months", self.months), ("to_days", self.days), ("to_seconds", self.seconds))
        return sql + "".join(f" - {function}({number})" for function, number in steps if number)

    def after(self, sql: str) -> str:
        """Return the SQL of the time one period after another."""
        return self.reversed.before(sql)

    @property
    def reversed(self) -> Period:
        """The period of the same length in the other direction."""
        return Period(self.text, -self.months, -self.days, -self.seconds)

    def subtract_from(self, time: date) -> date | None:
        """Return the date or time one period before another, None if Python has no such year.

        >>> Period.parse("P1M").subtract_from(date(2024, 3, 31))
        datetime.date(2024, 2, 29)
        """
        year, month = divmod(time.year * 12 + time.month - 1 - self.months, 12)
        try:
            moved = time.replace(year, month + 1, min(time.day, monthrange(year, month + 1)[1]))
            return moved - timedelta(self.days, self.seconds)
        except ValueError, OverflowError:
            return None

    def length(self) -> str:
        """Return the SQL of the interval, without its sign.

        >>> Period.parse("-P1M2D").length()
        'to_months(1) + to_days(2)'
        """
        steps = (("to_months", self.months), ("to_days", self.days), ("to_seconds", self.seconds))
        return " + ".join(f"{function}({abs(number)})" for function, number in steps if number)

    @property
    def later(self) -> bool:
        """Return whether the period leads from a time into the future."""
        return self.months + self.days + self.seconds > 0

    @property
    def is_exact(self) -> bool:
        """Whether the period has the same length everywhere on the calendar, as hours do."""
        return not self.months and not self.days

    @property
    def about_s(self) -> float:
        """The approximate number of seconds, for comparing periods."""
        return (self.months * 30.436875 + self.days) * 86_400 + self.seconds


@dataclass(frozen=True, slots=True)
class TimeWindow:
    """The times that count for a cell, relative to its own time, such as the seven days up to it.

    >>> TimeWindow.read("P7D").frame_sql
    'RANGE BETWEEN (to_days(7) - to_microseconds(1)) PRECEDING AND CURRENT ROW'
    >>> TimeWindow.read(["-P6D", 0]).frame_sql
    'RANGE BETWEEN (to_days(6)) PRECEDING AND CURRENT ROW'
    """

    first: Period | None  # the distance to the first time, None for no start, `HERE` for the time itself
    last: Period | None  # the distance to the last time, likewise
    after_first: bool = False  # whether the first time is left out

    @classmethod
    def read(cls, value: object) -> TimeWindow | None:
        """Return the window in a model: a period that ends with the time itself, or both ends. None if invalid."""
        if isinstance(value, str):
            period = Period.parse(value)
            if period is None or not period.later:
                return None
            return cls(Period.parse(f"-{period.text}"), HERE, after_first=True)
        if not isinstance(value, list | tuple) or len(value) != 2 or not any(isinstance(end, str) for end in value):
            return None
        ends = [_end(end) for end in value]
        known = [end for end, written in zip(ends, value, strict=True) if end is not None or written is None]
        if len(known) < 2 or (ends[0] and ends[1] and ends[0].about_s > ends[1].about_s):
            return None
        return cls(ends[0], ends[1])

    @property
    def periods(self) -> tuple[Period, ...]:
        """The periods from which the window was read."""
        return tuple(end for end in (self.first, self.last) if end is not None and end != HERE)

    @property
    def frame_sql(self) -> str:
        """The SQL of the window frame, over times in order."""
        return f"RANGE BETWEEN {self._bound(self.first, 'PRECEDING')} AND {self._bound(self.last, 'FOLLOWING')}"

    def _bound(self, end: Period | None, beyond: str) -> str:
        if end is None:
            return f"UNBOUNDED {beyond}"
        if end == HERE:
            return "CURRENT ROW"
        # To leave out the first time, begin one microsecond later. No other time lies between.
        length = f"{end.length()} - to_microseconds(1)" if self.after_first and beyond == "PRECEDING" else end.length()
        return f"({length}) {'FOLLOWING' if end.later else 'PRECEDING'}"


CALENDAR = "calendar"
"""The alias of a table with days or months."""

DAY = f'{CALENDAR}."#day"'
"""The column with the days of that table. No level of a user has this name."""

TIMES = ("date", "timestamp", "zoned")
"""The families of types whose values can be compared with periods."""

HERE = Period("0", 0, 0, 0)
"""The end of a window at the time itself."""


def _end(value: object) -> Period | None:
    if value == 0 and not isinstance(value, bool):
        return HERE
    return Period.parse(value) if isinstance(value, str) else None
