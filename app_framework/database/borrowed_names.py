"""The exports that a lower package defines. The stub can name only modules of its own package."""

from app_framework._internal.tabular.columns import Column as Column
from app_framework._internal.tabular.datatype import DataType as DataType
from app_framework._internal.tabular.errors import DatabaseError as DatabaseError, EngineError as EngineError
from app_framework._internal.tabular.row_problems import RowProblem as RowProblem
