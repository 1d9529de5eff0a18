"""Labels of backups, which record their installation, and their order without relying on a clock.

A label is a file beside the manifest, because releases up to 0.4 refuse a manifest with more fields. Their backups have
no label, and each of their ids is later than all ids before it.
"""

from __future__ import annotations

import json
import re
from bisect import bisect_right
from collections.abc import Sequence
from dataclasses import dataclass, replace
from datetime import UTC, datetime

LABEL = "label.json"
UNLABELLED = "unlabelled"
"""The installation of backups without a label, until an upgraded installation adopts them."""
TIME = "%Y-%m-%dT%H-%M-%S.%f"
ID = re.compile(r"(?P<time>\d{4}-\d\d-\d\dT\d\d-\d\d-\d\d\.\d{3})Z-(?:full|incremental)\Z")

_STORED = {"installation": str, "restored_from": str, "number": int, "after": str}


@dataclass(frozen=True, slots=True)
class Label:
    """The place of a backup among those of its item."""

    id: str
    base: str = ""  # the id of the backup on which it builds; empty for a full one
    installation: str = UNLABELLED
    restored_from: str = ""  # see `Installation`
    number: int = 0  # counts the labelled backups of the item
    after: str = ""  # the id of the newest unlabelled backup before it
    is_damaged: bool = False  # whether its manifest or its label cannot be read
    file_id: str = ""  # the id of the file, database or table, from the manifest; empty if it has none
    is_disposable: bool = False  # whether it has no data, or only what sources hold

    @property
    def time(self) -> datetime:
        """The time at which the backup began, by the clock of its writer."""
        return time_of(self.id)

    @property
    def order(self) -> tuple[str, int, str]:
        """The key that sorts backups as they were made."""
        return self.after if self.number else self.id, self.number, self.id

    def to_bytes(self, contents: Sequence[tuple[str, str]] | None = None) -> bytes:
        """Return the content of the label's file, with the items that the nodes of the installation share."""
        listed = {} if contents is None else {"contents": ["/".join(item) for item in contents]}
        return json.dumps({name: getattr(self, name) for name in _STORED} | listed, indent=1).encode()

    def with_file(self, data: bytes) -> Label:
        """Return this label with the content of its file."""
        try:
            stored = json.loads(data)
            if all(type(stored[name]) is kind for name, kind in _STORED.items()):
                return replace(self, **{name: stored[name] for name in _STORED})
        except ValueError, TypeError, KeyError:
            pass
        return replace(self, is_damaged=True)


def select_until(labels: Sequence[Label], until: datetime | None) -> Sequence[Label]:
    """Return the backups up to a time, in their order.

    They end with the longest sequence of ascending times. So a later backup that a slow clock has dated back is not
    taken for an earlier state.
    """
    if until is None:
        return labels
    earlier = [label for label in labels if label.time <= until]
    ends: list[str] = []  # the earliest id with which a sequence of each length ends
    count = 0
    for index, label in enumerate(earlier, 1):
        length = bisect_right(ends, label.id)
        ends[length : length + 1] = [label.id]
        if length + 1 == len(ends):
            count = index
    return earlier[:count]


def time_of(id_: str) -> datetime:
    """Return the time in the id of a backup."""
    found = ID.match(id_)
    assert found is not None, id_
    return datetime.fromisoformat(found["time"].replace("-", "")).replace(tzinfo=UTC)
