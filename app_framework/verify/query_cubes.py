"""The definition of a query cube as its data cubes have it, and the columns of their rows."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import replace
from typing import TYPE_CHECKING

from app_framework._internal.tabular.datatype import DataType, UnknownTypeError
from app_framework._internal.tabular.quoting import quote
from app_framework.database.expressions.parser import UnresolvedNameError
from app_framework.olap.errors import QueryError
from app_framework.olap.execution.drillthrough import Drillthrough
from app_framework.olap.model.definition import CubeDefinition, DimensionDefinition, MeasureDefinition
from app_framework.verify.aggregations import NotVerifiedError
from app_framework.verify.columns import NaiveColumn

if TYPE_CHECKING:
    from app_framework.distribution import QueryCube
    from app_framework.olap.interfaces import Queryable


def definition_of(cube: QueryCube) -> CubeDefinition:
    """Return the definition of a query cube, with the expressions over the rows of its data cubes.

    Raises:
        NotVerifiedError: it has several applications, whose rows are different facts.
    """
    if len(cube.applications) != 1 and cube.declared_whole:
        raise NotVerifiedError("it has several parts, and only a part can be compared with its rows")
    if len(cube.applications) != 1:
        raise NotVerifiedError("it has several applications")
    published = cube.published
    definition = cube.definition
    published_model = published[0]

    def dimension(declared: DimensionDefinition) -> DimensionDefinition:
        return replace(
            declared,
            hierarchies=tuple(
                replace(
                    hierarchy,
                    levels=tuple(
                        level
                        if level.of
                        else replace(level, text=text(f"{declared.name}.{hierarchy.name}.{level.name}"))
                        for level in hierarchy.levels
                    ),
                )
                for hierarchy in declared.hierarchies
            ),
        )

    def text(level: str) -> str:
        """Return the expression of a level. If data cubes have different ones, they send its members."""
        texts = {model.levels[level].text for model in published if level in model.levels}
        return texts.pop() if len(texts) == 1 else quote(level)

    def measure(declared: MeasureDefinition) -> MeasureDefinition:
        known = published_model.measure.get(declared.name)
        return replace(declared, argument=known.argument, options=known.options) if known and known.types else declared

    positions = (DimensionDefinition(name, (), (), elements=one) for name, one in published_model.elements.items())
    return replace(
        definition,
        dimensions=(*map(dimension, definition.dimensions), *positions),
        measures=tuple(map(measure, definition.measures)),
    )


class DrilledColumns:
    """The columns that drillthroughs of a query cube, or of the readable part of a cube, can read."""

    base = "came"

    def __init__(self, cube: Queryable) -> None:
        self._cube = cube
        self._known: dict[str, NaiveColumn] = {}

    def own(self) -> Iterator[NaiveColumn]:
        """Yield nothing: no column is known before it is read."""
        return iter(())

    def find(self, parts: Sequence[str]) -> NaiveColumn:
        """Return the column with a dotted name, after reading its type.

        Raises:
            UnresolvedNameError: the data cubes do not have it.
        """
        drilled = parts[0] if len(parts) == 1 else ".".join(f'"{part}"' if "." in part else part for part in parts)
        if drilled not in self._known:
            try:
                with self._cube.drillthrough_sync(Drillthrough(columns=[drilled], limit=1)) as rows:
                    kind = DataType.parse(rows.columns[0].type) if rows.columns else None
            except (QueryError, UnknownTypeError) as error:
                raise UnresolvedNameError(f"the column {drilled} cannot be read: {error}") from None
            self._known[drilled] = NaiveColumn(drilled, quote(drilled), drilled, kind, tuple(parts[:-1]))
        return self._known[drilled]
