"""The health indicators of every application: ping, liveness, readiness and disk space."""

from __future__ import annotations

import shutil
from pathlib import Path

from app_framework._internal.files.disk import nearest_existing
from app_framework.boot.management.availability import Availability, LivenessState, ReadinessState
from app_framework.boot.management.health import Health, HealthIndicator

DISK_FREE_MIN = 10 * 1024 * 1024
"""The free space in bytes below which the status is DOWN, because databases and logs are about to fail."""


class PingHealth(HealthIndicator):
    """Reports UP whenever the application can respond."""

    async def health(self) -> Health:
        """Return UP."""
        return Health.up()


class LivenessStateHealth(HealthIndicator):
    """Reports the liveness of the process."""

    def __init__(self, availability: Availability) -> None:
        self._liveness = availability.liveness

    async def health(self) -> Health:
        """Return UP while it is CORRECT, else DOWN with the reasons."""
        state = self._liveness.state
        reasons = dict(self._liveness.reasons)
        return Health.up() if state is LivenessState.CORRECT else Health.down(_joined(reasons))


class ReadinessStateHealth(HealthIndicator):
    """Reports the readiness of the application."""

    def __init__(self, availability: Availability) -> None:
        self._readiness = availability.readiness

    async def health(self) -> Health:
        """Return UP while traffic is accepted, else OUT_OF_SERVICE with the reasons."""
        state = self._readiness.state
        reasons = dict(self._readiness.reasons)
        if state is ReadinessState.ACCEPTING_TRAFFIC:
            return Health.up()
        return Health.out_of_service(_joined(reasons))


class DiskSpaceHealth(HealthIndicator):
    """Reports the free space of disks. A starter that stores data adds its folder with `watch`.

    Args:
        path: a folder on a disk. It does not have to exist yet.
        free_min: the free space in bytes below which the status is DOWN.
    """

    def __init__(self, path: Path, free_min: int = DISK_FREE_MIN) -> None:
        self.folders = {path.absolute()}
        self._free_min = free_min

    def watch(self, folder: Path) -> None:
        """Add the disk of another folder."""
        self.folders = {*self.folders, folder.absolute()}

    def health(self) -> Health:
        """Return the disk with the least free space. This may block on a network disk."""
        usages = self.measure()
        path, usage = min(usages.items(), key=lambda item: item[1].free)
        details: dict[str, object] = {
            "total": usage.total,
            "free": usage.free,
            "threshold": self._free_min,
            "path": path,
            "folders": {folder: disk.free for folder, disk in usages.items()},
        }
        if usage.free >= self._free_min:
            return Health.up(**details)
        return Health.down(f"the disk of {path} is full; free up some space", **details)

    def measure(self) -> dict[str, shutil._ntuple_diskusage]:
        """Return the use of the disk of each folder."""
        return {str(folder): shutil.disk_usage(nearest_existing(folder)) for folder in sorted(self.folders)}


def _joined(reasons: dict[str, str]) -> str:
    return "; ".join(f"{owner}: {reason}" for owner, reason in sorted(reasons.items()))
