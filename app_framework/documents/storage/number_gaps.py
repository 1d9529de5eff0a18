"""Gaps between the numbers of a file's changes, so that no number of a lost change is given to another one.

A disk may return to an earlier state, as after a snapshot of a virtual machine. Clients, backups and other databases
still know the numbers of the changes that are lost. So after each opening, the only copy of a database goes on with a
number that no earlier state of it can have reached: the microseconds since 1970. It never writes more than one change
in a microsecond. Of several copies, the others notice the lost changes by their numbers.

>>> gaps, end = NumberGaps.parse("").skip(7, 1_000)  # the file was opened again after change 7
>>> gaps, end = gaps.skip(end + 3, 2_000)            # and once more after three further changes
>>> [gaps.has(number) for number in (7, 8, 999, 1_003, 1_004, 2_001)]
[False, True, True, False, True, False]
>>> gaps.count(5, 2_001)  # two changes of the first opening, three of the second one, and one of the third one
6
"""

from __future__ import annotations

from dataclasses import dataclass
from functools import lru_cache

GAPS_MAX = 1_000
"""The number of gaps that a file remembers. Readers with a lost number from an older one get all later changes."""


@dataclass(frozen=True, slots=True)
class NumberGaps:
    """The gaps of one file.

    Args:
        ends: for each gap, the number of the last change before it, and the number after which the next one comes.
    """

    ends: tuple[tuple[int, int], ...]

    @staticmethod
    @lru_cache(maxsize=256)
    def parse(text: str) -> NumberGaps:
        """Return the gaps of a text from `str`."""
        pairs = (entry.split("-") for entry in text.split())
        return NumberGaps(tuple((int(before), int(after)) for before, after in pairs))

    def skip(self, end: int, now_us: int) -> tuple[NumberGaps, int]:
        """Return the gaps after an opening, and the number after which its first change comes.

        Args:
            end: the number of the last change.
            now_us: the time in microseconds since 1970.
        """
        after = max(end, now_us)
        return NumberGaps((*self.ends, (end, after))[-GAPS_MAX:]), after

    def has(self, number: int) -> bool:
        """Return whether a number belongs to no change of this file, so a lost state must have given it."""
        return any(before < number < after for before, after in self.ends)

    def count(self, after: int, end: int) -> int:
        """Return how many changes have a number after one and up to another one."""
        return end - after - sum(max(0, min(end, last) - max(after, before)) for before, last in self.ends)

    def newest(self, count: int) -> str:
        """Return the text of the newest gaps."""
        return str(NumberGaps(self.ends[-count:]))

    def __str__(self) -> str:
        return " ".join(f"{before}-{after}" for before, after in self.ends)


NO_GAPS = NumberGaps(())
