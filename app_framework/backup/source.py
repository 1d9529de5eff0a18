"""The interface by which a starter adds its data to backups."""

from __future__ import annotations

import re
from abc import ABC, abstractmethod
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, ClassVar

from app_framework.errors import UserError

KIND = re.compile(r"[a-z][a-z0-9_-]{0,62}")
SQLITE = "sql-main"
"""The kind of the SQLite database of ``sql.url``."""
UPGRADED = "u"
"""The beginning of the id of an analytic database that a release without ids has created."""
INSTALLATION_FILE = "installation.json"
RESTORE_FILE = "restore.json"
"""The file that a data folder has from the beginning to the end of a restore at the start."""


@dataclass(frozen=True, slots=True)
class BackupContent:
    """Description of the content that a `BackupSource` has written into a file.

    Args:
        position: the state from which the next incremental backup continues, as JSON.
        facts: information for a restore, as JSON. `af backup` shows the whole numbers, such as ``{"notes": 12}``.
            Without any, those of the backup before still hold.
        is_incremental: whether the file has only the changes since the backup before.
        is_empty: whether an incremental backup has no changes. Then the file is not retained.
    """

    position: Mapping[str, Any] = field(default_factory=dict)
    facts: Mapping[str, Any] = field(default_factory=dict)
    is_incremental: bool = False
    is_empty: bool = False


class BackupSource(ABC):
    """Base class of components whose data takes part in `af backup`, `af restore` and scheduled backups.

    A source has items with names. Each backup of an item is one file, whose checksum is stored and verified.

    Attributes:
        kind: the folder of its backups, in lower case, such as ``notes``.
        is_per_node: whether each node has data of its own, as one item with the name of the node. Otherwise, the nodes
            share the items, and one of them makes each backup.
    """

    kind: ClassVar[str]
    is_per_node: ClassVar[bool] = False
    is_private: ClassVar[bool] = False  # whether no other route of the node serves its data
    is_unused = False  # whether it has turned out to have nothing to back up

    async def list_names(self) -> Sequence[str]:
        """Return the names of the items that the nodes share. By default, there is one with the name of the kind."""
        return [self.kind]

    @abstractmethod
    async def write(self, name: str, position: Mapping[str, Any] | None, path: Path) -> BackupContent:
        """Write the backup of an item into a new file.

        Args:
            name: the name of the item.
            position: that of the backup before, if the changes since then are enough. Everything is always right.
            path: the file.
        """

    @abstractmethod
    async def can_restore(self, name: str) -> bool:
        """Return whether a restore under a name would overwrite nothing."""

    @abstractmethod
    async def restore(self, name: str, files: Sequence[Path], facts: Mapping[str, Any]) -> Sequence[str] | None:
        """Restore an item, and return notes for the operator, if there are any.

        Args:
            name: its name, which may be a new one.
            files: temporary copies of a full backup and of the incremental ones after it.
            facts: the facts of the newest one.
        """

    @classmethod
    async def check(cls, name: str, files: Sequence[Path], facts: Mapping[str, Any]) -> Sequence[str]:
        """Return the faults of a backup whose checksums are right. `af backup check` calls this without a node.

        The arguments are those of `restore`. The folder of the files is temporary, and may be used for more files.
        """
        return []

    def is_available(self, name: str) -> bool:
        """Return whether this node can back a shared item up as well as any other node."""
        return True

    def estimate_size(self, name: str) -> int:
        """Return about how many bytes a full backup has, so that it does not fill the disk; 0 if that is unknown."""
        return 0

    async def replace_rows(self, name: str, files: Sequence[Path], table: str) -> Sequence[str]:
        """Give a written table, or all for ``*``, the rows in the backup of a log, and return notes."""
        raise UserError(f"{self.kind}/{name} is not the log of written tables, so it replaces nothing.")

    async def check_majority(self) -> None:
        """Raise `ServiceUnavailableError` if the names may be incomplete, because the cluster cannot decide."""
        return

    def is_deleted(self, name: str) -> bool:
        """Return whether an item is known to be gone, so that its failed backup is not tried again."""
        return False

    async def list_deleted_ids(self) -> set[str]:
        """Return the ids of the databases or tables that users have deleted, as this node knows them."""
        return set()

    async def expect_nodes(self, name: str, facts: Mapping[str, Any], notes: list[str]) -> list[str]:
        """Prepare a restored item for the nodes that have yet to join a new cluster, and return the valid notes."""
        return notes


def choose_sql_kind(database: str) -> str:
    """Return the kind of the backups of a SQLite database, given its name in the section ``sql``.

    >>> [choose_sql_kind(name) for name in ("sql", "crm", "CRM")]
    ['sql-main', 'sql-db-crm', 'sql-id-43524d']
    """
    if database == "sql":
        return SQLITE
    return kind if KIND.fullmatch(kind := f"sql-db-{database}") else f"sql-id-{database.encode().hex()[-56:]}"


def is_file_kind(kind: str) -> bool:
    """Return whether the backups of a kind are files of one node, which are restored before the node opens them."""
    return kind in ("nodes", SQLITE) or kind.startswith(("sql-db-", "sql-id-"))


def compare_counts(facts: Mapping[str, Any], found: Mapping[str, int]) -> list[str]:
    """Return the counts that are not those of the backup, in words."""
    return [
        f"it has {count:,} {name}, and the backup had {facts[name]:,}"
        for name, count in found.items()
        if count != facts[name]
    ]
