"""Restarts of logs, by which replicas notice that a node with an earlier disk has used numbers twice.

A file that goes on after its opening without having met all other replicas records a restart. Restarts travel with the
changes. So a replica that knows later numbers of that log, but not the restart, has them from a state that the disk has
lost. It gives these changes another log id, which makes them new to everybody else.

>>> restarts = NO_RESTARTS.add("A-x1", after=4, now_ms=1_000)
>>> (fork,) = restarts.forks(NO_RESTARTS, ChangeVector.parse("A:7-x1,C:5-k9"), own="C-k9")
>>> fork.log, fork.after, restarts.forks(restarts, ChangeVector.parse("A:7-x1"), own="C-k9")
('A-x1', 4, [])
"""

from __future__ import annotations

import hashlib
from collections.abc import Mapping
from dataclasses import dataclass
from functools import lru_cache
from itertools import groupby
from typing import NamedTuple

from app_framework.documents.model.change_vector import ChangeVector

RESTARTS_MAX = 16
"""The number of restarts that are remembered of each log."""
IN_CURSORS = "restarts:"
"""Begins the key under which a reader that is no replica keeps its restarts."""
MARKER_SUFFIX = ".restart"
"""Ends the entries of a reader's vector that hold the time of a log's last restart."""
AFTER = ".after"
"""Precedes, in such an entry, the number after which the log went on."""
DOUBT = f".doubt{MARKER_SUFFIX}"
"""Ends the entries with the time of a restart whose numbers a destination had before its task knew the restart."""


class Fork(NamedTuple):
    """Changes of a log whose numbers were given out again."""

    log: str
    after: int  # the last number that has one meaning
    lost_log: str  # the new log id of the lost changes. Every replica with them chooses the same one.

    def rename(self, vector: ChangeVector) -> ChangeVector:
        """Return a vector of the lost state as it is from now on."""
        return vector.renamed(self.log, self.lost_log, after=self.after)


