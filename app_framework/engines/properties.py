"""Settings of engines, in the section ``engines``."""

from __future__ import annotations

import importlib.util
from datetime import timedelta
from typing import Literal

from pydantic import field_validator, model_validator

from app_framework._internal.installation import install_command
from app_framework.boot import ConfigProperties, Duration, Field, SecretStr
from app_framework.engines.engine import CONNECTIONS_MAX, REFRESH_S, EngineSettings

SECTION = "engines"
_CLIENTS = {
    "postgres": ("PostgreSQL", "sql", ("psycopg", "sqlalchemy", "sqlglot")),
    "spark": ("Spark", "spark", ("pyspark",)),
    "": ("ClickHouse", "clickhouse", ("clickhouse_connect",)),
}
"""The name, starter and libraries of each engine, by the beginning of its address."""
_OWN_SETTINGS = {"max_rows_read": "ClickHouse", "connections": "PostgreSQL", "row_security": "PostgreSQL"}


class EngineProperties(ConfigProperties):
    """An engine that has the rows of tables."""

    url: str = Field(
        pattern=r"^(postgres|postgresql(\+psycopg)?|clickhouses?|chdb|spark)://",
        description="Address of PostgreSQL, written like `sql.url`: `postgresql://reader@replica.example.com/shop`. "
        "ClickHouse has `clickhouses://reader@ch.example.com:8443/ops` with TLS, `clickhouse://` without, or "
        "`chdb:///FOLDER` for its library in this process. `spark://spark.example.com:15002` is a Connect server of "
        "Spark.",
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
        description="Maximum number of rows that one query may read in ClickHouse. Larger queries are rejected.",
    )
    connections: int = Field(
        default=CONNECTIONS_MAX,
        ge=1,
        le=1_000,
        description="Maximum number of queries that run in PostgreSQL at the same time. Further ones wait. The health "
        "check may open one more connection.",
    )
    row_security: Literal["refuse", "apply"] = Field(
        default="refuse",
        description="What happens if row-level security of PostgreSQL restricts the user in `url`: `refuse` makes it "
        "an error, and with `apply`, cubes have only the rows that the policies admit.",
    )

    @field_validator("url")
    @classmethod
    def _is_installed(cls, url: str) -> str:
        _, starter, libraries = _find_client(url)
        for library in libraries:
            if importlib.util.find_spec(library) is None:
                command = install_command(f"app-framework-starter-{starter}")
                raise ValueError(f"needs {library}, which is not installed: {command}")
        if starter == "sql":
            from app_framework.sql.database import read_address

            read_address(url)
        return url

    @model_validator(mode="after")
    def _has_own_settings(self) -> EngineProperties:
        engine = _find_client(self.url)[0]
        for name, owner in _OWN_SETTINGS.items():
            if owner != engine and getattr(self, name) != type(self).model_fields[name].default:
                raise ValueError(f"has `{name.replace('_', '-')}`, which {engine} does not know. Leave it out")
        return self

    def settings(self, name: str) -> EngineSettings:
        """Return the settings of the engine under its name."""
        return EngineSettings(
            name,
            self.url,
            self.password.get_secret_value() if self.password is not None else "",
            self.refresh.total_seconds(),
            self.max_rows_read or 0,
            self.connections,
            applies_policies=self.row_security == "apply",
        )


def _find_client(url: str) -> tuple[str, str, tuple[str, ...]]:
    return next(client for beginning, client in _CLIENTS.items() if url.startswith(beginning))


class EnginesProperties(ConfigProperties, prefix=""):
    """Engines by name."""

    engines: dict[str, EngineProperties] = Field(
        default_factory=dict,
        description="Engines with the rows of tables. A table names one in `source.engine`.",
    )
