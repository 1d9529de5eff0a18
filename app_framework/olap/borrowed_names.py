"""The exports that a lower package defines. The stub can name only modules of its own package."""

from app_framework.database.errors import (
    ModelError as ModelError,
    ModelProblem as ModelProblem,
    OverloadedError as OverloadedError,
    QueryTimeoutError as QueryTimeoutError,
)
