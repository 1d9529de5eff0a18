"""Settings of backups: the section ``backup``."""

from __future__ import annotations

import re
from datetime import timedelta

from pydantic import ValidationInfo, field_validator

from app_framework.boot import ConfigProperties, Duration, Field
from app_framework.boot.config.properties import ConfigGlob
from app_framework.boot.tasks.schedule import Schedule


class BackupProperties(ConfigProperties, prefix="backup"):
    """Backups on a schedule, and the restore of a new node."""

    to: ConfigGlob = Field(
        "",
        validate_default=False,  # which would make it the working folder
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
        description="Any time within this period can be restored. Older backups are removed, unless `keep-daily`, "
        "`keep-weekly` or `keep-monthly` keeps them.",
    )
    keep_daily: Duration | None = Field(None, description="One backup per day is kept for this long, such as `30d`.")
    keep_weekly: Duration | None = Field(None, description="One backup per week is kept for this long.")
    keep_monthly: Duration | None = Field(None, description="One backup per month is kept for this long.")
    restore_from: ConfigGlob = Field(
        "",
        validate_default=False,
        description="Folder or bucket from which a node with an empty data folder restores its data during the start. "
        "Same as `--restore-from`.",
    )
    restore_installation: str = Field(
        "", description="Installation to restore, if `restore-from` has several. Same as `--installation`."
    )

    @field_validator("keep_daily", "keep_weekly", "keep_monthly")
    @classmethod
    def _is_longer_than_keep(cls, period: timedelta | None, info: ValidationInfo) -> timedelta | None:
        if period is not None and "keep" in info.data and period <= info.data["keep"]:
            raise ValueError(
                "it must be longer than backup.keep, within which all backups are kept. Write a period such as 90d, "
                "or shorten backup.keep"
            )
        return period

    @field_validator("restore_installation")
    @classmethod
    def _has_address(cls, id_: str, info: ValidationInfo) -> str:
        if id_ and not info.data.get("restore_from"):
            raise ValueError("it has no effect without --restore-from ADDRESS")
        return id_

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
        return _unescape(self.to)

    @property
    def restore_address(self) -> str:
        """The folder or the bucket of `restore_from`."""
        return _unescape(self.restore_from)

    def schedule(self, cron: str) -> Schedule | None:
        """Return the schedule of a setting; None for an empty one."""
        return Schedule.of(None, cron, self.zone) if cron else None


def _unescape(pattern: str) -> str:
    return re.sub(r"\[([*?[])\]", r"\1", pattern)
