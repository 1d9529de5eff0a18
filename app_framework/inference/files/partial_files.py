"""Finds the files of a series that are there, but lack a part of their period or all their amounts.

The newest period gets no warning, because it may not be over.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass
from datetime import date
from itertools import pairwise
from statistics import median, median_low

from app_framework._internal.text.relative_period import span_of
from app_framework.files.errors import join_names
from app_framework.inference.files.file_periods import FilePeriods, Span, to_date
from app_framework.inference.files.gaps import (
    DAY,
    STRAY_SHARE_MAX,
    UNIT_DAYS,
    Gap,
    choose_timeline,
    find_rhythm,
    follow_calendar,
    list_parallel_series,
    list_periods,
    name_gap,
)
from app_framework.inference.opened.warning_kinds import ModelWarning

FILLED_SHARE_MAX = 0.6
"""The share of its neighbours' days with rows up to which a file has much fewer."""
MISSING_DAYS_MIN = 3
MISSING_ROWS_MIN = 9
"""The days with rows and the rows that a file must seem to lack. Sparse rows lack fewer by chance."""
NEIGHBOURS = 2
"""The periods on each side with which a period is compared."""


@dataclass(frozen=True, slots=True)
class _Filling:
    """The rows that the files of one period have in it."""

    period: Gap
    files: Sequence[str]
    counts: Mapping[date, int]  # by day

    @property
    def share(self) -> float:
        """The share of its days with rows."""
        return len(self.counts) / _count_days(self.period)

    @property
    def pauses(self) -> list[Gap]:
        """The runs of days without rows, of which some have no days."""
        days = [self.period[0] - DAY, *sorted(self.counts), self.period[1] + DAY]
        return [(before + DAY, after - DAY) for before, after in pairwise(days)]

    @property
    def pause(self) -> Gap:
        """The longest of them."""
        return max(self.pauses, key=_count_days)


def describe_partial_files(
    table: str, periods: FilePeriods, ignored: Collection[str], known: Sequence[Gap]
) -> Iterator[ModelWarning]:
    """Yield a warning for each period that its files fill much less than their neighbours, beside `known` gaps."""
    if not periods.calendar:
        return
    timeline = choose_timeline(periods.calendar)
    spans = {name: span for name, span in timeline.spans.items() if name not in ignored}
    by_series = [_assign_periods({name: spans[name] for name in files}) for files in list_parallel_series(spans)]
    candidates = [("gap", _assign_periods(spans)), *(("series-gap", assigned) for assigned in by_series)]
    if not any(assigned for _, assigned in candidates):
        return
    counts = periods.count_days_by_file(timeline)
    found = [*known]
    for kind, assigned in candidates:
        for files, unfilled in _find_unfilled(assigned, counts):
            if gaps := [gap for gap in unfilled if all(gap[1] < first or last < gap[0] for first, last in found)]:
                found += gaps if kind == "gap" else []
                days = join_names(map(name_gap, gaps))
                verb = "has" if len(files) == 1 else "have"
                text = (
                    f"{join_names(files)} {verb} no rows for {days}, unlike the files of other periods, so"
                    " totals lack these rows. If the export broke off, repeat it"
                )
                yield ModelWarning(kind, text, (*files, *gaps), (table,), gaps=(*gaps,), files=(*files,))


def describe_files_without_amounts(table: str, periods: FilePeriods, empty: Sequence[str]) -> Iterator[ModelWarning]:
    """Yield a warning for each of the files whose amounts are all empty."""
    spans = choose_timeline(periods.calendar).spans if empty and periods.calendar else {}
    assigned = _assign_periods(spans)
    newest = max((span.middle for span in spans.values()), default=0.0)
    for name in empty:
        period = next((own for own, files in assigned.items() if name in files), None)
        span = spans.get(name)
        is_newest = period == max(assigned) if period else span is not None and span.high >= newest
        if is_newest and len(list_periods([*spans.values()])) > 1:
            continue
        if period is None and span is not None:
            period = to_date(span.low), to_date(span.high)
        others = (own for other, own in spans.items() if other not in empty)
        is_alone = not (period and any(period[0] <= to_date(own.middle) <= period[1] for own in others))
        lacking = name_gap(period) if period else "its rows"
        text = f"{name} has rows but no amounts, so totals lack {lacking}. If the export failed, repeat it"
        gaps = (period,) if period else ()
        kind = "gap" if is_alone else "series-gap"
        yield ModelWarning(kind, text, (name, "amounts", *gaps), (table,), gaps=gaps, files=(name,))


