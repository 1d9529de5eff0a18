"""Decides at the start of an application with placement which tables get a log, are compared, or refuse writes."""

from __future__ import annotations

from collections.abc import Collection
from dataclasses import dataclass
from typing import TYPE_CHECKING

from app_framework._internal.installation import STARTER, install_command
from app_framework.database.errors import ModelError
from app_framework.distribution.comparison.copy_comparison import CopyComparison
from app_framework.distribution.forwarding.shared_tables import SharedTables
from app_framework.distribution.placement.tables import refuse_table
from app_framework.distribution.placement.unplaced import TableUse, advise_on_table

if TYPE_CHECKING:
    from app_framework.cluster.store.interface import ConsensusStore
    from app_framework.database import Database
    from app_framework.distribution.host import Host
    from app_framework.distribution.limits import DistributionLimits
    from app_framework.distribution.log.database_access import DatabaseAccess
    from app_framework.distribution.placement.configured_tables import ConfiguredTables
    from app_framework.distribution.serving.write_guard import WriteGuard
    from app_framework.messaging import Messenger

_UNREPLICATED = "it has no placement, so its rows would never be replicated to a new node, or to one that lost them"


@dataclass(frozen=True, slots=True)
class TableSharing:
    """Connects the tables of this node with those of the others."""

    node: str
    database: Database
    tables: ConfiguredTables
    use: TableUse
    host: Host
    messenger: Messenger
    guard: WriteGuard
    limits: DistributionLimits

    def connect(self, store: ConsensusStore) -> SharedTables:
        """Share all tables but those in which each node is meant to have its own rows.

        Raises:
            ModelError: a table cannot have its log.
        """
        database = self.database
        shared = {name for name, table in database.tables.items() if table.placement or name not in self.use.exempt}
        self._refuse_unreplicated(shared)
        comparison = CopyComparison(
            self.node,
            database,
            store,
            self.limits,
            tables=shared,
            followed=self.tables.followed,
            unsourced=self.tables.unsourced,
        )
        database.sources.compare_copies(comparison)
        access = database.log = self._create_log(comparison)
        return SharedTables(comparison, self.messenger, self.guard, access, self.tables.local)

    def _refuse_unreplicated(self, shared: Collection[str]) -> None:
        """Refuse writes to the tables that should be the same on all nodes, and that no node could catch up on."""
        reasons = {}
        for name in shared:
            if not self.database.tables[name].placement and name not in self.tables.followed:
                hint = advise_on_table(name, self.use, self.tables.fed, self.database.file_sources)
                reasons[name] = f"{_UNREPLICATED}. {hint}"
        self.database.refuse_unreplicated_writes(reasons, self.tables.fed)

    def _create_log(self, comparison: CopyComparison) -> DatabaseAccess | None:
        logged = [name for name, table in self.database.tables.items() if table.is_logged]
        if not logged:
            return None
        if self.host.log_store is None:
            starter = f"{STARTER}documents"
            reason = f"without a source, it needs a log, which {starter} keeps: {install_command(starter)}"
            raise ModelError([refuse_table(name, reason) for name in logged])
        from app_framework.distribution.log.cluster_log import ClusterLog  # it needs Arrow
        from app_framework.distribution.log.database_access import DatabaseAccess

        log = ClusterLog(
            self.node,
            self.database,
            self.host.log_store,
            self.messenger,
            self.guard,
            self.limits,
            comparison.read_others,
            self.host.set_readiness,
        )
        return DatabaseAccess(log, can_freeze=all(map(self._can_rebuild, self.database.tables)))

    def _can_rebuild(self, name: str) -> bool:
        """Return whether a node that creates a frozen branch late can give a table the rows that it had then."""
        table = self.database.tables[name]
        if table.is_logged:
            return True
        is_from_files = name in self.database.file_sources and name not in self.tables.followed
        is_local = name in self.use.exempt and not table.placement
        return not table.parts and (is_from_files or is_local)
