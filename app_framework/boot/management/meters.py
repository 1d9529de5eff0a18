"""Meters: counters, histograms, timers and gauges that store their own values.

>>> orders = Counter("orders", label_names=("kind",))
>>> orders.add(2, "books")
>>> list(orders.samples())
[Sample(statistic='COUNT', value=2.0, labels={'kind': 'books'})]
"""

from __future__ import annotations

import logging
import threading
import time
from bisect import bisect_left
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass

from app_framework.errors import FrameworkError

_log = logging.getLogger(__name__)

OTHER = "other"
"""The label value that counts everything beyond the limit on label sets."""

SERIES_MAX = 1000
_MAX_WINDOW_S = 60.0

Labels = tuple[str, ...]


@dataclass(eq=False)
class MeterConflictError(FrameworkError):
    """Raised when two parts of the application declare the same meter differently."""

    name: str
    detail: str

    def __str__(self) -> str:
        return f"the meter {self.name} {self.detail}"


@dataclass(frozen=True, slots=True)
class Sample:
    """One value of one label set, such as the count of a timer."""

    statistic: str
    value: float
    labels: Mapping[str, str]


@dataclass(eq=False, repr=False)
class Meter:
    """The common part of all meters."""

    kind = "meter"

    name: str  # with dots, in lower case: ``cube.query``
    description: str = ""  # one sentence
    label_names: Labels = ()  # in the order in which their values are passed
    unit: str | None = None  # ``seconds``, ``bytes`` …; None for a plain count

    def samples(self) -> Iterator[Sample]:
        """Yield all values of the meter."""
        raise NotImplementedError

    def __repr__(self) -> str:
        return f"<{type(self).__name__} {self.name}{list(self.label_names)}>"


@dataclass(eq=False, repr=False)
class _Series(Meter):
    """A meter with separate values for each label set."""

    series_max: int = SERIES_MAX

    def __post_init__(self) -> None:
        self._lock = threading.Lock()
        self._full = False

    def _limited(self, labels: Labels, cells: Mapping[Labels, object]) -> Labels:
        """Return the label set to count: `labels`, or ``other`` beyond the limit. The caller holds the lock."""
        if len(labels) != len(self.label_names):
            raise MeterConflictError(self.name, f"takes the labels {list(self.label_names)}, got {list(labels)}")
        if len(cells) < self.series_max or not labels:
            return labels
        if not self._full:
            self._full = True
            _log.warning(
                "the meter %s has %d label sets; further ones count as %r (management.metrics.max-series)",
                self.name,
                self.series_max,
                OTHER,
            )
        return (OTHER,) * len(labels)

    def _named(self, labels: Labels) -> dict[str, str]:
        return dict(zip(self.label_names, labels, strict=True))


class Counter(_Series):
    """A number that only increases."""

    kind = "counter"

    def __post_init__(self) -> None:
        super().__post_init__()
        # Without labels there is a single value, which exists from the beginning.
        self._cells: dict[Labels, float] = {} if self.label_names else {(): 0.0}

    def add(self, amount: float = 1.0, *labels: str) -> None:
        """Add `amount`, which must not be negative."""
        if amount < 0:
            raise ValueError(f"the counter {self.name} cannot go down (by {amount})")
        with self._lock:
            if labels not in self._cells:
                labels = self._limited(labels, self._cells)
            self._cells[labels] = self._cells.get(labels, 0.0) + amount

    def samples(self) -> Iterator[Sample]:
        """Yield the count of each label set."""
        with self._lock:
            cells = dict(self._cells)
        for labels, value in cells.items():
            yield Sample("COUNT", value, self._named(labels))


@dataclass(eq=False, repr=False)
class Histogram(_Series):
    """The distribution of values: count, sum, maximum, and the number of values up to each bucket bound."""

    kind = "histogram"
    _total = "TOTAL"

    bounds: Sequence[float] = ()

    def __post_init__(self) -> None:
        super().__post_init__()
        self.bounds = tuple(sorted(set(self.bounds)))
        self._cells: dict[Labels, _Distribution] = {}

    def record(self, value: float, *labels: str) -> None:
        """Add one value. This is cheap: one dictionary look-up and a few additions under a lock."""
        with self._lock:
            cell = self._cells.get(labels)
            if cell is None:
                labels = self._limited(labels, self._cells)
                cell = self._cells.setdefault(labels, _Distribution(len(self.bounds) + 1))
            cell.count += 1
            cell.total += value
            cell.counts[bisect_left(self.bounds, value)] += 1
            cell.note_maximum(value, time.monotonic())

    def samples(self) -> Iterator[Sample]:
        """Yield count, total and recent maximum of each label set."""
        now_s = time.monotonic()
        with self._lock:
            cells = [(labels, cell.count, cell.total, cell.maximum(now_s)) for labels, cell in self._cells.items()]
        for labels, count, total, maximum in cells:
            named = self._named(labels)
            yield Sample("COUNT", count, named)
            yield Sample(self._total, total, named)
            yield Sample("MAX", maximum, named)

    def distributions(self) -> list[tuple[Labels, list[int], float]]:
        """Return labels, the count of each bucket (the last has no upper bound), and the sum."""
        with self._lock:
            return [(labels, list(cell.counts), cell.total) for labels, cell in self._cells.items()]


class Timer(Histogram):
    """The distribution of durations in seconds."""

    kind = "timer"
    _total = "TOTAL_TIME"


class _Distribution:
    """The values of one label set. The maximum covers the last one to two time windows."""

    __slots__ = ("_before", "_maximum", "_since_s", "count", "counts", "total")

    def __init__(self, buckets: int) -> None:
        self.count = 0
        self.total = 0.0
        self.counts = [0] * buckets
        self._maximum = 0.0
        self._before = 0.0
        self._since_s = time.monotonic()

    def note_maximum(self, value: float, now_s: float) -> None:
        self._turn(now_s)
        if value > self._maximum:
            self._maximum = value

    def maximum(self, now_s: float) -> float:
        self._turn(now_s)
        return max(self._maximum, self._before)

    def _turn(self, now_s: float) -> None:
        age_s = now_s - self._since_s
        if age_s < _MAX_WINDOW_S:
            return
        self._before = self._maximum if age_s < 2 * _MAX_WINDOW_S else 0.0
        self._maximum = 0.0
        self._since_s = now_s


@dataclass(eq=False, repr=False)
class Gauge(Meter):
    """Values that are read on demand, with one callback per label set."""

    kind = "gauge"

    def __post_init__(self) -> None:
        self._lock = threading.Lock()
        self._reads: dict[Labels, Callable[[], float | None]] = {}

    def read_with(self, labels: Labels, read: Callable[[], float | None]) -> None:
        """Add or replace the callback of a label set."""
        with self._lock:
            self._reads = {**self._reads, labels: read}  # a new dict, because `samples` may be reading the old one

    def samples(self) -> Iterator[Sample]:
        """Yield the current value of each label set that has one."""
        for labels, read in self._reads.items():
            value = self._read(labels, read)
            if value is not None:
                yield Sample("VALUE", value, dict(zip(self.label_names, labels, strict=True)))

    def _read(self, labels: Labels, read: Callable[[], float | None]) -> float | None:
        try:
            return read()
        except Exception as error:
            # A failing gauge must not prevent the others from being read.
            _log.warning("the gauge %s%s cannot be read: %s", self.name, list(labels), error)
            return None
