"""What distributed cubes need from the application that they run in."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import TYPE_CHECKING

from app_framework.cluster.membership.releases import own_version

if TYPE_CHECKING:
    from app_framework.database.feeding.log_store import LogStore
    from app_framework.distribution.serving.write_guard import TableRoutes


@dataclass(frozen=True, slots=True)
class Host:
    """The application around the cubes of a node. The defaults describe one without a cluster and a web server."""

    log_store: LogStore | None = None  # None without keyed tables
    find_routes: Callable[[], TableRoutes | None] = lambda: None
    set_readiness: Callable[[str], None] = lambda _: None  # gets the reason to refuse traffic, or an empty text
    is_stopping: Callable[[], bool] = lambda: False
    read_releases: Callable[[], Mapping[str, str | None]] = dict  # those of the members of the cluster

    def find_other_release(self, node: str) -> str | None:
        """Return the release of a node if it is known, and not that of this node."""
        release = self.read_releases().get(node)
        return None if release == own_version() else release
