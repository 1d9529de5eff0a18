"""The search for the level or measure that made a statement fail."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import AbstractContextManager, nullcontext
from typing import TYPE_CHECKING

from app_framework._internal.tabular.errors import EngineError
from app_framework.olap.errors import (
    INVALID_QUERY,
    MeasureOverflowError,
    QueryError,
    QueryProblem,
)
from app_framework.olap.function_run import running_functions
from app_framework.olap.interfaces import ROWS_MAX
from app_framework.olap.planner.cells import TOO_MANY_MEMBERS
from app_framework.olap.planner.elements.unnesting import OTHER_LENGTH
from app_framework.olap.planner.stages.missing_lookups import NO_ROW
from app_framework.olap.planner.statement import write_sql

if TYPE_CHECKING:
    from app_framework.database.engine.duckdb import Cursor
    from app_framework.olap.planner.plan import QueryPlan
    from app_framework.olap.planner.stages.inputs import AggregateRows


HIDDEN_VALUE = "a value does not fit its type"
"""The reason of an error under a rule. That of the engine quotes the value."""

Aggregating = Callable[["Cursor"], AbstractContextManager["AggregateRows | None"]]


def diagnose(
    cursor: Cursor, plan: QueryPlan, error: EngineError, aggregating: Aggregating = lambda _: nullcontext()
) -> Exception:
    """Return the error that names the level or measure that cannot be computed.

    It is called only after an error, and runs the levels and then each measure alone.
    """
    if error.kind != "value":
        return error
    if TOO_MANY_MEMBERS in error.reason:
        return QueryError.of([QueryProblem(INVALID_QUERY, "all-members", f"{TOO_MANY_MEMBERS}; filter them.")])
    if plan.unnesting is not None and error.reason.rstrip(".").endswith(OTHER_LENGTH):
        return QueryError.of([QueryProblem(INVALID_QUERY, "measures", error.reason)])
    if (failed := _find_failure(cursor, plan.only(), aggregating)) is not None:
        return QueryError.of([QueryProblem(INVALID_QUERY, "levels", f"a level cannot be computed: {failed.reason}")])
    for position, measure in enumerate(plan.computed):
        if (failed := _find_failure(cursor, plan.only(measure), aggregating)) is not None:
            return MeasureOverflowError(measure.name, _name_field(plan.result, position), failed.reason)
    error = _hide_values(error, plan)
    if error.reason.startswith(NO_ROW):  # a query cube has gathered the cells only for all measures together
        return QueryError.of([QueryProblem(INVALID_QUERY, "measures", error.reason)])
    return error


def _name_field(result: QueryPlan, position: int) -> str:
    """Return the place of a computed measure in the query. The last one may be that of a level of elements."""
    if position < len(result.measures):
        return f"measures[{position}]"
    return f"having.{result.computed[position].name}" if position < len(result.computed) else "levels"


def _find_failure(cursor: Cursor, plan: QueryPlan, aggregating: Aggregating) -> EngineError | None:
    try:
        with running_functions(cursor, plan, ROWS_MAX) as run, aggregating(cursor) as aggregate:
            statement = write_sql(plan, run_functions=run, aggregate=aggregate)
            # The hash makes the engine compute every column, but only one number is returned.
            cursor.rows(f'SELECT bit_xor(hash("#row")) FROM ({statement}) AS "#row"', statement.parameters)  # noqa: S608
    except EngineError as error:
        if error.kind == "interrupted":  # the time is over, which is not an error in the query
            raise
        return _hide_values(error, plan)
    return None


def _hide_values(error: EngineError, plan: QueryPlan) -> EngineError:
    """Return the error without its reason if that may quote the value of a row that the user must not read."""
    if plan.tree.rule is None:
        return error
    return EngineError(error.path, NO_ROW if error.reason.startswith(NO_ROW) else HIDDEN_VALUE, error.kind)
