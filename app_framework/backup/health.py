"""Health indicator of scheduled backups."""

from __future__ import annotations

from app_framework.backup.schedule import BackupSchedule
from app_framework.boot import Health, HealthIndicator


class BackupHealth(HealthIndicator):
    """DOWN while something has no backup since it was due, and UNKNOWN while backups of a lost file are retained."""

    reveals_data = True

    def __init__(self, schedule: BackupSchedule) -> None:
        self._schedule = schedule

    def health(self) -> Health:
        """Return the state with the next due time, and the newest backup of each item that this node knows."""
        following = self._schedule.next_due()
        details: dict[str, object] = {
            "next": following[0].isoformat() if following else None,
            "newest": {
                "/".join(item): backup.time.isoformat() for item, backup in sorted(self._schedule.newest.items())
            },
        }
        if overdue := self._schedule.overdue():
            reasons = "; ".join(f"{name}: {why}" for name, why in sorted(overdue.items()))
            return Health.down(f"backups are overdue: {reasons}", **details)
        if former := [
            description for descriptions in self._schedule.former_files.copy().values() for description in descriptions
        ]:
            advice = "Such a backup never expires. When you no longer need it, delete its folder and the earlier ones"
            return Health.unknown(reason=". ".join([*former[-10:], advice]), **details)
        return Health.up(**details)
