"""The settings of NYC Ops."""

from __future__ import annotations

from app_framework import ConfigProperties, Field


class OpsProperties(ConfigProperties, prefix="ops"):
    """The section `ops` of the configuration. A misspelt key or a wrong value stops the start."""

    cube: str = Field(default="flights", description="The cube that has the flights of all airports.")
    max_delay: float = Field(default=15, gt=0, description="The average delay in minutes that causes an alert.")
