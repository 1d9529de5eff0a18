from .aggregates.limits import AggregateLimits as AggregateLimits
from .borrowed_names import (
    ModelError as ModelError,
    ModelProblem as ModelProblem,
    OverloadedError as OverloadedError,
    QueryTimeoutError as QueryTimeoutError,
)
from .catalog import Catalog as Catalog
from .cellset import CellColumn as CellColumn, CellSet as CellSet
from .cube import Cube as Cube
from .errors import (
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
from .execution.deletion import delete_where as delete_where
from .execution.drillthrough import Drillthrough as Drillthrough, RowSet as RowSet, RowSetColumn as RowSetColumn
from .interfaces import Queryable as Queryable
from .manager import FixedModelError as FixedModelError, Manager as Manager
from .model.aggregation import (
    AGGREGATIONS as AGGREGATIONS,
    Aggregation as Aggregation,
    Aggregations as Aggregations,
    Argument as Argument,
    PartialState as PartialState,
    StatePart as StatePart,
)
from .model.cube_model import Measure as Measure
from .model.definition import CatalogDefinition as CatalogDefinition, CubeDefinition as CubeDefinition
from .model.dimension import Dimension as Dimension, Hierarchy as Hierarchy, Level as Level
from .model.reader import read_model as read_model
from .modeler import ModelChange as ModelChange, Modeler as Modeler, build_cubes as build_cubes
from .planner.plan import QueryPlan as QueryPlan
from .planner.rewrites import Rewrites as Rewrites
from .query import CubeQuery as CubeQuery, Order as Order, Top as Top
