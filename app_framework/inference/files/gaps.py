"""Finds the periods that a series of files leaves out. The rows decide, not the names of the files."""

from __future__ import annotations

from bisect import bisect_left
from collections import Counter
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from dataclasses import replace
from datetime import date, timedelta
from functools import cache, partial
from itertools import accumulate, groupby, pairwise
from statistics import median, median_low

from app_framework._internal.text.relative_period import span_of
from app_framework.files.errors import join_names
from app_framework.inference.files.file_groups import remove_suffixes
from app_framework.inference.files.file_periods import (
    COPY,
    DATE_OR_COPY,
    FilePeriods,
    Span,
    Timeline,
    name_file_series,
    to_date,
)
from app_framework.inference.opened.warning_kinds import ModelWarning

STRAY_SHARE_MAX = 0.3
"""The share of the usual rows up to which a period has only late postings from other files."""
UNIT_DAYS = {"week": 7, "month": 30.4, "quarter": 91.3, "year": 365.25}

DAY = timedelta(1)
Gap = tuple[date, date]
DayCounter = Callable[[], Mapping[date, int]]


def describe_gaps(table: str, periods: FilePeriods, ignored: Collection[str]) -> Iterator[ModelWarning]:
    """Yield a warning about the periods without a file: one for the table, or one for each of its parallel series."""
    if not periods.calendar:
        return
    timeline = choose_timeline(periods.calendar)
    spans = {name: span for name, span in timeline.spans.items() if name not in ignored}

    def find(files: Collection[str]) -> list[Gap]:
        count_days = cache(partial(periods.count_days, timeline, files))
        return [*find_gaps([spans[name] for name in files], count_days)]

    common = find(spans)
    if common:
        text = f"no file in the cube covers {_name_gaps(common)}, so totals lack these rows"
        yield ModelWarning("gap", text, (table, *common), (table,), gaps=(*common,))
    series = list_parallel_series(spans)
    others = spans.keys() - {name for files in series for name in files}  # a file may have an odd name
    lacking: dict[tuple[Gap, ...], list[str]] = {}
    for files in series:
        late = _find_late_file([spans[name] for name in (*files, *others)], [*spans.values()])
        if own := tuple(gap for gap in (*find([*files, *others]), *late) if gap not in common):
            lacking.setdefault(own, []).append(min(files, key=lambda name: bool(COPY.search(name))))
    for gaps, names in lacking.items():
        text = f"the files like {join_names(names)} do not cover {_name_gaps(gaps)}, so totals lack these rows"
        yield ModelWarning("series-gap", text, (*names, *gaps), (table,), gaps=gaps)


def choose_timeline(timelines: Sequence[Timeline]) -> Timeline:
    """Return the date that tells most files apart. That of an export, which may be late or early, comes last."""
    counts = [len(list_periods([*timeline.spans.values()])) for timeline in timelines]
    telling = [timeline for timeline, count in zip(timelines, counts, strict=True) if count >= 0.75 * max(counts)]
    return max(telling, key=lambda timeline: timeline.varies_in_files)


def list_parallel_series(spans: Mapping[str, Span]) -> list[list[str]]:
    """Return the series of files that run beside another one, such as those of regions."""
    series: dict[str, list[str]] = {}
    for name in spans:
        undated = DATE_OR_COPY.sub("", remove_suffixes(name))  # the number of a store is a part of its series
        stem = undated if undated != remove_suffixes(name) else name_file_series(name)
        # Two months that were downloaded again are no series beside their originals.
        series.setdefault(COPY.sub("", stem).rstrip(" -_()"), []).append(name)
    long = [files for files in series.values() if len(files) > 1]
    months = [{to_date(spans[name].middle).replace(day=1) for name in files} for files in long]
    sizes = Counter(month for own in months for month in own)
    return [files for files, own in zip(long, months, strict=True) if sum(sizes[month] > 1 for month in own) > 1]


def _find_late_file(own: Sequence[Span], every: Sequence[Span]) -> Iterator[Gap]:
    """Yield the last period of all files if a series has only the one before it. One that ended earlier is closed."""
    periods = list_periods(every)
    end = max(span.middle for span in own)
    if len(periods) < 3 or not periods[-2].low <= end <= periods[-2].high or end >= periods[-1].low:
        return
    last = periods[-1]
    steps = [later.middle - earlier.middle for earlier, later in pairwise(periods)]
    unit = _find_unit(steps, median(period.high - period.low for period in periods) + 1)
    if unit not in ("", "week") and _is_inside(last, unit):
        yield span_of(to_date(last.middle), unit)
    else:
        yield to_date(last.low), to_date(last.high)


