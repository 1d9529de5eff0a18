"""Settings of keyed tables: the section ``tables``."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Literal

from pydantic import field_validator, model_validator

from app_framework.boot import ConfigProperties, Field
from app_framework.errors import UserError
from app_framework.storage.names import check_names
from app_framework.tables import defaults

if TYPE_CHECKING:
    from app_framework.tables.record import TableSettings


class KeyedTableProperties(ConfigProperties):
    """A keyed table that is created if it does not exist."""

    copies: int = Field(defaults.COPIES, ge=1, le=100, description="The number of nodes that have each entry.")
    partitions: int = Field(
        defaults.PARTITIONS, ge=1, le=1024, description="The number of parts into which the keys are divided."
    )
    ack: Literal["all"] | int = Field(
        defaults.ACK,
        description="The copies that have a write when it is acknowledged. Fewer need `on-split: available`.",
    )
    on_split: Literal["consistent", "available"] = Field(
        defaults.ON_SPLIT,
        description="Which side of a network partition stays available: the one with a majority of the "
        "cluster, or both. "
        "Then, entries that both have changed are in conflict.",
    )
    policy: Literal["partitioned", "consensus"] = Field(
        defaults.POLICY, description="`consensus` stores a small table in the consensus store."
    )
    columns: dict[str, str] = Field(
        default_factory=dict, description="Types by field, if all values are objects with the same fields."
    )
    conflicts: Any = Field(
        defaults.CONFLICTS,
        description="With `on-split: available`: manual, latest, {node: A}, {union: value} or {function: NAME}.",
    )
    storage: Literal["disk", "memory"] = Field(
        defaults.STORAGE, description="Entries in `memory` are lost when all nodes with a copy have stopped."
    )

    purge: bool = Field(False, description="Whether this node accepts `purge`, which removes all entries.")

    @property
    def settings(self) -> TableSettings:
        """The settings of the table."""
        from app_framework.tables.record import TableSettings

        return TableSettings(
            self.copies,
            self.partitions,
            self.storage,
            self.ack,
            self.on_split,
            self.policy,
            self.columns,
            self.conflicts,
        )

    @model_validator(mode="after")
    def _fits_together(self) -> KeyedTableProperties:
        try:
            self.settings.check()
        except UserError as error:
            raise ValueError(str(error)) from None
        return self


class TablesProperties(ConfigProperties, prefix=""):
    """The keyed tables by name."""

    tables: dict[str, KeyedTableProperties] = Field(
        default_factory=dict, description="Keyed tables by name. `entries` exists without being declared."
    )

    @field_validator("tables")
    @classmethod
    def _have_names(cls, tables: dict[str, KeyedTableProperties]) -> dict[str, KeyedTableProperties]:
        return check_names(tables, "table")
