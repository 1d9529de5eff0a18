"""The health indicator of feeds."""

from __future__ import annotations

from collections.abc import Sequence

from app_framework._internal.private_state import PrivateState
from app_framework.boot import Health, HealthIndicator
from app_framework.database.retention import BaseRetention
from app_framework.feeds.feed import Feed


class FeedsHealth(HealthIndicator):
    """Reports UP while no feed has a problem. Refused files and messages are shown, but do not count as one."""

    reveals_data = True

    def __init__(
        self, feeds: Sequence[Feed], retentions: Sequence[BaseRetention] = (), private: PrivateState | None = None
    ) -> None:
        self._private = private
        self._retentions = retentions
        self._feeds = feeds

    async def health(self) -> Health:
        """Return what each feed has committed, what is waiting, and its current problem."""
        described = {feed.name: _description(feed) for feed in self._feeds}
        broken = sorted(feed.name for feed in self._feeds if feed.state.problem)
        if broken:
            return Health.down(f"feeds with a problem: {', '.join(broken)}", feeds=described)
        if problems := [retention.problem for retention in self._retentions if retention.problem]:
            return Health.down("; ".join(problems), feeds=described)
        return Health.up(feeds=described, **(self._private.details if self._private else {}))


def _description(feed: Feed) -> dict[str, object]:
    state = feed.state
    described: dict[str, object] = {
        "table": feed.table,
        "commits": state.commits,
        "rows": state.rows,
        "refused": state.refused,
        "dropped": state.dropped,
        "waiting": state.waiting,
        "lag": f"{state.lag_s:.1f}s",
    }
    if state.skipped:
        described["skipped"] = sorted(state.skipped)
    if state.left_out:
        described["fieldsWithoutColumn"] = sorted(state.left_out)
    if state.problem:
        described["problem"] = state.problem
    if state.last_refusal:
        described["lastRefusal"] = state.last_refusal
    return described