def find_gaps(spans: Sequence[Span], count_days: DayCounter) -> Iterator[Gap]:
    """Yield the first and the last day of each gap between files that follow each other regularly."""
    periods = list_periods(spans)
    if len(periods) < 2:
        return
    steps = [later.middle - earlier.middle for earlier, later in pairwise(periods)]
    length = median(period.high - period.low for period in periods) + 1
    if length <= 2 and median_low(steps) < 1.5:
        yield from _find_missing_days(count_days())
        return
    unit = find_rhythm(periods)
    if follow_calendar(periods, unit):
        gaps = [*_find_missing_units(periods, unit, count_days)]
        # Long files may only seem to follow the calendar, as a year from April does.
        if gaps or length < 0.7 * UNIT_DAYS[unit]:
            yield from gaps
            return
    yield from _find_holes(periods, UNIT_DAYS.get(unit) or median_low(steps), count_days)


def find_rhythm(periods: Sequence[Span]) -> str:
    """Return the unit that each of several periods stands for; an empty text if there is none."""
    steps = [later.middle - earlier.middle for earlier, later in pairwise(periods)]
    length = median(period.high - period.low for period in periods) + 1
    return _find_unit(steps, length) or _find_unit_of_few_rows(periods)


def follow_calendar(periods: Sequence[Span], unit: str) -> bool:
    """Return whether most periods are months, quarters or years of the calendar."""
    return unit not in ("", "week") and 2 * sum(_is_inside(period, unit) for period in periods) > len(periods)


