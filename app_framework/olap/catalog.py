"""Catalogs of cubes, and the sources that add cubes to those of the database."""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from types import MappingProxyType
from typing import TYPE_CHECKING

from app_framework.olap.interfaces import Queryable

if TYPE_CHECKING:
    from app_framework.database import Database
    from app_framework.database.errors import ModelProblem
    from app_framework.olap.cube import Cube
    from app_framework.olap.interfaces import WriteForwarder
    from app_framework.olap.model.cube_model import CubeModel
    from app_framework.olap.model.definition import WholeDefinition


class Catalog:
    """Cubes under one name. A cube may be in several catalogs."""

    def __init__(self, name: str, cubes: Iterable[Queryable]) -> None:
        self.name = name
        self.cubes: Mapping[str, Queryable] = MappingProxyType({cube.name: cube for cube in cubes})

    def discovery(
        self, describe: Callable[[Queryable], Mapping[str, object]] = lambda cube: cube.discovery()
    ) -> dict[str, object]:
        """Describe the catalog and its cubes."""
        return {"name": self.name, "cubes": [describe(cube) for cube in self.cubes.values()]}

    def with_cubes(self, cubes: Mapping[str, Queryable]) -> Catalog:
        """Return a catalog of this name with other cubes."""
        catalog = Catalog(self.name, ())
        catalog.cubes = cubes
        return catalog

    def __repr__(self) -> str:
        return f"<Catalog {self.name!r}: {', '.join(self.cubes)}>"


class CubeSource(ABC):
    """A source of cubes that are not built over the manager's database, and may need cubes that are.

    The manager finds components of this type. Changes of the configured cubes do not affect the cubes of a source.
    """

    @property
    @abstractmethod
    def cubes(self) -> Sequence[Queryable]:
        """The cubes of this source."""

    @property
    def needs(self) -> Mapping[str, Sequence[str | int]]:
        """The cubes of the database that this source needs, by name, each with the configuration path that names it."""
        return {}

    def about(self, cube: str) -> Mapping[str, object]:
        """Return additions to the description of a cube."""
        return {}

    def list_wholes(self) -> Sequence[WholeDefinition]:
        """Return the cubes with `parts` that this source serves."""
        return ()

    def check_models(self, models: Sequence[CubeModel], database: Database) -> Sequence[ModelProblem]:
        """Return the reasons why this source cannot work with new cubes of the database."""
        return ()

    def list_used_columns(self, cube: str, table: str) -> Collection[str] | None:
        """Return the columns of a table that one of its cubes is known to use, None if it does not have the table."""
        return None

    def find_forwarder(self, cube: str) -> WriteForwarder | None:
        """Return the sender of the writes through a cube of the database, if other nodes need them too."""
        return None

    def take_over(self, cubes: Sequence[Cube]) -> Mapping[str, Queryable]:
        """Return the cubes that serve queries instead of some cubes of the database, by name."""
        return {}
