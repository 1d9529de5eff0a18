"""Settings of relational databases, in the section ``sql``."""

from __future__ import annotations

from datetime import timedelta
from typing import Annotated, Literal

from pydantic import AfterValidator, model_validator

from app_framework.boot import ConfigPath, ConfigProperties, Duration, Field, SecretStr
from app_framework.sql import defaults

SECTION = "sql"
MAIN = "sql"
"""The name of the database that the section itself describes."""
RESERVED = {MAIN, "engine", "session"}
"""The names by which components select the main database."""


def _known_address(value: str) -> str:
    from app_framework.sql.database import read_address

    read_address(value)
    return value


class ConnectionProperties(ConfigProperties):
    """One relational database."""

    url: Annotated[str, AfterValidator(_known_address)] | None = Field(
        default=None,
        description="Address, such as `postgresql://shop@db.example.com/shop?sslmode=verify-full` or "
        "`sqlite:///data/shop.db`.",
    )
    password: SecretStr | None = Field(default=None, description="Password of the user in `url`.")
    pool_size: int = Field(
        default=defaults.POOL_SIZE,
        ge=1,
        description="Number of connections per node for all work, counted separately for sync and async functions.",
    )
    pool_reserve: int = Field(
        default=defaults.POOL_RESERVE,
        ge=0,
        description="Number of further connections for second transactions and `@after_commit` listeners that find "
        "the pool full, one for each depth of nesting. With 0, `pool-size` is a strict maximum.",
    )
    pool_timeout: Duration = Field(
        default=timedelta(seconds=defaults.POOL_TIMEOUT_S),
        description="Time to wait for a free connection, after which a request gets 503, and for a new one.",
    )
    disposable: bool = Field(
        default=False,
        description="Whether the node begins with a new SQLite file if this one is lost or damaged. For caches on "
        "scratch disks. The loss of a database on a server never refuses a start.",
    )
    migrate: Literal["on-start", "check", "never"] = Field(
        default="on-start",
        description="Whether pending migrations are applied at startup, or make startup fail.",
    )
    migrations: ConfigPath | None = Field(
        default=None,
        description="Folder of the migrations. Default: `migrations` next to the application's module, and "
        "`migrations/crm` for the database `crm`.",
    )
    migration_lock_wait: Duration = Field(
        default=timedelta(seconds=defaults.MIGRATION_LOCK_WAIT_S),
        description="How long a migration keeps trying to lock tables that other transactions use.",
    )
    slow_statement: Duration = Field(
        default=timedelta(seconds=defaults.SLOW_STATEMENT_S),
        description="Statements that take longer are logged, without their parameters; 0 logs none.",
    )


class SqlProperties(ConnectionProperties, prefix=SECTION):
    """Relational databases of the application."""

    databases: dict[str, ConnectionProperties] = Field(
        default_factory=dict,
        description="Additional databases by name. `crm: AsyncSession` receives the session of the database `crm`.",
    )

    keep_changes: Duration = Field(
        default="1d",
        description="How long the records of changed rows are kept, for tables with `follows`. A node that was "
        "away for longer compares all rows.",
    )

    @model_validator(mode="after")
    def _check(self) -> SqlProperties:
        if self.model_fields_set and self.url is None and not self.databases:
            raise ValueError("has no `url`. Set sql.url, such as postgresql://db.example.com/shop")
        for name, database in self.databases.items():
            if name in RESERVED:
                raise ValueError(f"must not call a database {name!r}, which stands for that of sql.url")
            if database.url is None:
                raise ValueError(f"has a database {name!r} without `url`. Set sql.databases.{name}.url")
        return self

    @property
    def by_name(self) -> dict[str, ConnectionProperties]:
        """All databases by name, the main one first."""
        return ({MAIN: self} if self.url is not None else {}) | self.databases


def section_of(name: str) -> str:
    """Return the section that describes a database.

    >>> section_of(MAIN), section_of("crm")
    ('sql', 'sql.databases.crm')
    """
    return SECTION if name == MAIN else f"{SECTION}.databases.{name}"
