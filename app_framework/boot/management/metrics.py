"""The metrics of one application, available as JSON and for Prometheus.

    requests = metrics.timer("http.server.requests", "HTTP requests.", labels=("method", "status"))
    requests.record(0.012, "GET", "200")

Meters store their own values, so recording needs no library. `prometheus_client` is imported when its text format is
first requested. A meter has a limited number of label sets. Values beyond the limit are counted under the label
``other``, so totals stay correct.
"""

from __future__ import annotations

import asyncio
import logging
import re
import threading
from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
from itertools import accumulate
from typing import TYPE_CHECKING

from app_framework.boot.management.meters import SERIES_MAX, Counter, Gauge, Histogram, Meter, MeterConflictError, Timer

if TYPE_CHECKING:
    from prometheus_client import CollectorRegistry
    from prometheus_client.metrics_core import Metric

TIMER_BUCKETS_S = (0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0)
REFRESH_S = 3.0
"""The time that a request waits for measurements. Slower ones keep their last value, so that a scrape never fails."""
_logger = logging.getLogger(__name__)
_NAME = re.compile(r"[a-z][a-z0-9_]*(\.[a-z][a-z0-9_]*)*")


class Metrics:
    """The meters of one application. Repeated calls with the same name return the same meter.

    Args:
        series_max: the maximum number of label sets per meter. Further ones are counted as ``other``.
        tags: labels that are added to every meter in the Prometheus format.
        timer_buckets_s: the bucket bounds of timers.
    """

    def __init__(
        self,
        *,
        series_max: int = SERIES_MAX,
        tags: Mapping[str, str] | None = None,
        timer_buckets_s: Sequence[float] = TIMER_BUCKETS_S,
    ) -> None:
        self._series_max = series_max
        self._tags = dict(tags or {})
        self._timer_buckets_s = tuple(timer_buckets_s)
        self._meters: dict[str, Meter] = {}
        self._growing: set[str] = set()
        self._refreshes: list[_Refresh] = []
        self._lock = threading.Lock()
        self._registry: CollectorRegistry | None = None

    def counter(
        self, name: str, description: str = "", *, labels: Sequence[str] = (), unit: str | None = None
    ) -> Counter:
        """Return the counter with this name. Count with ``.add(1, *label_values)``."""
        return self._meter(Counter(name, description, tuple(labels), unit, self._series_max))

    def timer(self, name: str, description: str = "", *, labels: Sequence[str] = ()) -> Timer:
        """Return the timer with this name. Record with ``.record(seconds, *label_values)``."""
        return self._meter(Timer(name, description, tuple(labels), "seconds", self._series_max, self._timer_buckets_s))

    def histogram(
        self,
        name: str,
        description: str = "",
        *,
        labels: Sequence[str] = (),
        unit: str | None = None,
        buckets: Sequence[float] = (1, 10, 100, 1_000, 10_000, 100_000, 1_000_000, 10_000_000),
    ) -> Histogram:
        """Return the histogram with this name. Record with ``.record(value, *label_values)``."""
        return self._meter(Histogram(name, description, tuple(labels), unit, self._series_max, buckets))

    def gauge(
        self,
        name: str,
        read: Callable[[], float | None],
        description: str = "",
        *,
        labels: Mapping[str, str] | None = None,
        unit: str | None = None,
    ) -> None:
        """Add a gauge that calls `read` whenever its value is needed. None means that there is no value now."""
        named = dict(labels or {})
        meter = self._meter(Gauge(name, description, tuple(named), unit))
        meter.read_with(tuple(named.values()), read)

    def only_grow(self, *names: str) -> None:
        """Give Prometheus some gauges as counters as well, whose names end in ``_total``, as dashboards expect."""
        self._growing.update(names)

    @property
    def names(self) -> tuple[str, ...]:
        """The names of all meters."""
        return tuple(sorted(self._meters))

    def find(self, name: str) -> Meter | None:
        """Return the meter with this name, in which underscores may replace dots."""
        folded = _fold_name(name)
        return next((meter for known, meter in list(self._meters.items()) if _fold_name(known) == folded), None)

    @property
    def registry(self) -> CollectorRegistry:
        """The registry for Prometheus, to which collectors of other libraries can be added."""
        from prometheus_client import CollectorRegistry

        if self._registry is None:
            self._registry = CollectorRegistry()
            self._registry.register(_Collector(self._families))
        return self._registry

    def prometheus_text(self) -> tuple[str, str]:
        """Return the metrics in the text format of Prometheus, and its media type.

        They include the default registry of `prometheus_client`, except for names that the application has itself.
        """
        from prometheus_client import CONTENT_TYPE_LATEST, REGISTRY, generate_latest

        own = list(self.registry.collect())
        taken = {name for family in own for name in _list_names(family)}
        others = [family for family in REGISTRY.collect() if taken.isdisjoint(_list_names(family))]
        return generate_latest(_Collector(lambda: [*own, *others])).decode(), CONTENT_TYPE_LATEST

    def before_reading(self, prefix: str, measure: Callable[[], Awaitable[None]]) -> None:
        """Call `measure` before an endpoint reads gauges with a prefix. Gauges themselves must not block."""
        self._refreshes.append(_Refresh(_fold_name(prefix), measure))

    async def refresh(self, name: str | None = None) -> None:
        """Take the measurements for one meter, or for all."""
        if tasks := [
            refresh.start() for refresh in self._refreshes if not name or _fold_name(name).startswith(refresh.prefix)
        ]:
            await asyncio.wait(tasks, timeout=REFRESH_S)

    def _families(self) -> list[Metric]:
        meters = sorted(self._meters.items())
        found = [_build_family(meter, self._tags, is_counter=isinstance(meter, Counter)) for _, meter in meters]
        return found + [
            _build_family(meter, self._tags, is_counter=True) for name, meter in meters if name in self._growing
        ]

    def _meter[M: Meter](self, wanted: M) -> M:
        """Return the existing meter of the same name, or add this one.

        Raises:
            MeterConflictError: when the existing meter has another kind or other labels.
        """
        if not _NAME.fullmatch(wanted.name):
            raise MeterConflictError(wanted.name, "must be called in dotted lower case, such as cube.query")
        for label in wanted.label_names:
            if not is_label_name(label):
                raise MeterConflictError(wanted.name, f"cannot have a label {label!r}")
        with self._lock:
            known = self.find(wanted.name) or self._meters.setdefault(wanted.name, wanted)
        if type(known) is not type(wanted):
            raise MeterConflictError(wanted.name, f"is a {known.kind}, not a {wanted.kind}")
        if known.label_names != wanted.label_names:
            raise MeterConflictError(
                wanted.name, f"has the labels {list(known.label_names)}, not {list(wanted.label_names)}"
            )
        assert isinstance(known, type(wanted))
        return known

    def __repr__(self) -> str:
        return f"<Metrics {len(self._meters)} meters>"


