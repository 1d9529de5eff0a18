"""Cubes: dimensions and measures over the tables of a database, queried with one `CubeQuery` by every client.

cube = Cube.of(CubeDefinition.of("flights", base="flights", dimensions={"Origin": ["origin"]},
                                 measures={"flights": {"count": "*"}}), database)
cube.query_sync(CubeQuery(measures=["flights"], levels=["origin"], totals="grand"))
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from app_framework._internal.lazy_exports import lazy_exports

if TYPE_CHECKING:
    from app_framework.database.errors import (
        ModelError as ModelError,
        ModelProblem as ModelProblem,
        OverloadedError as OverloadedError,
        QueryTimeoutError as QueryTimeoutError,
    )
    from app_framework.olap.aggregates.limits import AggregateLimits as AggregateLimits
    from app_framework.olap.catalog import Catalog as Catalog
    from app_framework.olap.cellset import CellColumn as CellColumn, CellSet as CellSet
    from app_framework.olap.cube import Cube as Cube
    from app_framework.olap.errors import (
        MeasureFunctionError as MeasureFunctionError,
        MeasureOverflowError as MeasureOverflowError,
        QueryError as QueryError,
        QueryProblem as QueryProblem,
        TooLargeError as TooLargeError,
        TooManyCellsError as TooManyCellsError,
        TooManyQuestionsError as TooManyQuestionsError,
        UnknownBranchError as UnknownBranchError,
        UnknownCubeError as UnknownCubeError,
        UnknownLevelError as UnknownLevelError,
        UnknownMeasureError as UnknownMeasureError,
        UnknownVersionError as UnknownVersionError,
    )
    from app_framework.olap.execution.deletion import delete_where as delete_where
    from app_framework.olap.execution.drillthrough import (
        Drillthrough as Drillthrough,
        RowSet as RowSet,
        RowSetColumn as RowSetColumn,
    )
    from app_framework.olap.interfaces import Queryable as Queryable
    from app_framework.olap.manager import FixedModelError as FixedModelError, Manager as Manager
    from app_framework.olap.model.aggregation import (
        AGGREGATIONS as AGGREGATIONS,
        Aggregation as Aggregation,
        Aggregations as Aggregations,
        Argument as Argument,
        PartialState as PartialState,
        StatePart as StatePart,
    )
    from app_framework.olap.model.cube_model import Measure as Measure
    from app_framework.olap.model.definition import (
        CatalogDefinition as CatalogDefinition,
        CubeDefinition as CubeDefinition,
    )
    from app_framework.olap.model.dimension import Dimension as Dimension, Hierarchy as Hierarchy, Level as Level
    from app_framework.olap.model.reader import read_model as read_model
    from app_framework.olap.modeler import ModelChange as ModelChange, Modeler as Modeler, build_cubes as build_cubes
    from app_framework.olap.planner.plan import QueryPlan as QueryPlan
    from app_framework.olap.planner.rewrites import Rewrites as Rewrites
    from app_framework.olap.query import CubeQuery as CubeQuery, Order as Order, Top as Top

lazy_exports(
    globals(),
    {
        "app_framework.database.errors": ["ModelError", "ModelProblem", "OverloadedError", "QueryTimeoutError"],
        "app_framework.olap.aggregates.limits": ["AggregateLimits"],
        "app_framework.olap.catalog": ["Catalog"],
        "app_framework.olap.cellset": ["CellColumn", "CellSet"],
        "app_framework.olap.cube": ["Cube"],
        "app_framework.olap.errors": [
            "MeasureFunctionError",
            "MeasureOverflowError",
            "QueryError",
            "QueryProblem",
            "TooLargeError",
            "TooManyCellsError",
            "TooManyQuestionsError",
            "UnknownBranchError",
            "UnknownCubeError",
            "UnknownLevelError",
            "UnknownMeasureError",
            "UnknownVersionError",
        ],
        "app_framework.olap.execution.deletion": ["delete_where"],
        "app_framework.olap.execution.drillthrough": ["Drillthrough", "RowSet", "RowSetColumn"],
        "app_framework.olap.interfaces": ["Queryable"],
        "app_framework.olap.manager": ["FixedModelError", "Manager"],
        "app_framework.olap.model.aggregation": [
            "AGGREGATIONS",
            "Aggregation",
            "Aggregations",
            "Argument",
            "PartialState",
            "StatePart",
        ],
        "app_framework.olap.model.cube_model": ["Measure"],
        "app_framework.olap.model.definition": ["CatalogDefinition", "CubeDefinition"],
        "app_framework.olap.model.dimension": ["Dimension", "Hierarchy", "Level"],
        "app_framework.olap.model.reader": ["read_model"],
        "app_framework.olap.modeler": ["ModelChange", "Modeler", "build_cubes"],
        "app_framework.olap.planner.plan": ["QueryPlan"],
        "app_framework.olap.planner.rewrites": ["Rewrites"],
        "app_framework.olap.query": ["CubeQuery", "Order", "Top"],
    },
)
