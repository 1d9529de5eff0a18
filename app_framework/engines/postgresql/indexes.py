"""Conditions that follow from a filter, and that PostgreSQL can look up in indexes and partitions.

A filter on ``year(sold)``, or on an enum as a text, would read every row. The added conditions are on the stored
columns and keep at least the same rows, so the filter itself still decides. The planner computes their bounds once.
"""

# ruff: noqa: S608 - all parts are translated SQL

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field

from sqlglot import exp

from app_framework.engines.conversions import TIMES
from app_framework.engines.number_types import NUMBERS, WHOLE, has_type
from app_framework.engines.postgresql.fragments import CALENDAR, FORM, MARGIN, MARK, STORED, TextForm, render

DAY = "start of day"
_TEXT = re.compile("'[^']*'")
_LENGTHS = {"year": "1 year", "quarter": "3 months", "month": "1 month", "week": "7 days"}
_MIRRORED: Mapping[type[exp.Expr], type[exp.Expr]] = {
    exp.EQ: exp.EQ, exp.GT: exp.LT, exp.GTE: exp.LTE, exp.LT: exp.GT, exp.LTE: exp.GTE,
}  # fmt: skip
_SIGNS: Mapping[type[exp.Expr], str] = {exp.EQ: "=", exp.GT: ">", exp.GTE: ">=", exp.LT: "<", exp.LTE: "<="}


def keep_indexes(condition: exp.Expr) -> exp.Expr:
    """Return a translated condition on rows together with those that follow from it."""
    implied = _imply(condition)
    if not implied:
        return condition
    parts = [*_split(condition, exp.And)]
    repeated = []
    for calendar in _read_calendars(parts):
        if any(calendar.write_ranges()):
            exact = " AND ".join(map(render, calendar.conditions))
            certain = calendar.write_certain_range()  # two comparisons are much faster than the parts of a date
            repeated.append(f"({certain} OR {exact})" if certain else exact)
            parts = [part for part in parts if all(part is not own for own in calendar.conditions)]
    others: list[str] = []
    for part in parts:
        (repeated if _imply(part) else others).append(render(part))
    # The planner expects nearly all rows to pass such a test. It would otherwise count each filter twice.
    unestimated = f"nullif({' AND '.join(repeated)}, false) IS NOT NULL"
    return exp.Var(this=" AND ".join([implied, *others, unestimated]))


def _imply(condition: exp.Expr, *, is_guarded: bool = False) -> str:
    """Return SQL that is true wherever a condition is, "" if no index could use one.

    Args:
        condition: a translated condition on rows.
        is_guarded: whether only readable rows reach it. The SQL tests all rows, so no value may make it fail.
    """
    parts = [*_split(condition, exp.And)]
    found = [sql for calendar in _read_calendars(parts) for sql in calendar.write_ranges()]
    for part in parts:
        if isinstance(part, exp.Or):
            alternatives = [_imply(alternative, is_guarded=is_guarded) for alternative in _split(part, exp.Or)]
            found.append(f"({' OR '.join(alternatives)})" if all(alternatives) else "")
        if (guarded := _read_guarded(part)) is not None:
            found.append(_imply(guarded, is_guarded=True))
        tests = (test for test in _read_tests(part) if STORED in test.subject.meta)
        found += [_test_stored(test) for test in tests if not is_guarded or all(map(_is_constant, test.values))]
    return f"({' AND '.join(filter(None, found))})" if any(found) else ""


def _read_guarded(part: exp.Expr) -> exp.Expr | None:
    """Return the filter in ``CASE WHEN rule THEN filter END``."""
    if not isinstance(part, exp.Case) or part.this or part.args.get("default") or len(part.args["ifs"]) != 1:
        return None
    guarded: exp.Expr = part.args["ifs"][0].args["true"]
    return guarded


def _split(condition: exp.Expr, operator: type[exp.Expr]) -> Iterator[exp.Expr]:
    left = [condition]
    while left:
        part = left.pop().unnest()
        if isinstance(part, operator):
            left += [part.expression, part.this]
        else:
            yield part


@dataclass(frozen=True, slots=True)
class _Test:
    """A comparison with any of some values, or with any element of an array."""

    subject: exp.Expr
    sign: type[exp.Expr]  # `exp.Is` tests for null
    values: Sequence[exp.Expr]
    is_array: bool = False


def _read_tests(part: exp.Expr) -> Iterator[_Test]:
    subject = part.this.unnest() if isinstance(part, exp.Predicate) and isinstance(part.this, exp.Expr) else None
    if subject is None:
        return
    if isinstance(part, exp.Is) and isinstance(part.expression, exp.Null) and not part.args.get("negate"):
        yield _Test(subject, exp.Is, ())
    elif isinstance(part, exp.In) and part.expressions:
        yield _Test(subject, exp.EQ, part.expressions)
    elif isinstance(part, exp.Between):
        yield _Test(subject, exp.GTE, [part.args["low"]])
        yield _Test(subject, exp.LTE, [part.args["high"]])
    elif isinstance(part, exp.EQ) and isinstance(part.expression, exp.Anonymous) and part.expression.name == "ANY":
        yield _Test(subject, exp.EQ, part.expression.expressions, is_array=True)
    elif type(part) in _MIRRORED:
        yield _Test(subject, type(part), [part.expression])
        if CALENDAR in part.expression.unnest().meta:
            yield _Test(part.expression.unnest(), _MIRRORED[type(part)], [part.this])


