"""The masks and states of data cubes as a source of backups."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import Any, override

from app_framework.backup.errors import (
    NothingToBackUpError,
)
from app_framework.backup.source import BackupContent, BackupSource, compare_counts
from app_framework.cluster.store.majority import check_majority
from app_framework.cluster.store.sqlite import LocalConsensusStore
from app_framework.distribution.backup.content import CubeRegistry, facts_of

CUBES = "cubes"
"""The name of the cluster metadata of distributed cubes, which is the only item of the kind ``cluster``."""


class CubeBackups(BackupSource):
    """Backs up the cluster metadata of the distributed cubes of all nodes."""

    kind = "cluster"

    def __init__(self, find_registry: Callable[[], CubeRegistry]) -> None:
        self._find_registry = find_registry

    @override
    async def list_names(self) -> Sequence[str]:
        return [] if await self._find_registry().is_empty() else [CUBES]

    @override
    async def write(self, name: str, position: Mapping[str, Any] | None, path: Path) -> BackupContent:
        _check_name(name)
        return await self._find_registry().write(position, path)

    @override
    async def can_restore(self, name: str) -> bool:
        _check_name(name)
        return True  # a restore keeps what was decided here

    @override
    async def restore(self, name: str, files: Sequence[Path], facts: Mapping[str, Any]) -> Sequence[str]:
        return await self._find_registry().restore(files[0])

    @override
    async def expect_nodes(self, name: str, facts: Mapping[str, Any], notes: list[str]) -> list[str]:
        await self._find_registry().require_restored()
        return []  # no total is without their rows now

    @classmethod
    @override
    async def check(cls, name: str, files: Sequence[Path], facts: Mapping[str, Any]) -> Sequence[str]:
        cubes = CubeRegistry(LocalConsensusStore(None), "check", has_cubes=False)
        try:
            await cubes.restore(files[0])
            return compare_counts(facts, facts_of(await cubes.read()))
        finally:
            await cubes.store.close()

    @override
    async def check_majority(self) -> None:
        await check_majority(self._find_registry().store)


def _check_name(name: str) -> None:
    if name != CUBES:
        raise NothingToBackUpError(f"the cluster has no {name!r}; its distributed cubes are called {CUBES!r}")