def _assign_periods(spans: Mapping[str, Span]) -> dict[Gap, list[str]]:
    """Return the files by the period that they should fill, in their order. Irregular and daily files have none."""
    periods = list_periods([*spans.values()])
    if len(periods) < 2:
        return {}
    steps = [later.middle - earlier.middle for earlier, later in pairwise(periods)]
    unit = find_rhythm(periods)
    step = UNIT_DAYS.get(unit) or median_low(steps)
    is_regular = len(steps) > 2 and 2 * sum(abs(own - step) <= 0.25 * step for own in steps) >= len(steps)
    if not (unit or (is_regular and step > UNIT_DAYS["week"])):
        return {}
    is_calendar = follow_calendar(periods, unit)
    assigned: dict[Gap, list[str]] = {}
    for place, period in enumerate(periods):
        own = span_of(to_date(period.middle), unit) if is_calendar else _place_period(periods, place, step)
        assigned[own] = [
            name
            for name, span in spans.items()
            if own[0] <= to_date(span.middle) <= own[1] and span.high - span.low <= 2.5 * step
        ]
    return assigned


def _place_period(periods: Sequence[Span], place: int, step: float) -> Gap:
    """Return the days of a period that does not follow the calendar. It reaches into the wider hole beside its rows."""
    period = periods[place]
    before = period.low - periods[place - 1].high if place else 0
    after = periods[place + 1].low - period.high if place + 1 < len(periods) else step
    if before > after:
        return to_date(period.high) - (round(step) - 1) * DAY, to_date(period.high)
    return to_date(period.low), to_date(period.low) + (round(step) - 1) * DAY


def _find_unfilled(
    assigned: Mapping[Gap, Sequence[str]], counts: Mapping[str, Mapping[date, int]]
) -> Iterator[tuple[Sequence[str], list[Gap]]]:
    """Yield the files of each period that they fill too little, with the days that they lack."""
    every: Counter[date] = Counter()
    fillings = []
    for (first, last), files in assigned.items():
        own: Counter[date] = Counter()
        for name in files:
            own.update(counts[name])
        every.update(own)
        if files:
            fillings.append(_Filling((first, last), files, {day: own[day] for day in own if first <= day <= last}))
    for place, filling in enumerate(fillings[:-1]):
        later = fillings[place + 1 : -1][:NEIGHBOURS]
        neighbours = [*fillings[max(0, place - NEIGHBOURS) : place], *later] or fillings[-1:]
        first, last = filling.pause
        if place == 0 and first == filling.period[0]:  # the data begins there
            continue
        length = _count_days(filling.period)
        missing_days = _count_days(filling.pause)
        usual_share = median(other.share for other in neighbours)
        usual_pause = median(_count_days(other.pause) for other in neighbours)
        rows_per_day = median(sum(other.counts.values()) / _count_days(other.period) for other in neighbours)
        missing_rows = missing_days * rows_per_day
        is_sparser = filling.share <= FILLED_SHARE_MAX * usual_share
        is_long_pause = 3 * missing_days >= length and missing_days > 2 * usual_pause
        is_significant = (usual_share - filling.share) * length >= MISSING_DAYS_MIN and missing_rows >= MISSING_ROWS_MIN
        if is_sparser and is_long_pause and is_significant:
            long = [own for own in filling.pauses if _count_days(own) >= max(MISSING_DAYS_MIN, 2 * usual_pause + 1)]
            pauses = sorted({filling.pause, *(own for own in long if place or own[0] != filling.period[0])})
            gaps = [own for own in pauses if _is_unfilled(own, every, rows_per_day)]
            if filling.pause in gaps:
                yield filling.files, gaps


def _is_unfilled(pause: Gap, counts: Mapping[date, int], rows_per_day: float) -> bool:
    """Return whether the other files have no more than some late postings in the pause of a file."""
    rows = sum(count for day, count in counts.items() if pause[0] <= day <= pause[1])
    return rows <= STRAY_SHARE_MAX * _count_days(pause) * rows_per_day


def _count_days(days: Gap) -> int:
    return (days[1] - days[0]).days + 1