# Columns that are converted


def _test_stored(test: _Test) -> str:
    """Return the test on a column as it is stored, which is true at least where the test on its values is."""
    column = test.subject.meta[STORED]
    name = render(column)
    form: TextForm | None = column.meta.get(FORM)
    if test.sign is exp.Is:
        return f"{name} IS NULL"
    if has_type(column, NUMBERS):
        is_plain = len(test.values) == 1 and not test.is_array
        return f"{name} {_SIGNS[test.sign]} {render(test.values[0])}" if is_plain else _test_among(name, test)
    if form is None or test.sign is not exp.EQ:
        return ""
    if (other := test.values[0].unnest().meta.get(STORED)) is not None:  # as in a join
        return f"{name} = {render(other)}" if len(test.values) == 1 and other.meta.get(FORM) == form else ""
    if not all(map(_is_constant, test.values)):
        return ""
    labels = f"enum_range(CASE WHEN false THEN {name} END)"  # of a null, which has the type without naming it
    if test.is_array:
        texts = render(test.values[0])
        if form.is_enum:
            return f"{name} = ANY(ARRAY(SELECT l FROM unnest({labels}) AS l WHERE CAST(l AS text) = ANY({texts})))"
        return f"{name} = ANY(CAST({texts} AS {form.type}[]))"
    texts_of_values = [f"CAST({render(value)} AS text)" for value in test.values]
    if form.is_enum:
        values = [f"({labels})[array_position(CAST({labels} AS text[]), {text})]" for text in texts_of_values]
    else:
        values = [f"CAST({text} AS {form.type})" for text in texts_of_values]
    return f"{name} = {values[0]}" if len(values) == 1 else f"{name} = ANY(ARRAY[{', '.join(values)}])"


def _test_among(name: str, test: _Test) -> str:
    values = ", ".join(map(render, test.values))
    return f"{name} = ANY({values})" if test.is_array else f"{name} IN ({values})"


def _is_constant(value: exp.Expr) -> bool:
    """Return whether a translated value is known to read no column. All names of columns have quotes."""
    return '"' not in _TEXT.sub("", render(value))


# Parts of dates


def _read_calendars(conditions: Sequence[exp.Expr]) -> list[_Calendar]:
    calendars: dict[str, _Calendar] = {}
    for condition in conditions:
        for test in _read_tests(condition):
            if CALENDAR in test.subject.meta:
                part, column = test.subject.meta[CALENDAR]
                calendars.setdefault(render(column), _Calendar(column)).restrict(part, test, condition)
    return [*calendars.values()]


@dataclass(slots=True)
class _Calendar:
    """The bounds that conditions, which all hold, set to the parts of one column."""

    column: exp.Expr
    lows: dict[str, str] = field(default_factory=dict)  # the SQL of the smallest value, by the name of the part
    highs: dict[str, str] = field(default_factory=dict)
    conditions: list[exp.Expr] = field(default_factory=list)  # those that the bounds are from
    single: set[str] = field(default_factory=set)  # the parts that have only one value
    has_gaps: bool = False  # whether some values between the bounds may fail

    def restrict(self, part: str, test: _Test, condition: exp.Expr) -> None:
        """Note a test on a part, which a condition makes."""
        is_time = part.startswith("start of")
        kinds = {*TIMES, "DATE"} if is_time else WHOLE
        types = [value.type.expressions[0] if test.is_array and value.type else value.type for value in test.values]
        if not types or not all(kind and kind.this.name in kinds for kind in types):
            return
        if not all(map(_is_constant, test.values)):
            return
        is_discrete = not is_time or (part == DAY and has_type(test.subject, {"DATE"}) and _are_dates(test.values))
        is_list = test.is_array or len(test.values) > 1
        # A null would be no bound, and BETWEEN may have a second one that is not understood.
        is_plain = isinstance(condition, tuple(_SIGNS)) and not test.is_array and _is_known(test.values[0])
        self.has_gaps |= is_list or not is_discrete or not is_plain
        self.conditions.append(condition)
        if test.sign is exp.EQ:
            self.single.add(part)
        if test.sign in (exp.EQ, exp.GT, exp.GTE):
            low = _write_extreme(test, "min")
            if test.sign is exp.GT and is_discrete:
                low = f"{low} + 1" if is_time else f"CAST({low} AS numeric) + 1"
            self.lows[part] = f"greatest({self.lows[part]}, {low})" if part in self.lows else f"({low})"
        if test.sign in (exp.EQ, exp.LT, exp.LTE):
            high = _write_extreme(test, "max")
            if test.sign is exp.LT and is_discrete:
                high = f"{high} - 1" if is_time else f"CAST({high} AS numeric) - 1"
            self.highs[part] = f"least({self.highs[part]}, {high})" if part in self.highs else f"({high})"

    def write_ranges(self) -> Iterator[str]:
        """Yield tests on the column itself, which all passing rows pass."""
        for time in _list_first_times(self.lows):
            yield f"{render(self.column)} >= {self._convert(time, '-')}"
        for time in _list_last_times(self.highs):
            yield f"{render(self.column)} <= {self._convert(time, '+')}"

    def write_certain_range(self) -> str:
        """Return a test on the column itself, which only passing rows pass; "" if they are not one span of time."""
        parts = {*self.lows, *self.highs}
        if self.has_gaps:
            return ""
        if parts == {DAY}:
            first = f"CAST({self.lows[DAY]} AS timestamp)" if self.lows else "timestamp '0002-01-01'"
            end = f"{self.highs[DAY]} + interval '1 day'" if self.highs else "timestamp '9999-01-01'"
        elif parts == {"year"} or ("year" in self.single and parts <= {"year", "quarter", "month"}):
            before = _count_months(self.lows, "greatest", before=True) or "0"
            until = _count_months(self.highs, "least", before=False) or "12"
            first = _write_time(self.lows.get("year", "2"), before, "0", "infinity")
            end = _write_time(self.highs.get("year", "9999"), until, "0", "-infinity")
        else:
            return ""
        column = render(self.column)
        return f"{column} >= {self._convert(first, '+')} AND {column} < {self._convert(end, '-')}"

    def _convert(self, time: str, direction: str) -> str:
        """Return a local time in the type of the column, as a value that does not depend on the session."""
        if has_type(self.column, {"TIMESTAMPTZ"}):
            return f"timezone('UTC', {time} {direction} CAST({MARK}{MARGIN}{MARK} AS interval))"
        return f"CAST({time} AS date)" if has_type(self.column, {"DATE"}) else f"({time})"


