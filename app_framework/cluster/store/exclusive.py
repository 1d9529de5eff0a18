"""A local consensus store that reserves its folder, because the files beside it have only one writer."""

from __future__ import annotations

from pathlib import Path
from typing import override

from app_framework.cluster.errors import ClusterDataError, StorageInUseError
from app_framework.cluster.identity import lock_folder
from app_framework.cluster.store.sqlite import LocalConsensusStore


class ExclusiveStore(LocalConsensusStore):
    """The metadata of a folder with databases or tables, which no other process may open meanwhile.

    Raises:
        StorageInUseError: another process uses the folder.
    """

    def __init__(self, path: Path) -> None:
        try:
            self._folder_lock = lock_folder(path.parent)
        except ClusterDataError as error:
            action = (
                "Keyed tables and documents belong to one process. Stop that one, or give each its own app.data-dir. "
                "To share the data, also join them in a cluster (cluster.peers), or keep it in the database of sql.url"
            )
            raise StorageInUseError(error.path, error.reason, action) from None
        try:
            super().__init__(path)
        except BaseException:
            self._folder_lock.close()
            raise

    @override
    def close_now(self) -> None:
        super().close_now()
        self._folder_lock.close()
