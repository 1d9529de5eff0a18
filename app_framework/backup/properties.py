"""Settings of backups: the section ``backup``."""

from __future__ import annotations

import re

from pydantic import field_validator

from app_framework.boot import ConfigGlob, ConfigProperties, Duration, Field
from app_framework.boot.schedule import Schedule


class BackupProperties(ConfigProperties, prefix="backup"):
    """Backups on a schedule."""

    to: ConfigGlob = Field(
        "",
        description="A folder that all nodes reach, or `s3://BUCKET/PREFIX?region=REGION`. If unset, no backups "
        "are scheduled.",
    )
    full: str = Field("0 1 * * 0", description="Cron schedule for full backups. Default: Sundays at 1:00.")
    incremental: str = Field(
        "0 * * * *", description="Cron schedule for incremental backups. Default: hourly; empty for none."
    )
    zone: str = Field("UTC", description="Time zone of the schedules, such as Europe/Vienna.")
    keep: Duration = Field(
        "30d",
        description="Any time within this period can be restored. Older backups are removed.",
    )

    @field_validator("full", "incremental")
    @classmethod
    def _is_schedule(cls, text: str) -> str:
        if text:
            Schedule.of(None, text, "UTC")
        return text

    @field_validator("zone")
    @classmethod
    def _is_zone(cls, name: str) -> str:
        Schedule.of(None, "0 0 * * *", name)
        return name

    @property
    def address(self) -> str:
        """The folder or the bucket."""
        return re.sub(r"\[([*?[])\]", r"\1", self.to)  # a pattern has escaped characters

    def schedule(self, cron: str) -> Schedule | None:
        """Return the schedule of a setting; None for an empty one."""
        return Schedule.of(None, cron, self.zone) if cron else None