def list_periods(spans: Sequence[Span]) -> list[Span]:
    """Return the spans in their order, with one for the files of the same time. A budget beside months is left out."""
    usual = median([span.high - span.low for span in spans] or [0])
    short = [span for span in spans if span.high - span.low <= 2.5 * usual + 1]
    long = [span for span in spans if span.high - span.low > 2.5 * usual + 1]
    fitting = [span for span in long if not any(span.early <= other.middle <= span.late for other in short)]
    periods: list[Span] = []
    for span in sorted([*short, *fitting], key=lambda span: span.middle):
        if periods and (span.middle // 1 <= periods[-1].high // 1 or span.early <= periods[-1].middle):
            last = periods[-1]
            periods[-1] = replace(
                last, low=min(last.low, span.low), late=max(last.late, span.late), high=max(last.high, span.high)
            )
        else:
            periods.append(span)
    return periods


def _find_unit(steps: Sequence[float], length: float) -> str:
    """Return the unit of the calendar that each file stands for; an empty text if there is none."""
    for unit, days in UNIT_DAYS.items():
        is_filled = 0.7 * days <= length <= 1.15 * days and (len(steps) == 1 or min(steps) < 1.5 * days)
        is_rhythm = len(steps) > 1 and 0.7 * days <= median_low(steps) <= 1.35 * days and length <= 1.3 * days
        if is_filled or is_rhythm:
            return unit
    return ""


def _find_unit_of_few_rows(periods: Sequence[Span]) -> str:
    """Return the unit of which each file has another one, mostly the next, for files whose rows have no rhythm."""
    for unit in ("month", "quarter", "year"):
        own = [span_of(to_date(period.middle), unit) for period in periods]
        adjacent = sum(earlier[1] + DAY == later[0] for earlier, later in pairwise(own))
        if len({*own}) == len(own) > 2 and 2 * adjacent >= len(own) - 1:
            return unit
    return ""


def _is_inside(span: Span, unit: str) -> bool:
    """Return whether most rows of a file are in one period of the calendar, unlike those of a fiscal year."""
    first = to_date(span.early - (span.early - span.low) / 4)
    last = to_date(span.late + (span.high - span.late) / 4)
    return span_of(first, unit) == span_of(last, unit)


def _find_missing_days(counts: Mapping[date, int]) -> Iterator[Gap]:
    """Yield the gaps in daily files. Weekdays that mostly have no file are days off."""
    days = [*map(date.fromordinal, range(min(counts).toordinal(), max(counts).toordinal() + 1))]
    present = _list_filled_days(counts)
    every = Counter(day.weekday() for day in days)
    filled = Counter(day.weekday() for day in present)
    working = {
        weekday for weekday, count in every.items() if 2 * filled[weekday] >= count or (count == 1 and weekday < 5)
    }
    expected = [day for day in days if day.weekday() in working]
    if len(present) < 0.6 * len(expected):  # the files are irregular
        return
    for is_present, run in groupby(expected, lambda day: day in counts):
        if not is_present:
            missing = [*run]
            yield missing[0], missing[-1]


def _find_missing_units(periods: Sequence[Span], unit: str, count_days: DayCounter) -> Iterator[Gap]:
    """Yield the months, quarters or years between files that have at most some late postings."""
    between: list[Gap] = []
    for earlier, later in pairwise(periods):
        span = span_of(span_of(to_date(earlier.late), unit)[1] + DAY, unit)
        while span[1] < to_date(later.early):
            between.append(span)
            span = span_of(span[1] + DAY, unit)
    if not between:
        return
    counts: Counter[Gap] = Counter()
    for day, count in count_days().items():
        counts[span_of(day, unit)] += count
    gaps: list[Gap] = []
    own = sorted({span_of(to_date(period.middle), unit) for period in periods})
    for first, last in between:
        place = bisect_left(own, (first, last))
        if counts[first, last] <= STRAY_SHARE_MAX * min(counts[span] for span in own[max(0, place - 1) : place + 1]):
            gaps.append((gaps.pop()[0] if gaps and gaps[-1][1] + DAY == first else first, last))
    yield from gaps


def _find_holes(periods: Sequence[Span], step: float, count_days: DayCounter) -> Iterator[Gap]:
    """Yield the gaps between files that do not follow the calendar, such as statements from the 15th to the 14th."""
    steps = [later.middle - earlier.middle for earlier, later in pairwise(periods)]
    is_regular = len(steps) > 1 and sum(abs(own - step) <= 0.25 * step for own in steps) >= 0.5 * len(steps)
    length = median(period.high - period.low for period in periods) + 1
    if not (is_regular or (step in UNIT_DAYS.values() and length >= 0.7 * step)):
        return
    for (earlier, later), own in zip(pairwise(periods), steps, strict=True):
        if own >= 1.6 * step and later.low - earlier.high >= 0.4 * step:
            missing = round(own / step) - 1
            gap = _find_quietest_days(count_days(), to_date(earlier.late), to_date(later.early), round(missing * step))
            usual = min(_count_rows(count_days(), to_date(span.low), to_date(span.high)) for span in (earlier, later))
            if gap[0] <= gap[1] and _count_rows(count_days(), *gap) <= STRAY_SHARE_MAX * missing * usual:
                yield gap


def _find_quietest_days(counts: Mapping[date, int], before: date, after: date, length: int) -> Gap:
    """Return about `length` days between two others: those without any rows, or else those with the fewest."""
    days = sorted({before, after, *(day for day in counts if before < day < after)})
    first, last = max(pairwise(days), key=lambda pair: pair[1] - pair[0], default=(before, after))
    if (last - first).days >= 0.9 * length or (after - before).days <= length:
        return first + DAY, last - DAY
    totals = [0, *accumulate(counts.get(before + offset * DAY, 0) for offset in range((after - before).days))]
    start = min(range(1, len(totals) - length), key=lambda offset: totals[offset + length] - totals[offset])
    return before + start * DAY, before + (start + length - 1) * DAY


def _count_rows(counts: Mapping[date, int], first: date, last: date) -> int:
    return sum(counts.get(first + offset * DAY, 0) for offset in range((last - first).days + 1))


def _list_filled_days(counts: Mapping[date, int]) -> list[date]:
    """Return the days that have more rows than some late postings."""
    least = STRAY_SHARE_MAX * median(counts.values())
    return [day for day, count in counts.items() if count > least]


def _name_gaps(gaps: Sequence[Gap]) -> str:
    return join_names(map(name_gap, gaps))


def name_gap(gap: Gap) -> str:
    """Return a gap in words.

    >>> name_gap((date(2024, 5, 1), date(2024, 5, 31))), name_gap((date(2024, 5, 6), date(2024, 5, 12)))
    ('May 2024', '2024-05-06 to 2024-05-12')
    """
    first, last = gap
    is_whole = first.day == (last + DAY).day == 1
    ends = (f"{day:%B %Y}" if is_whole else day.isoformat() for day in gap)
    return " to ".join(dict.fromkeys(ends))
