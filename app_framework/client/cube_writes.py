"""Writes through cubes, their results, and the versions that the next queries of a client must see."""

from __future__ import annotations

import threading
import time
from collections.abc import Collection, Mapping
from dataclasses import dataclass
from typing import Any, Literal

from app_framework._internal.text.row_json import write_values
from app_framework.client.frames import write_arrow

LONG_ROWS = 100
RETAINED_S = 60.0
"""The time after which every node knows a write. A node that is lost for good must not fail queries for longer."""


@dataclass(frozen=True, slots=True)
class CubeCommit:
    """The result of a write through a cube.

    Args:
        table: the name of the table.
        rows: the number of inserted rows, or of the rows that all nodes together have deleted. In an application with
            placement, the copies of a row count once.
        versions: the version of each node that has the change. Other clients can pass it as ``min_version``.
    """

    table: str
    rows: int
    versions: Mapping[str, int]


@dataclass(frozen=True, slots=True)
class CubeWrite:
    """An insert or a delete."""

    table: str
    format: Literal["json", "arrow"] | None  # that of the rows; None for a delete
    content: Any  # a list of mappings, a data frame, or the filters
    node: str | None
    branch: str
    key: str = ""  # the idempotency key that the caller has chosen

    def counts_once(self, cube: Mapping[str, Any]) -> bool:
        """Return whether every node of the cube with a description knows a repetition of this write by its key."""
        is_logged = self.table in cube.get("placement", {}).get("logged", ())
        return is_logged and (self.branch == "master" or bool(cube.get("idempotent")))

    @property
    def is_long(self) -> bool:
        """Whether `encode` may take too long for an event loop."""
        return self.format == "arrow" or len(self.content) > LONG_ROWS

    def encode(self) -> bytes:
        """Return the rows or the filters as nodes read them."""
        return write_arrow(self.content) if self.format == "arrow" else write_values(self.content).encode()


@dataclass(frozen=True, slots=True)
class BranchChange:
    """The creation or deletion of a branch."""

    action: Literal["create", "delete"]
    name: str
    follow: bool = False


class WrittenVersions:
    """The versions of a client's recent writes. Several threads may use it."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._known: Mapping[tuple[str, str, str], tuple[int, float]] = {}  # by cube, branch and node

    def note(self, cube: str, branch: str, versions: Mapping[str, int]) -> None:
        """Record a write."""
        with self._lock:
            now_s = time.monotonic()
            known = {key: entry for key, entry in self._known.items() if entry[1] > now_s}
            for node, version in versions.items():
                known[cube, branch, node] = max(
                    known.get((cube, branch, node), (0, 0.0)), (version, now_s + RETAINED_S)
                )
            self._known = known

    def note_branch(self, cube: str, change: BranchChange) -> None:
        """Record that a branch was created or deleted. Earlier writes under its name are gone."""
        with self._lock:
            self._known = {key: entry for key, entry in self._known.items() if key[:2] != (cube, change.name)}

    def require(self, cube: str, query: Mapping[str, Any]) -> dict[str, Any]:
        """Return a query that sees the recorded writes, unless it names versions itself."""
        named = (query.get(field) for field in ("levels", "where", "coordinates"))
        is_comparison = any(isinstance(part, Collection) and "@branch" in part for part in named)
        read = str(query.get("branch", "master"))
        seen = {read, "master"}  # a branch may follow master
        found = dict[str, int]()
        now_s = time.monotonic()
        for (name, branch, node), (version, end_s) in self._known.items():
            if name != cube or end_s <= now_s:
                continue
            if branch in seen:
                found[node] = max(version, found.get(node, 0))
            elif is_comparison:
                found[f"{node}@{branch}"] = version
        return {"min-version": found, **query} if found and "version" not in query else {**query}
