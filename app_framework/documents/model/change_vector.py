"""Change vectors: they order the versions of a document without a clock.

A vector has one entry for each database file (log) whose changes a version builds on: `A:7-x1` is change 7 of the file
`x1`, which node A created. A version is newer than another one if its vector covers the other's. Two versions of which
neither covers the other are in conflict.

>>> ours, theirs = ChangeVector.parse("A:7,B:5"), ChangeVector.parse("A:8,B:5")
>>> theirs.covers(ours), str(theirs.merge(ChangeVector.parse("B:9")))
(True, 'A:8,B:9')
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from functools import lru_cache

from app_framework.errors import UserError

CHARS_MAX = 1 << 20
"""The largest text of a vector that is read. It has space for more than 30,000 database files.

A vector names every file that its database ever had. Databases whose nodes often lose their disks have many."""
REMEMBERED_CHARS_MAX = 8_192
"""The largest text whose vector is remembered, so that the memory for them is bounded."""


@dataclass(eq=False)
class InvalidVectorError(UserError):
    """Raised for a text that is not a change vector."""

    text: str

    def __str__(self) -> str:
        shown = self.text if len(self.text) <= 80 else f"{self.text[:77]}..."
        return f"{shown!r} is not a change vector; copy it from @change-vector of the document, such as A:7-x1,B:5-k9"


class ChangeVector:
    """The newest change of each log that a version builds on. Instances never change.

    Args:
        numbers: the number of the newest change by log id. A log id is a node's tag, a hyphen and the id of the file.
    """

    __slots__ = ("_numbers", "_text")

    def __init__(self, numbers: Mapping[str, int]) -> None:
        self._numbers = dict(sorted((log, number) for log, number in numbers.items() if number))
        self._text = ""

    @staticmethod
    def parse(text: str) -> ChangeVector:
        """Return the vector of a text. The order of its entries has no meaning.

        Raises:
            InvalidVectorError: if the text is not a change vector.
        """
        return _remembered(text) if len(text) <= REMEMBERED_CHARS_MAX else _parse_vector(text)

    def covers(self, other: ChangeVector) -> bool:
        """Return whether this vector contains every change of another one."""
        if other is self:
            return True
        numbers = self._numbers
        return all(numbers.get(log, 0) >= number for log, number in other._numbers.items())

    def merge(self, *others: ChangeVector) -> ChangeVector:
        """Return the smallest vector that covers this one and the others."""
        numbers = dict(self._numbers)
        for other in others:
            for log, number in other._numbers.items():  # noqa: SLF001
                if number > numbers.get(log, 0):
                    numbers[log] = number
        return ChangeVector(numbers)

    def common(self, other: ChangeVector) -> ChangeVector:
        """Return the largest vector that this one and another one cover."""
        return ChangeVector({log: min(number, other[log]) for log, number in self._numbers.items()})

    def advance(self, log: str, number: int) -> ChangeVector:
        """Return this vector with a newer change of one log."""
        return ChangeVector({**self._numbers, log: max(number, self._numbers.get(log, 0))})

    def renamed(self, former: str, log: str, *, after: int) -> ChangeVector:
        """Return this vector with a new log for the changes of a former one after a number.

        >>> str(ChangeVector.parse("A:7-x1,B:5-k9").renamed("A-x1", "A-z3", after=4))
        'A:4-x1,A:7-z3,B:5-k9'
        """
        number = self[former]
        return self if number <= after else ChangeVector({**self._numbers, former: after}).advance(log, number)

    def only(self, logs: Iterable[str]) -> ChangeVector:
        """Return the entries of some logs."""
        return ChangeVector({log: self._numbers[log] for log in logs if log in self._numbers})

    def distance(self, other: ChangeVector) -> int:
        """Return by how many changes this vector is ahead of another one; negative if it is behind."""
        return sum(self._numbers.values()) - sum(other._numbers.values())

    def __getitem__(self, log: str) -> int:
        return self._numbers.get(log, 0)

    def __iter__(self) -> Iterator[tuple[str, int]]:
        return iter(self._numbers.items())

    def __len__(self) -> int:
        return len(self._numbers)

    def __eq__(self, other: object) -> bool:
        return isinstance(other, ChangeVector) and self._numbers == other._numbers

    def __hash__(self) -> int:
        return hash(str(self))

    def __str__(self) -> str:
        if not self._text:
            self._text = ",".join(entry_text(log, number) for log, number in self._numbers.items())
        return self._text

    def __repr__(self) -> str:
        return f"<ChangeVector {self}>"


EMPTY = ChangeVector({})


class VectorSeries:
    """Vectors that differ only in the number of one log. Making one takes less time than `ChangeVector.advance`.

    >>> series = VectorSeries(ChangeVector.parse("A:7-x1,B:5-k9,C:2-z3"), "B-k9")
    >>> str(series.at(6))
    'A:7-x1,B:6-k9,C:2-z3'

    Args:
        base: the vector with all other numbers.
        log: the log.
    """

    def __init__(self, base: ChangeVector, log: str) -> None:
        self.base = base
        self._log = log
        self._numbers = base.advance(log, 1)._numbers  # noqa: SLF001
        entries = [entry_text(entry_log, number) for entry_log, number in self._numbers.items()]
        place = list(self._numbers).index(log)
        tag, _, file = log.partition("-")
        self._before = "".join(f"{entry}," for entry in entries[:place]) + f"{tag}:"
        self._after = (f"-{file}" if file else "") + "".join(f",{entry}" for entry in entries[place + 1 :])

    def at(self, number: int) -> ChangeVector:
        """Return the vector with a number for the log."""
        vector = ChangeVector.__new__(ChangeVector)
        vector._numbers = {**self._numbers, self._log: number}  # noqa: SLF001
        vector._text = f"{self._before}{number}{self._after}"  # noqa: SLF001
        return vector


def entry_text(log: str, number: int) -> str:
    """Return the text of a vector with one entry.

    >>> entry_text("A-x1", 7)
    'A:7-x1'
    """
    tag, _, file = log.partition("-")
    return f"{tag}:{number}-{file}" if file else f"{tag}:{number}"


@lru_cache(maxsize=8_192)
def _remembered(text: str) -> ChangeVector:
    return _parse_vector(text)


def _parse_vector(text: str) -> ChangeVector:
    numbers: dict[str, int] = {}
    if len(text) > CHARS_MAX:
        raise InvalidVectorError(text)
    if text.strip():
        for entry in text.split(","):
            tag, _, rest = entry.strip().partition(":")
            digits, _, file = rest.partition("-")
            if not (tag.isascii() and tag.isalnum() and digits.isascii() and digits.isdecimal() and len(digits) < 19):
                raise InvalidVectorError(text)
            log = f"{tag}-{file}" if file else tag
            numbers[log] = max(int(digits), numbers.get(log, 0))
    return ChangeVector(numbers)
