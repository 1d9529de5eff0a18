"""The result of a query cube, with the plan and the work behind it."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING

from app_framework._internal.result_warnings import write_warnings
from app_framework.distribution.discovery.description import without_members
from app_framework.distribution.querying.scatter_gather import GatheredAnswer, NodeWork, labels_of
from app_framework.olap.access.restricted_cube import without_statement

if TYPE_CHECKING:
    from app_framework.distribution.discovery.view import View
    from app_framework.distribution.querying.routing import Members
    from app_framework.olap.cellset import CellSet
    from app_framework.olap.partial.plan_splitter import Split
    from app_framework.olap.query import CubeQuery

MEMBERS_SHOWN_MAX = 20


@dataclass(frozen=True, slots=True)
class MergedAnswer:
    """Cells, and the partial results from which they were merged."""

    cells: CellSet
    query: CubeQuery
    split: Split
    gathered: GatheredAnswer
    view: View
    statements: Sequence[tuple[str, Sequence[object]]]  # those that have merged the cells, with their bound values
    is_restricted: bool  # whether its user may see only a part of the cube

    def explain(self) -> dict[str, object]:
        """Return plan and SQL, and for each node members, rewrites, rows, bytes, time and round trips."""
        labels = labels_of(self.view)
        work = [node_work for _, node_work in sorted(self.gathered.work.items())]
        explained: dict[str, object] = {
            "cube": self.cells.cube,
            "plan": repr(self.split.plan),
            "rewrites": [*dict.fromkeys(name for node_work in work for name in node_work.rewrites)],
            "sql": ";\n\n".join(text for text, _ in self.statements),
            "parameters": [value for _, parameters in self.statements for value in parameters],
            "nodes": [self._describe(node_work, labels) for node_work in work],
            "bytes": sum(node_work.bytes for node_work in work),
            "round_trips": max((node_work.round_trips for node_work in work), default=0),
            "partial": False,
            **write_warnings(self.cells.missing),
            "elapsed_ms": round(self.cells.elapsed_ms, 3),
        }
        return without_members(without_statement(explained, self.query)) if self.is_restricted else explained

    def _describe(self, work: NodeWork, labels: Mapping[str, str]) -> dict[str, object]:
        return {
            "node": work.node,
            "cube": work.cube,
            "application": work.application,
            "version": work.version,
            "members": {labels[level]: _clip(members) for level, members in work.members.items()},
            "rewrites": [] if self.is_restricted else [*dict.fromkeys(work.rewrites)],
            "frames": work.cuboids,
            "rows": work.rows,
            "bytes": work.bytes,
            "elapsed_ms": round(work.elapsed_ms, 3),
            "round_trips": work.round_trips,
        }


def _clip(several: Sequence[Members]) -> list[object]:
    listed = sorted(frozenset[object]().union(*several), key=lambda member: (member is None, str(member)))
    more = len(listed) - MEMBERS_SHOWN_MAX
    return listed if more <= 0 else [*listed[:MEMBERS_SHOWN_MAX], f"… {more:,} more"]
