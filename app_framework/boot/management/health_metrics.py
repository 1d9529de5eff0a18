"""Meters for the health of each component, and for the space on its disks."""

from __future__ import annotations

import asyncio
from functools import partial

from app_framework.boot.management.builtin_health import DiskSpaceHealth
from app_framework.boot.management.health import Status
from app_framework.boot.management.health_service import HealthService
from app_framework.boot.management.metrics import Metrics


def add_health_metrics(metrics: Metrics, health: HealthService) -> None:
    """Add a gauge for each component and status. Reading them runs the indicators."""
    statuses: dict[str, Status] = {}

    async def check(component: str) -> None:
        if report := await health.check(component):
            statuses[component] = report.status

    def read(component: str, status: Status) -> float | None:
        return float(statuses[component] == status) if component in statuses else None

    about = "1 for the status that a component has, 0 for the others."
    for name in health.names:
        metrics.before_reading("health.", partial(check, name))
        for status in Status:
            metrics.gauge(
                "health.status", partial(read, name, status), about, labels={"component": name, "status": status}
            )


def add_disk_metrics(metrics: Metrics, disks: DiskSpaceHealth) -> None:
    """Add gauges for each watched folder, including those that are added later."""
    sizes: dict[tuple[str, str], int] = {}

    def add_gauges(path: str) -> None:
        for name, about in (("disk.free", "Free space on a folder's disk."), ("disk.total", "Size of that disk.")):
            metrics.gauge(name, partial(sizes.get, (name, path)), about, labels={"path": path}, unit="bytes")

    async def measure() -> None:
        for path, usage in (await asyncio.to_thread(disks.measure)).items():
            sizes["disk.free", path] = usage.free
            sizes["disk.total", path] = usage.total
            add_gauges(path)

    for folder in disks.folders:
        add_gauges(str(folder))
    metrics.before_reading("disk.", measure)
