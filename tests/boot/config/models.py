"""Settings classes that several tests bind."""

from __future__ import annotations

from enum import Enum
from typing import Literal

from pydantic import field_validator

from app_framework.boot.config.properties import (
    ConfigGlob,
    ConfigPath,
    ConfigProperties,
    DataSize,
    Duration,
    Field,
    SecretStr,
)


class Colour(Enum):
    RED = "red"
    GREEN = "green"


class EverythingProperties(ConfigProperties, prefix="everything"):
    count: int = 0
    ratio: float = 0
    on: bool = False
    name: str = ""
    colour: Colour = Colour.RED
    mode: Literal["fast", "exact"] = "fast"
    wait: Duration = Field(default="1s")
    size: DataSize = Field(default="1KB")
    size_or_auto: DataSize | Literal["auto"] = "auto"
    path: ConfigPath | None = None
    glob: ConfigGlob | None = None
    many: list[int] = Field(default=[], max_length=2)
    map_: dict[str, int] = Field(default={})
    one_or_many: int | list[int] = 0
    secret: SecretStr | None = Field(default=None, min_length=8)
    api_key: str | None = Field(default=None, max_length=3)
    port: int = Field(default=1, gt=0, le=65535)
    even: int = 0
    word: str = Field(default="a", pattern="^[a-z]+$")
    cell: str | None = Field(default=None, pattern="^[A-Z]+[0-9]+$", description="Column and row of a cell: `B3`.")

    @field_validator("even")
    @classmethod
    def _check_even(cls, value: int) -> int:
        if value % 2:
            raise ValueError("must be even")
        return value


class ManagementProperties(ConfigProperties, prefix="management"):
    enabled: bool = True


class HealthProperties(ConfigProperties, prefix="management.endpoint.health"):
    show: Literal["always", "never"] = "never"


class RecursiveProperties(ConfigProperties, prefix="recursive"):
    children: dict[str, RecursiveProperties] = Field(default={})
    some_size: int = 0
