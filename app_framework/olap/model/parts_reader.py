"""Reading of a cube with `parts`: each part becomes an ordinary cube, and the rest describes how they are combined."""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping
from dataclasses import replace

from app_framework.database.errors import ModelProblem
from app_framework.errors import near_matches
from app_framework.olap.model.definition import (
    ConfigurationPath,
    CubeDefinition,
    DimensionDefinition,
    PartOf,
    WholeDefinition,
)
from app_framework.olap.model.reader import TEXTS, DimensionReader, ShapeReader, lacks

SHARED_MEASURES = "shared-measures"
WHOLE_KEYS = ("parts", "dimensions", "measures", "replication", SHARED_MEASURES, *TEXTS)
REPLICATIONS = ("on-slicer", "always", "never")
_NO_TIME_ZONE = "a cube with `parts` has no time zone of its own. Remove it, and give queries a `time-zone`."

ReadCube = Callable[[str, object, str, ConfigurationPath, ConfigurationPath, str | None], CubeDefinition | None]
"""Reads an ordinary cube, given its name, its document, its base table, their places, and its schema."""


class PartsReader(ShapeReader):
    """Reads cubes with `parts`."""

    def __init__(self, problems: list[ModelProblem], read_cube: ReadCube) -> None:
        super().__init__(problems)
        self._read_cube = read_cube

    def read(
        self, name: str, document: Mapping[str, object], path: ConfigurationPath, schema: str
    ) -> tuple[WholeDefinition, list[CubeDefinition]]:
        """Return the whole, and those of its parts that can be read."""
        entries = self.mapping(self._without_time_zone(document, path), path, "a cube with `parts`", WHOLE_KEYS)
        bodies = self.entries(entries, "parts", path)
        if lacks(document, "parts"):
            text = f"cube {name!r} has no parts. Write one for each fact table: `sales: {{base: …, measures: …}}`."
            self.add((*path, "parts"), "PARTS_REQUIRED", text, of_key=True)
        read = (self._read_part(part, body, (*path, "parts", part), schema) for part, body in bodies.items())
        parts = [part for part in read if part is not None]
        dimensions = self.entries(entries, "dimensions", path)
        measured = {key: body for key, body in dimensions.items() if _has_measured_level(key, body)}
        shared = {key: body for key, body in dimensions.items() if key not in measured}
        bases = tuple((part.name, part.base) for part in parts)
        part_of = PartOf(name, bases, shared_measures=self._read_shared_measures(entries, path), path=path)
        parts = [replace(part, part_of=self._share(part_of, part.name, shared, path, bodies)) for part in parts]
        replication = entries.get("replication", REPLICATIONS[0])
        if replication not in REPLICATIONS:
            self.add((*path, "replication"), "INVALID_SHAPE", f"`replication` is one of {', '.join(REPLICATIONS)}.")
        measures = self.entries(entries, "measures", path)
        caption, description = (self.text(entries, key, path) for key in TEXTS)
        whole = WholeDefinition(
            name, tuple(bodies), path, schema, measures, measured, str(replication), caption, description
        )
        return whole, parts

    def _read_shared_measures(self, entries: Mapping[str, object], path: ConfigurationPath) -> tuple[str, ...]:
        names = entries.get(SHARED_MEASURES, ())
        if isinstance(names, list | tuple) and all(isinstance(name, str) for name in names):
            return tuple(names)
        self.add((*path, SHARED_MEASURES), "INVALID_SHAPE", f"`{SHARED_MEASURES}` is a list of names: `[amount]`.")
        return ()

    def _without_time_zone(self, document: Mapping[str, object], path: ConfigurationPath) -> dict[str, object]:
        if "time-zone" in document:
            self.add((*path, "time-zone"), "NOT_DISTRIBUTABLE", _NO_TIME_ZONE, of_key=True)
        return {key: value for key, value in document.items() if key != "time-zone"}

    def _read_part(self, name: str, document: object, path: ConfigurationPath, schema: str) -> CubeDefinition | None:
        if "/" in name:
            text = f"a part cannot be called {name!r}: its name is a part of URLs, without `/`."
            self.add(path, "INVALID_NAME", text, of_key=True)
        if not isinstance(document, Mapping):
            self.add(path, "INVALID_SHAPE", "a part is a mapping with `base` and the keys of a cube.")
            return None
        base = self.text(document, "base", path)
        if lacks(document, "base"):
            self.add(path, "BASE_REQUIRED", f"part {name!r} needs `base`, the table that it counts.", of_key=True)
        body = {key: value for key, value in self._without_time_zone(document, path).items() if key != "base"}
        cube = self._read_cube(name, body, base or "", path, (*path, "base"), schema)
        return cube if base else None

    def _share(
        self,
        part_of: PartOf,
        part: str,
        documents: Mapping[str, object],
        path: ConfigurationPath,
        parts: Collection[str],
    ) -> PartOf:
        """Return the relation of a part with the shared dimensions, which have the dates of this part."""
        reader = _SharedDimensionReader(part, parts)
        read = (reader.dimension(name, body, (*path, "dimensions", name)) for name, body in documents.items())
        shared = tuple(map(reader.drop_undated, read))
        self.problems += [problem for problem in reader.problems if problem not in self.problems]
        return replace(part_of, shared=shared, dated=frozenset(reader.dated))


class _SharedDimensionReader(DimensionReader):
    """Reads the dimensions of the whole for one part. A `date` may map the parts to their columns."""

    def __init__(self, part: str, parts: Collection[str]) -> None:
        super().__init__([])
        self._part_name = part
        self._parts = parts
        self.dated: set[ConfigurationPath] = set()
        self._undated: set[ConfigurationPath] = set()

    def read_date(self, entries: Mapping[str, object], path: ConfigurationPath) -> str | None:
        """Return the date of a hierarchy in this part."""
        dates = entries.get("date")
        if not isinstance(dates, Mapping) or not dates:
            return super().read_date(entries, path)
        for part in map(str, dates):
            if part not in self._parts:
                near = near_matches(part, self._parts)
                self.add((*path, "date", part), "UNKNOWN_PART", f"there is no part {part!r}.", near, of_key=True)
        by_part = {str(part): date for part, date in dates.items()}
        if self._part_name not in by_part:
            self._undated.add(path)
            return None
        self.dated.add(path)
        if by_part[self._part_name] is None:
            self.add((*path, "date", self._part_name), "INVALID_SHAPE", "write the column with the date of this part.")
        return self.text(by_part, self._part_name, (*path, "date"))

    def drop_undated(self, dimension: DimensionDefinition) -> DimensionDefinition:
        """Return a dimension without the hierarchies whose `date` does not name this part."""
        hierarchies = (hierarchy for hierarchy in dimension.hierarchies if hierarchy.path not in self._undated)
        return replace(dimension, hierarchies=tuple(hierarchies))


def _has_measured_level(name: str, document: object) -> bool:
    dimension = DimensionReader([]).dimension(name, document, ())
    levels = (level for hierarchy in dimension.hierarchies for level in hierarchy.levels)
    return dimension.elements is not None or any(level.of for level in levels)