def _are_dates(values: Sequence[exp.Expr]) -> bool:
    return all(has_type(value, {"DATE"}) for value in values)


def _is_known(value: exp.Expr) -> bool:
    """Return whether a constant is certainly not null. Filters bind no nulls."""
    return not re.search("null|case", render(value), re.IGNORECASE)


def _write_extreme(test: _Test, name: str) -> str:
    found = ", ".join(map(render, test.values))
    if test.is_array:
        found = f"(SELECT {name}(v) FROM unnest({found}) AS v)"
    elif len(test.values) > 1:
        found = f"{'least' if name == 'min' else 'greatest'}({found})"
    return f"CAST({found} AS date)" if test.subject.meta[CALENDAR][0].startswith("start of") else found


def _list_first_times(lows: Mapping[str, str]) -> Iterator[str]:
    """Yield local times before which no row passes. Larger parts of a date never make it earlier."""
    yield from (f"CAST({low} AS timestamp)" for part, low in lows.items() if part.startswith("start of"))
    if "year" in lows:
        months = _count_months(lows, "greatest", before=True) or "0"
        days = f"{_clamp(lows['day'], 1, 31)} - 1" if "day" in lows else "0"
        yield _write_time(lows["year"], months, days, "-infinity")
    if "isoyear" in lows:  # its first week begins at most three days before or after New Year
        yield _write_time(lows["isoyear"], "0", f"{_clamp(lows.get('week', '1'), 1, 53)} * 7 - 10", "-infinity")


def _list_last_times(highs: Mapping[str, str]) -> Iterator[str]:
    """Yield local times after which no row passes."""
    for part, high in highs.items():
        if part.startswith("start of"):
            yield f"{high} + interval '{_LENGTHS.get(part.removeprefix('start of '), '1 day')}'"
    if "year" in highs:
        months = _count_months(highs, "least", before=False) or "12"
        if "day" in highs:
            yield _write_time(highs["year"], f"{months} - 1", _clamp(highs["day"], 1, 31), "infinity")
        else:
            yield _write_time(highs["year"], months, "0", "infinity")
    if "isoyear" in highs:
        yield _write_time(highs["isoyear"], "0", f"{_clamp(highs.get('week', '53'), 1, 53)} * 7 + 3", "infinity")


def _count_months(bounds: Mapping[str, str], stricter: str, *, before: bool) -> str:
    """Return the months from New Year until the start or end of a bounding month or quarter, "" if there is none."""
    counts = []
    for part, months in (("month", 1), ("quarter", 3)):
        if part in bounds:
            last = 12 // months
            count = f"({_clamp(bounds[part], 1, last + 1)} - 1)" if before else _clamp(bounds[part], 0, last)
            counts.append(count if months == 1 else f"{count} * {months}")
    return f"{stricter}({', '.join(counts)})" if len(counts) > 1 else "".join(counts)


def _clamp(number: str, smallest: int, largest: int) -> str:
    return f"CAST(least(greatest({number}, {smallest}), {largest}) AS int4)"


def _write_time(year: str, months: str, days: str, otherwise: str) -> str:
    time = f"make_date(CAST({year} AS int4), 1, 1) + make_interval(0, {months}, 0, {days})"
    return f"CASE WHEN {year} >= 2 AND {year} <= 9999 THEN {time} ELSE '{otherwise}' END"