class _Refresh:
    """A measurement that concurrent requests share, so that one that hangs does not pile up."""

    def __init__(self, prefix: str, measure: Callable[[], Awaitable[None]]) -> None:
        self.prefix = prefix
        self._measure = measure
        self._task: asyncio.Task[None] | None = None

    def start(self) -> asyncio.Task[None]:
        if self._task is None or self._task.done():
            self._task = asyncio.create_task(self._run(), name=f"metrics {self.prefix}*")
        return self._task

    async def _run(self) -> None:
        try:
            await self._measure()
        except Exception as error:
            _logger.warning("the gauges %s* keep their last values: %s", self.prefix, error)


class _Collector:
    """Converts the meters for Prometheus whenever they are scraped."""

    def __init__(self, families: Callable[[], Iterable[Metric]]) -> None:
        self._families = families

    def collect(self) -> Iterable[Metric]:
        return self._families()

    def describe(self) -> Iterable[Metric]:
        return ()  # Names are checked by `Metrics`; without this, registering would read every gauge.


def is_label_name(name: str) -> bool:
    """Return whether Prometheus accepts a name as a label. It uses ``le`` itself, for the buckets of histograms.

    >>> is_label_name("region"), is_label_name("my-region"), is_label_name("le")
    (True, False, False)
    """
    return name != "le" and re.fullmatch(r"[a-zA-Z_][a-zA-Z0-9_]*", name) is not None


def prometheus_name(name: str, unit: str | None) -> str:
    """Return the Prometheus name of a meter.

    >>> prometheus_name("http.server.requests", "seconds")
    'http_server_requests_seconds'
    """
    folded = _fold_name(name)
    return folded if unit is None or folded.endswith("_" + unit) else f"{folded}_{unit}"


def _build_family(meter: Meter, tags: Mapping[str, str], *, is_counter: bool) -> Metric:
    """Return a meter in the form of Prometheus. Its own labels override tags, because no label may appear twice."""
    from prometheus_client.metrics_core import CounterMetricFamily, GaugeMetricFamily, HistogramMetricFamily

    tags = {name: value for name, value in tags.items() if name not in meter.label_names}
    name = prometheus_name(meter.name, meter.unit)
    labels = [*meter.label_names, *tags]
    if isinstance(meter, Histogram):
        histogram = HistogramMetricFamily(name, meter.description, labels=labels)
        for values, counts, total in meter.distributions():
            histogram.add_metric([*values, *tags.values()], _accumulate_counts(meter.bounds, counts), total)
        return histogram
    kind = CounterMetricFamily if is_counter else GaugeMetricFamily
    family = kind(name, meter.description, labels=labels)
    for sample in meter.samples():
        family.add_metric([*sample.labels.values(), *tags.values()], sample.value)
    return family


def _list_names(family: Metric) -> list[str]:
    return [family.name, *(sample.name for sample in family.samples)]


def _accumulate_counts(bounds: Sequence[float], counts: Sequence[int]) -> list[tuple[str, float]]:
    """Return the number of values up to each bound."""
    limits = [*(repr(float(bound)) for bound in bounds), "+Inf"]
    return [(limit, float(total)) for limit, total in zip(limits, accumulate(counts), strict=True)]


def _fold_name(name: str) -> str:
    return name.replace(".", "_")
