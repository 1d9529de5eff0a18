"""Recorded ratios, and the rule by which a measured one is a regression.

A record falls when a ratio clearly beats it, and rises only with `--accept`. Absolute times depend on the machine, and
have no record.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from statistics import median

from benchmarks.comparison import Line
from benchmarks.trials import Figure

TOLERANCE = 1.4
"""The factor by which a ratio may exceed its record."""
TOLERANCE_ELSEWHERE = 2.5
"""The same on another kind of machine, where more cores or a faster disk may help only one side."""
IMPROVEMENT = 1.2
"""The factor by which a ratio has to beat its record to replace it. Otherwise, the luckiest run would set it."""
ATTEMPTS = 3
"""The number of measurements that all have to show a regression."""


@dataclass(frozen=True, slots=True)
class Ratio:
    """Two estimates of a ratio: from the median and from the best samples. Noise seldom spoils both."""

    median: float
    best: float

    def exceeds(self, limit: float) -> bool:
        """Return whether both estimates are above a limit."""
        return min(self.median, self.best) > limit

    def improve(self, record: float | None) -> float:
        """Return the record after this measurement. It never rises, so that small regressions add up."""
        cautious = max(self.median, self.best)
        return cautious if record is None or cautious * IMPROVEMENT < record else record


def read_ratios(measured: Sequence[Line | Figure]) -> Iterator[Ratio | None]:
    """Yield the ratio of each row, if it has a record. Further references without a target are only information."""
    case = None
    for result in measured:
        if isinstance(result, Figure):
            yield Ratio(median(result.values), min(result.values)) if result.unit == "x" else None
        else:
            counts = result.case is not case or result.target is not None
            case = result.case
            yield Ratio(result.ratio, result.best_ratio) if counts and result.ratio and result.best_ratio else None


def label_rows(rows: Sequence[Mapping[str, str]]) -> Iterator[str]:
    """Yield the text that identifies each row of a benchmark from one run to the next.

    >>> list(label_rows([{"benchmark": "Sum"}, {"benchmark": "… cached"}, {"benchmark": "", "reference": "SQL"}]))
    ['Sum', 'Sum … cached', 'Sum … cached, against SQL']
    """
    heading = title = ""
    for row in rows:
        own = row.get("benchmark") or row.get("experiment", "")
        if own.startswith("…"):
            title = f"{heading} {own}"
        elif own:
            heading = title = own
        yield f"{title}, against {row['reference']}" if row.get("reference") else title
