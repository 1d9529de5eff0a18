"""The record in which a cluster keeps its installation for backups."""

from __future__ import annotations

import asyncio
from typing import override

from app_framework._internal.files.recovery import ClusterInstallation
from app_framework.cluster.errors import NoQuorumError
from app_framework.cluster.node import ClusterNode
from app_framework.cluster.node_store import NodeConsensusStore
from app_framework.cluster.store.majority import STORE_TIMEOUT_S
from app_framework.cluster.store.records import change_record

KEY = "folders.installation"
"""All releases know that entries with this prefix have no user content, and that nodes write them again."""


class InstallationRecord(ClusterInstallation):
    """The installation in the consensus store."""

    def __init__(self, node: ClusterNode) -> None:
        self._node = node
        self._store = NodeConsensusStore(node)

    @property
    @override
    def uid(self) -> str:
        return self._node.cluster_uid

    @property
    @override
    def is_joined(self) -> bool:
        session = self._node.agent.session
        return session is not None and session.registry_store.is_copied and self._node.ready_reason() is None

    @override
    def read(self) -> bytes | None:
        return next((entry.value for entry in self._store.known(KEY)), None)

    @override
    async def propose(self, record: bytes) -> bytes:
        if reason := self._node.ready_reason():
            raise NoQuorumError(reason)
        try:
            async with asyncio.timeout(STORE_TIMEOUT_S):
                entry = await change_record(self._store, KEY, lambda found: found.value if found else record)
        except TimeoutError:
            raise NoQuorumError(f"the voting nodes did not respond within {STORE_TIMEOUT_S:g} s") from None
        assert entry is not None
        return entry.value

    @override
    async def write(self, record: bytes) -> None:
        await change_record(self._store, KEY, lambda _: record)
