"""Errors of queries and cube models.

UserError
├── QueryError               all errors in one query, with their code or INVALID_QUERY
│   ├── UnknownMeasureError      UNKNOWN_MEASURE
│   ├── UnknownLevelError        UNKNOWN_LEVEL
│   ├── UnknownBranchError       UNKNOWN_BRANCH
│   ├── UnknownVersionError      UNKNOWN_VERSION
│   └── MeasureOverflowError     a number does not fit the type of its measure
├── MeasureFunctionError     INTERNAL: the Python function of a measure failed
├── UnknownCubeError         UNKNOWN_CUBE, a NoSuchNameError (app_framework.errors)
├── TooManyQuestionsError    TOO_LARGE: a batch has too many queries
├── ModelError               the cubes cannot be built (app_framework.database.errors)
└── TooLargeError, QueryTimeoutError, OverloadedError (app_framework.database.errors)
    └── TooManyCellsError    TOO_LARGE: a Python function would receive too many cells
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass

from app_framework._internal.result_warnings import ResultWarning, describe_warnings
from app_framework._internal.tabular.errors import EngineError
from app_framework.database.errors import ResultTooLargeError
from app_framework.errors import NoSuchNameError, ServiceUnavailableError, UserError, with_near

TooLargeError = ResultTooLargeError

INVALID_REQUEST = "INVALID_REQUEST"
INVALID_QUERY = "INVALID_QUERY"
UNKNOWN_MEASURE = "UNKNOWN_MEASURE"
UNKNOWN_LEVEL = "UNKNOWN_LEVEL"
UNKNOWN_BRANCH = "UNKNOWN_BRANCH"
UNKNOWN_VERSION = "UNKNOWN_VERSION"

UNCORRECTABLE = "the aggregate cannot be corrected"


@dataclass(frozen=True, slots=True)
class QueryProblem:
    """One error in a query.

    Args:
        code: the kind, as HTTP clients see it.
        field: where in the request: ``levels[1]``, ``where.year.from``.
        detail: a description of the error and its hint.
        near: the names that were probably meant.
    """

    code: str
    field: str
    detail: str
    near: tuple[str, ...] = ()

    def concerns(self, name: str) -> bool:
        """Return whether the error concerns a field of the query, a part of it, or a misspelling of its key."""
        whole = self.field.partition("[")[0].partition(".")[0]
        return whole in (name, "") or name in self.near

    def __str__(self) -> str:
        return with_near(f"{self.field}: {self.detail}" if self.field else self.detail, self.near)


PROBLEMS_MAX = 20
"""The largest number of problems that one error reports."""


class QueryError(UserError):
    """Raised when a query cannot be answered because it has errors.

    Attributes:
        problems: the errors, at most `PROBLEMS_MAX`.
        code: the code that all problems share, or ``INVALID_QUERY``.
    """

    code = INVALID_QUERY

    def __init__(self, problems: Sequence[QueryProblem]) -> None:
        super().__init__()
        self.problems = tuple(problems)[:PROBLEMS_MAX]
        codes = {problem.code for problem in self.problems}
        self.code = codes.pop() if len(codes) == 1 else INVALID_QUERY

    @staticmethod
    def of(problems: Sequence[QueryProblem]) -> QueryError:
        """Return the error of the class that fits the problems, if they are of one kind."""
        codes = {problem.code for problem in problems}
        kinds: dict[str, type[QueryError]] = {
            UNKNOWN_MEASURE: UnknownMeasureError,
            UNKNOWN_LEVEL: UnknownLevelError,
            UNKNOWN_BRANCH: UnknownBranchError,
            UNKNOWN_VERSION: UnknownVersionError,
        }
        kind = kinds.get(codes.pop(), QueryError) if len(codes) == 1 else QueryError
        return kind(problems)

    def __str__(self) -> str:
        return "\n".join(str(problem) for problem in self.problems)


class ProblemList(list[QueryProblem]):
    """The errors found in a query so far. The search ends when there are many."""

    def append(self, problem: QueryProblem) -> None:
        """Keep a problem.

        Raises:
            QueryError: there are `PROBLEMS_MAX` problems.
        """
        super().append(problem)
        if len(self) >= PROBLEMS_MAX:
            raise QueryError.of(self)


class UnknownMeasureError(QueryError):
    """Raised when the cube does not have a measure."""


class UnknownLevelError(QueryError):
    """Raised when the cube does not have a level, or has several of that name."""


class UnknownBranchError(QueryError):
    """Raised when a branch does not exist."""


class UnknownVersionError(QueryError):
    """Raised when a data version is no longer retained, or never existed."""


class MeasureOverflowError(QueryError):
    """Raised when a number does not fit the type of its measure, instead of returning a wrong number.

    Attributes:
        measure: the measure's name.
        reason: why it cannot be computed.
    """

    def __init__(self, measure: str, field: str, reason: str) -> None:
        super().__init__([QueryProblem(INVALID_QUERY, field, f"measure {measure!r} cannot be computed: {reason}")])
        self.measure = measure
        self.reason = reason


@dataclass(eq=False)
class MeasureFunctionError(UserError):
    """Raised when a Python function failed, or did not return a column of its measure. The node's log has details."""

    code = "INTERNAL"
    measure: str  # the measure's name
    function: str  # the name of the function, as ``module:function``
    reason: str  # a description of the failure

    def __str__(self) -> str:
        return f"measure {self.measure!r} cannot be computed: function {self.function} {self.reason}."


class TooManyCellsError(TooLargeError):
    """Raised when a Python function would have to compute a measure for more cells than a result may have.

    Attributes:
        measure: the measure's name.
    """

    def __init__(self, limit: int, measure: str) -> None:
        super().__init__(limit)
        self.measure = measure

    def __str__(self) -> str:
        return (
            f"Measure {self.measure!r} is computed in Python, for more than {self.limit:,} cells (`olap.max-rows`)."
            " Filter the query, or name fewer levels."
        )


class UnknownCubeError(NoSuchNameError):
    """Raised when a cube does not exist."""

    code = "UNKNOWN_CUBE"
    kind = "cube"


@dataclass(eq=False)
class TooManyQuestionsError(UserError):
    """Raised when a batch has more queries than allowed."""

    code = "TOO_LARGE"
    limit: int  # the largest number of queries

    def __str__(self) -> str:
        return f"A batch has at most {self.limit:,} queries (`olap.max-batch`). Send several batches."


@dataclass(eq=False)
class IncompleteAnswerError(ServiceUnavailableError):
    """Raised in the place of a partial result, if the cube or the client accepts none."""

    missing: Sequence[ResultWarning]
    action: str  # how to get the result anyway

    def __str__(self) -> str:
        return f"{describe_warnings(self.missing)} {self.action}"


def refuse_fresh(branch: str) -> QueryError:
    """Return the error for `fresh` in a branch that stays at its version."""
    text = f"branch {branch!r} does not follow master, so it follows no source. Leave out `fresh` or `branch`."
    return QueryError.of([QueryProblem(INVALID_QUERY, "fresh", text)])


def is_uncorrectable(error: BaseException) -> bool:
    """Return whether a statement failed because an aggregate cannot give its result."""
    return isinstance(error, EngineError) and UNCORRECTABLE in error.reason
