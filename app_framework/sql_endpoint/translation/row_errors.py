"""Finds the rows of a cube for which PostgreSQL raises an error, such as a division by zero.

A cube computes null or NaN for them, which would silently change groups and totals. So it is asked for such rows first.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass

from app_framework.sql_endpoint.errors import DIVISION_BY_ZERO, OUT_OF_RANGE, TOO_LARGE, SqlError
from app_framework.sql_endpoint.syntax import syntax_tree as tree
from app_framework.sql_endpoint.syntax.syntax_tree import Node, arguments_of, key_of, name_of, uncast
from app_framework.sql_endpoint.translation.constants import reads_columns
from app_framework.sql_endpoint.translation.cube_reads import CubeRead
from app_framework.sql_endpoint.translation.filters import parts_of
from app_framework.sql_endpoint.typing.calls import list_operands
from app_framework.sql_endpoint.typing.function_rules import HAS_DOMAIN

CHECKS_MAX = 200
"""The most possible errors of a read. Each is a query of its own."""

_DIVISIONS = ("//", "%")


@dataclass(frozen=True, slots=True)
class RowError:
    """An error that a statement has if a row of the cube passes some conditions."""

    call: Node
    conditions: tuple[Node, ...]

    def error(self) -> SqlError:
        """Return the error for the client."""
        name = name_of(self.call)[-1]
        if name in _DIVISIONS:
            return SqlError("Division by zero.", DIVISION_BY_ZERO, "Write nullif(divisor, 0) to get null instead.")
        return SqlError(f"{name} has no finite result for a row of the cube.", OUT_OF_RANGE, "Exclude it in WHERE.")


def find_row_errors(read: CubeRead) -> list[RowError]:
    """Return the errors that the expressions of a read can have. Most reads have none.

    Raises:
        SqlError: there are too many.
    """
    found: dict[str, RowError] = {}
    for row_error in _find_read_errors(read):
        found.setdefault(key_of([*row_error.conditions]), row_error)
        if len(found) > CHECKS_MAX:
            text = (
                f"A query of a cube has at most {CHECKS_MAX} divisions, roots and logarithms that can fail for a row."
            )
            raise SqlError(text, TOO_LARGE, "Divide by nullif(divisor, 0), which cannot fail.")
    return [*found.values()]


def _find_read_errors(read: CubeRead) -> Iterator[RowError]:
    yield from _find_condition_errors(read.conditions, ())
    for group in read.groups.values():
        yield from _find_value_errors(group, read.conditions)
    for where in (*(measure.where for measure in read.measures), *(level.where for level in read.levels)):
        yield from _find_condition_errors(parts_of(where), read.conditions)
    for level in read.levels:
        yield from _find_value_errors(level.argument, (*read.conditions, *parts_of(level.where)))


def _find_condition_errors(conditions: Sequence[Node], reached: tuple[Node, ...]) -> Iterator[RowError]:
    """Yield the errors of required conditions. PostgreSQL leaves their order undefined, so safe ones come first."""
    may_fail = [next(_find_value_errors(condition, ()), None) is not None for condition in conditions]
    reached += tuple(condition for condition, fails in zip(conditions, may_fail, strict=True) if not fails)
    for condition, fails in zip(conditions, may_fail, strict=True):
        if fails:
            yield from _find_value_errors(condition, reached)
            reached += (condition,)


def _find_value_errors(node: Node, reached: tuple[Node, ...]) -> Iterator[RowError]:
    """Yield the errors of an expression that is computed for the rows which pass `reached`."""
    if node.get("class") == "CASE":
        for check in node["case_checks"]:
            yield from _find_value_errors(check["when_expr"], reached)
            yield from _find_value_errors(check["then_expr"], (*reached, check["when_expr"]))
            reached += (_is_not(check["when_expr"], value=True),)
        yield from _find_value_errors(node["else_expr"], reached)
        return
    for child in tree.children(node):
        if child is not node.get("subquery"):
            yield from _find_value_errors(child, reached)
        if node.get("class") == "CONJUNCTION":
            reached += (_is_not(child, value=node["type"] == "CONJUNCTION_OR"),)
        elif node.get("type") == "OPERATOR_COALESCE":
            reached += (tree.operator("OPERATOR_IS_NULL", child),)
    if node.get("class") == "FUNCTION" and (failing := _list_failure_conditions(node)) and reads_columns(node):
        yield RowError(node, (*reached, *failing))


def _list_failure_conditions(call: Node) -> Sequence[Node]:
    """Return the conditions under which a call has no result, none if it always has one."""
    arguments = list_operands(call)
    if call.get(HAS_DOMAIN):
        finite = [tree.call("isfinite", arguments=[operand]) for operand in (call, *arguments)]
        return [tree.all_of([tree.operator("OPERATOR_NOT", finite[0]), *finite[1:]])]
    if name_of(call)[-1] not in _DIVISIONS or _is_never_zero(arguments[1]):
        return ()
    is_zero = tree.compare("COMPARE_EQUAL", arguments[1], tree.number(0))
    return [is_zero, tree.operator("OPERATOR_IS_NOT_NULL", arguments[0])]


def _is_never_zero(divisor: Node) -> bool:
    divisor = uncast(divisor)
    if divisor["class"] == "FUNCTION" and name_of(divisor) == ("nullif",):
        return tree.float_of(arguments_of(divisor)[1]) == 0
    return bool(tree.float_of(divisor))


def _is_not(condition: Node, *, value: bool) -> Node:
    return tree.compare("COMPARE_DISTINCT_FROM", condition, tree.boolean(value))