@dataclass(frozen=True, slots=True)
class Restarts:
    """The restarts that a replica knows."""

    entries: tuple[tuple[str, int, int], ...]  # sorted: the log, the time, and the number after which it went on

    @staticmethod
    @lru_cache(maxsize=256)
    def parse(text: str) -> Restarts:
        """Return the restarts of a text from `str`."""
        parts = (entry.split("/") for entry in text.split())
        return Restarts(tuple((log, int(time_ms), int(after)) for log, time_ms, after in parts))

    @staticmethod
    def of_reader(cursors: Mapping[str, int]) -> Restarts | None:
        """Return the restarts that a reader knows; None if it does not say."""
        texts = (key.removeprefix(IN_CURSORS) for key in cursors if key.startswith(IN_CURSORS))
        return next(map(Restarts.parse, texts), None)

    @staticmethod
    def of_markers(markers: ChangeVector) -> Restarts:
        """Return the restarts of a vector from `as_markers`.

        >>> restarts = NO_RESTARTS.add("A-x1", after=4, now_ms=1_000)
        >>> str(restarts.as_markers()), Restarts.of_markers(restarts.as_markers()) == restarts
        ('A:1000-x1.after4.restart', True)
        """
        parts = ((*key.removesuffix(MARKER_SUFFIX).rpartition(AFTER), time_ms) for key, time_ms in markers)
        return Restarts(tuple(sorted((log, time_ms, int(after)) for log, _, after, time_ms in parts if log)))

    def as_markers(self) -> ChangeVector:
        """Return all restarts as markers, for a reader that cannot go back and so must recognize lost changes."""
        return ChangeVector({f"{log}{AFTER}{after}{MARKER_SUFFIX}": time_ms for log, time_ms, after in self.entries})

    def add_to_cursors(self, cursors: Mapping[str, int]) -> dict[str, int]:
        """Return the cursors of a reader that has learned these restarts."""
        logs = {log: number for log, number in cursors.items() if not log.startswith(IN_CURSORS)}
        return logs | {f"{IN_CURSORS}{self.merge(Restarts.of_reader(cursors))}": 0}

    def mark(self, position: ChangeVector) -> ChangeVector:
        """Return the position of a reader together with these restarts, which define what its numbers mean."""
        times = {log + MARKER_SUFFIX: time_ms for log, time_ms, _ in self.entries if position[log]}
        return position.merge(ChangeVector(times)) if times else position

    def find_reused(self, position: ChangeVector) -> dict[str, int]:
        """Return the logs that have given out numbers of a marked position again, with their last unambiguous one."""
        unknown = [(after, log) for log, time_ms, after in self.entries if time_ms > position[log + MARKER_SUFFIX]]
        return {log: after for after, log in sorted(unknown, reverse=True) if position[log] > after}

    def rewind(self, position: ChangeVector) -> ChangeVector:
        """Return a marked position without the numbers that may mean other changes to a replica with these restarts.

        >>> restarts = NO_RESTARTS.add("A-x1", after=4, now_ms=1_000)
        >>> str(position := restarts.rewind(ChangeVector.parse("A:7-x1,C:5-k9")))
        'A:4-x1,A:1000-x1.restart,C:5-k9'
        >>> restarts.rewind(position.advance("A-x1", 6))["A-x1"], str(NO_RESTARTS.rewind(position))
        (6, 'C:5-k9')
        """
        numbers = {
            log: number
            for log, number in remove_markers(position)
            if position[log + MARKER_SUFFIX] <= self.last_ms(log)
        }
        return self.mark(ChangeVector(numbers | self.find_reused(position)))

    def add(self, log: str, *, after: int, now_ms: int) -> Restarts:
        """Return these restarts with a new one."""
        return self.merge(Restarts(((log, max(now_ms, self.last_ms(log) + 1), after),)))

    def merge(self, other: Restarts | None) -> Restarts:
        """Return these restarts with those of another replica."""
        if other is None or other == self:
            return self
        by_log = groupby(sorted({*self.entries, *other.entries}), key=lambda entry: entry[0])
        return Restarts(tuple(entry for _, entries in by_log for entry in [*entries][-RESTARTS_MAX:]))

    def forks(self, known: Restarts | None, seen: ChangeVector, *, own: str) -> list[Fork]:
        """Return the lost changes of a replica that these restarts reveal.

        Args:
            known: the restarts that the replica knows; None if it does not say.
            seen: the changes that it knows.
            own: its log, whose numbers only it gives.
        """
        if known is None or known == self:
            return []
        forks: dict[str, Fork] = {}
        for log, time_ms, after in sorted(self.entries, key=lambda entry: entry[2]):
            if log != own and seen[log] > after and known.has_missed(log, time_ms, after):
                forks.setdefault(log, Fork(log, after, _name_lost_log(log, known.last_ms(log), time_ms)))
        return [*forks.values()]

    def mark_doubts(self, known: Restarts, there: ChangeVector) -> ChangeVector:
        """Return markers for the restarts that a task does not know, although its destination has later numbers."""
        unknown = (entry for entry in self.entries if entry not in known.entries)
        return ChangeVector({log + DOUBT: time_ms for log, time_ms, after in unknown if there[log] > after})

    def list_lost_logs(self, markers: ChangeVector) -> set[str]:
        """Return the log ids that changes would get if they were lost in the restarts of `mark_doubts`."""
        return {
            _name_lost_log(log, former_ms, time_ms)
            for log, time_ms, _ in self.entries
            if time_ms <= markers[log + DOUBT]
            for former_ms in (0, *(entry[1] for entry in self.entries if entry[0] == log))
        }

    def supersede(self, other: Restarts, *, own: str) -> Restarts:
        """Return these restarts with one more if a lost state of the own log seems to be the later one.

        That happens after a wrong clock. Only the owner of a log knows that its state is the present one.

        >>> own, lost = NO_RESTARTS.add("A-x1", after=4, now_ms=1_000), NO_RESTARTS.add("A-x1", after=6, now_ms=9_000)
        >>> str(own.supersede(lost, own="A-x1")), lost.supersede(own, own="A-x1") == lost
        ('A-x1/1000/4 A-x1/9001/4', True)
        """
        last_ms = self.last_ms(own)
        if not 0 < last_ms < other.last_ms(own):
            return self
        numbers = (
            after for log, time_ms, after in (*self.entries, *other.entries) if log == own and time_ms >= last_ms
        )
        return self.add(own, after=min(numbers), now_ms=other.last_ms(own) + 1)

    def has_missed(self, log: str, time_ms: int, after: int) -> bool:
        """Return whether a restart came after all of these. Its time may be wrong, so its number counts, too."""
        later = [number for entry_log, at_ms, number in self.entries if entry_log == log and at_ms >= time_ms]
        return len(later) < RESTARTS_MAX and all(after < number for number in later)

    def last_ms(self, log: str) -> int:
        """Return the time of the latest entry of a log; 0 if it has none."""
        return max((time_ms for entry_log, time_ms, _ in self.entries if entry_log == log), default=0)

    def __str__(self) -> str:
        return " ".join("/".join(map(str, entry)) for entry in self.entries)


NO_RESTARTS = Restarts(())


def _name_lost_log(log: str, former_ms: int, time_ms: int) -> str:
    file = hashlib.sha256(f"{log} {former_ms} {time_ms}".encode()).hexdigest()[:10]
    return f"{log.partition('-')[0]}-{file}"


def remove_markers(position: ChangeVector) -> ChangeVector:
    """Return only the changes of a marked position."""
    return position.only(log for log, _ in position if not log.endswith(MARKER_SUFFIX))


def select_markers(position: ChangeVector) -> ChangeVector:
    """Return only the markers of a position."""
    return position.only(log for log, _ in position if log.endswith(MARKER_SUFFIX))
