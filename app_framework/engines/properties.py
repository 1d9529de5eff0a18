"""Settings of engines, in the section ``engines``."""

from __future__ import annotations

import importlib.util
from datetime import timedelta

from pydantic import field_validator, model_validator

from app_framework._internal.installation import install_command
from app_framework.boot import ConfigProperties, Duration, Field, SecretStr
from app_framework.engines.engine import REFRESH_S, EngineSettings

SECTION = "engines"


class EngineProperties(ConfigProperties):
    """An engine that has the rows of tables."""

    url: str = Field(
        pattern="^(clickhouses?|chdb|spark)://",
        description="Address of ClickHouse: `clickhouses://reader@ch.example.com:8443/ops` with TLS, `clickhouse://` "
        "without, or `chdb:///FOLDER` for its library in this process. `spark://spark.example.com:15002` is a Connect "
        "server of Spark.",
    )
    password: SecretStr | None = Field(
        default=None, description="Password of the user in `url`, or the token of the Connect server."
    )
    refresh: Duration = Field(
        default=timedelta(seconds=REFRESH_S),
        gt=timedelta(0),
        description="How long results are cached. Changes in the engine become visible after this time.",
    )
    max_rows_read: int | None = Field(
        default=None,
        ge=1,
        description="Maximum number of rows that one query may read in the engine. Larger queries are rejected.",
    )

    @field_validator("url")
    @classmethod
    def _is_installed(cls, url: str) -> str:
        client, starter = ("pyspark", "spark") if url.startswith("spark:") else ("clickhouse_connect", "clickhouse")
        if importlib.util.find_spec(client) is None:
            command = install_command(f"app-framework-starter-{starter}")
            raise ValueError(f"needs {client}, which is not installed: {command}")
        return url

    @model_validator(mode="after")
    def _has_limit(self) -> EngineProperties:
        if self.url.startswith("spark:") and self.max_rows_read is not None:
            raise ValueError("has `max-rows-read`, which Spark does not know. Leave it out")
        return self

    def settings(self, name: str) -> EngineSettings:
        """Return the settings of the engine under its name."""
        password = self.password.get_secret_value() if self.password is not None else ""
        return EngineSettings(name, self.url, password, self.refresh.total_seconds(), self.max_rows_read or 0)


class EnginesProperties(ConfigProperties, prefix=""):
    """Engines by name."""

    engines: dict[str, EngineProperties] = Field(
        default_factory=dict,
        description="Engines with the rows of tables. A table names one in `source.engine`.",
    )
