"""Retention: decides which backups of an item have expired.

The age of a backup is measured by the backups after it, and a gap in the schedule counts as one interval at most. So
neither a clock that jumps ahead nor a long outage expires the newest ones. The last backup of a file's id expires only
after a newer one of that id was read back, or after a user has deleted the database or table.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta, tzinfo
from itertools import pairwise

from app_framework.backup.labels import Label

GAP_SHARE_MAX = 0.1
"""The largest share of `keep` by which one gap in the schedule ages the backups before it."""


@dataclass(frozen=True, slots=True)
class Retention:
    """The periods for which backups are retained."""

    keep: timedelta  # any time within it can be restored
    daily: timedelta | None = None  # one backup of each day within it is retained
    weekly: timedelta | None = None
    monthly: timedelta | None = None
    zone: tzinfo = UTC  # the time zone of the days

    def find_expired(self, labels: Sequence[Label], next_due: Callable[[datetime], datetime]) -> list[Label]:
        """Return the backups that are no longer needed.

        Args:
            labels: the backups of one item and installation, in the order in which they were made.
            next_due: returns the first time of the schedule after a moment.
        """
        usable = [label for label in labels if not label.is_damaged]
        ages = self._measure_ages(usable, next_due)
        old = [label for label in usable if ages[label.id] >= self.keep]
        if not old:
            return []
        # The newest old backup has the state with which the period begins.
        retained = {label.id for label in labels[labels.index(old[-1]) :]}
        retained |= {id_ for id_, age in ages.items() if age < self.keep}
        for period, pattern in ((self.daily, "%Y-%m-%d"), (self.weekly, "%G-%V"), (self.monthly, "%Y-%m")):
            if period is not None:
                chosen: dict[str, str] = {}
                for label in sorted(usable, key=lambda label: bool(label.base)):  # a full backup needs no others
                    if ages[label.id] < period:
                        chosen.setdefault(label.time.astimezone(self.zone).strftime(pattern), label.id)
                retained.update(chosen.values())
        return find_unneeded(labels, retained)

    def _measure_ages(self, labels: Sequence[Label], next_due: Callable[[datetime], datetime]) -> dict[str, timedelta]:
        """Return the age of each backup as of the newest one, as far as the backups between them prove it.

        A clock that jumps ahead looks like a node that was off. So a gap counts as one period of the schedule at most.
        """
        ages = {label.id: timedelta() for label in labels[-1:]}
        proven = timedelta()
        for later, earlier in pairwise(reversed(labels)):
            due = next_due(earlier.time)
            if later.time <= next_due(due):
                proven += max(later.time - earlier.time, timedelta())
            elif proven >= self.keep:
                proven += min(later.time - earlier.time, 2 * self._find_spacing(proven))
            else:
                proven += min(due - earlier.time, self.keep * GAP_SHARE_MAX)
            ages[earlier.id] = min(proven, abs(labels[-1].time - earlier.time))
        return ages

    def _find_spacing(self, age: timedelta) -> timedelta:
        """Return the usual time between the backups of an age at which they are thinned out."""
        periods = ((self.daily, 1), (self.weekly, 7))
        return timedelta(days=next((days for period, days in periods if period is not None and age < period), 31))


def find_unneeded(labels: Sequence[Label], retained: Collection[str]) -> list[Label]:
    """Return the backups that are not retained, and on which no retained one builds."""
    needed = set(retained)
    for index in reversed(range(len(labels))):
        if (label := labels[index]).id in needed:
            is_base_unknown = label.is_damaged and not label.base and index > 0
            needed.add(labels[index - 1].id if is_base_unknown else label.base)
    return [candidate for candidate in labels if candidate.id not in needed]
