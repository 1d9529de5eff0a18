"""Timestamps with nanoseconds, which Python's own lack."""

from __future__ import annotations

from datetime import datetime
from typing import Any, SupportsIndex, override


class FineTimestamp(datetime):
    """A timestamp between two microseconds. It is compared and written exactly; arithmetic drops the nanoseconds."""

    nanosecond = 0

    @override
    def isoformat(self, sep: str = "T", timespec: str = "auto") -> str:
        text = super().isoformat(sep, "microseconds" if timespec == "auto" else timespec)
        return f"{text[:26]}{self.nanosecond:03}{text[26:]}" if timespec == "auto" else text

    def __eq__(self, other: object) -> bool:
        return isinstance(other, datetime) and split_nanoseconds(self) == split_nanoseconds(other)

    def __ne__(self, other: object) -> bool:
        return not self == other

    def __lt__(self, other: Any) -> bool:
        return split_nanoseconds(self) < split_nanoseconds(other) if isinstance(other, datetime) else NotImplemented

    def __le__(self, other: Any) -> bool:
        return bool(self < other or self == other)

    def __gt__(self, other: Any) -> bool:
        return not self <= other

    def __ge__(self, other: Any) -> bool:
        return not self < other

    def __hash__(self) -> int:
        return super().__hash__()

    def __reduce_ex__(self, protocol: SupportsIndex) -> tuple[object, ...]:
        return add_nanoseconds, split_nanoseconds(self)

    def __repr__(self) -> str:
        return f"<FineTimestamp {self}>"


def add_nanoseconds(moment: datetime, nanoseconds: int) -> datetime:
    """Return a timestamp with up to 999 more nanoseconds.

    >>> add_nanoseconds(datetime.fromisoformat("2025-03-03T09:00Z"), 5).isoformat()
    '2025-03-03T09:00:00.000000005+00:00'
    """
    if not nanoseconds:
        return moment
    fine = FineTimestamp.combine(moment.date(), moment.timetz())
    fine.nanosecond = nanoseconds
    return fine


def split_nanoseconds(moment: datetime) -> tuple[datetime, int]:
    """Return a plain timestamp and the nanoseconds after it, which those of pandas have too."""
    if type(moment) is datetime:
        return moment, 0
    return datetime.combine(moment.date(), moment.timetz()), getattr(moment, "nanosecond", 0)
