"""Writes the aggregates of a `SELECT` over a cube as measures and aggregates of levels.

An aggregate is rewritten only by an identity, such as `sum(2 * m) = 2 * sum(m)`. What has none is refused.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import replace
from functools import reduce

from app_framework.sql_endpoint.errors import UNSUPPORTED, SqlError
from app_framework.sql_endpoint.syntax import syntax_tree as tree
from app_framework.sql_endpoint.syntax.column_names import MARKERS
from app_framework.sql_endpoint.syntax.syntax_tree import Node, arguments_of, key_of, locate, name_of, uncast
from app_framework.sql_endpoint.translation.constants import reads_columns
from app_framework.sql_endpoint.translation.cube_reads import CubeRead, LevelRead, MeasureRead, RowsNeededError
from app_framework.sql_endpoint.translation.level_aggregates import OF_LEVELS, OF_MEMBERS
from app_framework.sql_endpoint.translation.merging import own_nodes
from app_framework.sql_endpoint.typing.calls import TRUNCATES, list_operands
from app_framework.sql_endpoint.typing.values import CopyBudget

SAME_KINDS: Mapping[str, Collection[str]] = {
    "sum": ("sum", "sum_product", "signed_sum", "count"),
    "count": ("count",),
    "count distinct": ("count_distinct",),
    "avg": ("avg",),
    "min": ("min",),
    "max": ("max",),
}
"""The aggregations of measures for which an aggregate function of SQL is another name."""


class AggregateWriter:
    """Adds aggregates to the read of a cube.

    Args:
        read: the read, which is changed.
        table: the alias of its result.
        budget: limits the copies of expressions.
        is_lenient: whether the functions of `SAME_KINDS` return measures that are no such aggregates as they are.
    """

    def __init__(self, read: CubeRead, table: str, budget: CopyBudget, *, is_lenient: bool) -> None:
        self._read = read
        self._table = table
        self._copy: Callable[[Node], Node] = budget.copy
        self._is_lenient = is_lenient
        self._kinds = read.cube.kinds
        self._columns: dict[str, str] = {}  # the columns of the result by the keys of what they hold

    def write(self, call: Node) -> Node:
        """Return an expression over the result that has the value of an aggregate over columns of the cube."""
        function = name_of(call)[-1]
        arguments = arguments_of(call)
        where = call.get("filter")
        orders: Sequence[Node] = (call.get("order_bys") or {}).get("orders") or []
        if function == "count_star":
            return self.count_rows(where)
        if function in ("string_agg", "array_agg") and call["distinct"]:
            return self._collect(call, arguments, orders)
        if function.startswith("quantile_"):
            return self._percentile(call, arguments[0], orders[0])
        if len(arguments) != 1:
            raise _build_refusal(call)
        if not self._has_measure(arguments[0]):
            return self._of_levels(call, arguments[0], where)
        if function == "sum" and not call["distinct"] and uncast(arguments[0])["class"] != "COLUMN_REF":
            return self._sum(call, arguments[0], where)
        return self._of_measure(call, uncast(arguments[0]), where)

    def count_rows(self, where: Node | None) -> Node:
        """Return the number of rows of a group that pass a condition."""
        return _default_to_zero(self._measure("", where)) if where else self._measure("", None)

    # Measures

    def _of_measure(self, call: Node, argument: Node, where: Node | None) -> Node:
        function = name_of(call)[-1]
        if argument["class"] == "COLUMN_REF":
            found = self._measure(self._checked(call, argument, is_lenient=self._is_lenient), where)
            return _default_to_zero(found) if function == "count" and where else found
        if argument["class"] != "CASE" or len(argument["case_checks"]) != 1:
            raise self._no_identity(call, argument)
        (check,) = argument["case_checks"]
        otherwise = argument["else_expr"]
        when = check["when_expr"]
        then = uncast(check["then_expr"])
        if tree.is_null(otherwise) and self._has_measure(then) and not self._has_measure(when):
            return self._of_measure(call, then, _add_condition(where, when))
        tested = when["children"][0] if when["type"] == "OPERATOR_IS_NULL" else {}
        name = tested.get("column_names", [""])[-1]
        is_distinct = self._kinds.get(name) == "count_distinct"
        if function == "max" and is_distinct and not reads_columns([then, otherwise]):
            # Power BI adds max(CASE WHEN m IS NULL THEN 1 ELSE 0 END) to each distinct count.
            return tree.case([(tree.operator("OPERATOR_IS_NULL", self._measure(name, where)), then)], otherwise)
        raise self._no_identity(call, argument)

    def _sum(self, call: Node, argument: Node, where: Node | None) -> Node:
        """Return the sum of an expression that is linear in measures."""
        if not self._has_measure(argument):
            return self._of_levels(call, argument, where)
        if argument.get(tree.KEEPS_VALUE):
            found = self._sum(call, argument["child"], where)
            kind = argument["type_expr"]
            if kind["type_name"] == "DECIMAL":  # a sum has more digits than its values
                return tree.cast(found, {**kind, "children": [tree.number(38), kind["children"][1]]})
            return tree.cast(found, kind) if kind["type_name"] == "DOUBLE" else found
        if argument["class"] == "COLUMN_REF":
            return self._measure(self._checked(call, argument, is_lenient=self._is_lenient), where)
        if argument["class"] == "CASE":
            return self._sum_of_branches(call, argument, where)
        operands = list_operands(argument)
        if argument["type"] == "OPERATOR_COALESCE" and len(operands) == 2 and tree.float_of(operands[1]) == 0:
            total = tree.operator("OPERATOR_COALESCE", self._sum(call, operands[0], where), operands[1])
            return self._if_rows(total, where)
        sign = name_of(argument)[-1] if argument["class"] == "FUNCTION" else ""
        if sign == "-" and len(operands) == 1:
            return tree.call("-", arguments=[self._sum(call, operands[0], where)])
        if sign == "*" or (sign == "//" and TRUNCATES not in argument):
            value, factor = operands if sign == "//" or self._has_measure(operands[0]) else operands[::-1]
            if not reads_columns(factor):
                return tree.call(sign, arguments=[self._sum(call, value, where), factor])
            if sign == "*" and not self._has_measure(factor) and uncast(value)["class"] == "COLUMN_REF":
                weight = self._checked(call, uncast(value), is_lenient=False)
                return self._level(LevelRead("", "sum", factor, where=where, weight=weight))
        raise self._no_identity(call, argument)

    def _sum_of_branches(self, call: Node, case: Node, where: Node | None) -> Node:
        """Return the sum of a CASE: that of each branch over its own rows, and null only if all of them are null."""
        parts = []
        rest = where
        before = list[Node]()
        for check in case["case_checks"]:
            when = check["when_expr"]
            if self._has_measure(when):
                raise self._no_identity(call, case)
            before.append(_add_condition(rest, when))
            if not tree.is_null(check["then_expr"]):
                parts.append(self._sum(call, check["then_expr"], before[-1]))
            rest = _add_condition(rest, tree.compare("COMPARE_DISTINCT_FROM", self._copy(when), tree.boolean(True)))
        otherwise = case["else_expr"]
        if reads_columns(otherwise):
            parts.append(self._sum(call, otherwise, rest))
        elif not tree.is_null(otherwise):  # the difference needs no negated condition, which few cubes take as a filter
            counts = [self.count_rows(condition) for condition in (where, *before)]
            parts.append(self._times(otherwise, reduce(lambda a, b: tree.call("-", arguments=[a, b]), counts)))
        if len(parts) == 1:
            return parts[0]
        self._read.skipped.update(_list_columns(tree.any_of(parts)))
        known = tree.any_of([tree.operator("OPERATOR_IS_NOT_NULL", self._copy(part)) for part in parts])
        return tree.case([(known, reduce(lambda a, b: tree.call("+", arguments=[a, b]), map(_default_to_zero, parts)))])

    def _checked(self, call: Node, column: Node, *, is_lenient: bool) -> str:
        """Return the measure that an aggregate function reads, if the function is that measure's aggregation."""
        name: str = column["column_names"][-1]
        kind = self._kinds[name]
        function = name_of(call)[-1]
        own = f"{function} distinct" if call["distinct"] and function not in OF_MEMBERS else function
        # The average or the minimum of a sum has a meaning of its own, so the sum must never take its place.
        may_stand_in = own == "sum" or (own in SAME_KINDS and kind not in SAME_KINDS["sum"])
        if function in MARKERS or kind in SAME_KINDS.get(own, ()) or (is_lenient and may_stand_in):
            return name
        written = f"{function.upper()}({'DISTINCT ' if call['distinct'] else ''}{name})"
        hint = f"Write MEASURE({name}), or connect with options=-c measures=lenient if your tool cannot."
        if not may_stand_in or self._is_lenient:
            hint = f"Write MEASURE({name}), or add a measure with this aggregation to the cube."
        text = f"{written} would not be the measure {name!r}, which is computed by {kind!r}."
        raise SqlError(text, UNSUPPORTED, hint, locate(call))

    def _no_identity(self, call: Node, argument: Node) -> SqlError:
        name = next(filter(self._kinds.__contains__, _list_columns(argument)))
        text = f"{name!r} is a measure, and {name_of(call)[-1].upper()} cannot compute with it row by row."
        return SqlError(text, UNSUPPORTED, "Write MEASURE(…) and compute with its value.", locate(call))

    def _has_measure(self, node: Node) -> bool:
        return any(column in self._kinds for column in _list_columns(node))

    # Levels

    def _of_levels(self, call: Node, argument: Node, where: Node | None) -> Node:
        function = name_of(call)[-1]
        is_distinct = bool(call["distinct"])
        if function not in OF_LEVELS:
            raise _build_refusal(call)
        if reads_columns(argument):
            return self._level(LevelRead("", function, argument, is_distinct and function not in OF_MEMBERS, where))
        rows = self.count_rows(where)
        if function == "count":
            counted = tree.call("least", arguments=[rows, tree.number(1)]) if is_distinct else rows
            return tree.case([(tree.operator("OPERATOR_IS_NULL", argument), tree.number(0))], counted)
        if function == "sum" and not is_distinct:
            return self._times(argument, rows)
        if function not in ("sum", "avg", *OF_MEMBERS):
            raise _build_refusal(call)
        return self._if_rows(argument, where)

    def _percentile(self, call: Node, fraction: Node, order: Node) -> Node:
        written = (uncast(fraction).get("literal") or {}).get("text")
        argument = order["expression"]
        if self._has_measure(argument):
            raise self._no_identity(call, argument)
        if not written or order["type"] == "DESCENDING" or not reads_columns(argument):
            raise _build_refusal(call)
        return self._level(
            LevelRead("", name_of(call)[-1], argument, where=call.get("filter"), fraction=float(written))
        )

    def _collect(self, call: Node, arguments: Sequence[Node], orders: Sequence[Node]) -> Node:
        """Return `string_agg` or `array_agg` of distinct members as a subquery, whose size is limited like others."""
        value, *others = arguments
        is_own_order = all(key_of(order["expression"]) == key_of(value) for order in orders)
        if self._has_measure(value) or not reads_columns(value) or reads_columns(others) or not is_own_order:
            raise _build_refusal(call)
        members = self._level(LevelRead("", "list", value, distinct=True, where=call.get("filter")))
        source = tree.subquery(tree.select(tree.call("unnest", arguments=[members])), "members", ["member"])
        sort = [{**order, "expression": tree.column("members", "member")} for order in orders or [_ASCENDING]]
        item = tree.call(name_of(call)[-1], arguments=[tree.column("members", "member"), *others])
        query = {**tree.select({**item, "order_bys": {"type": "ORDER_MODIFIER", "orders": sort}}), "from_table": source}
        return tree.scalar(query)

    def _times(self, value: Node, rows: Node) -> Node:
        """Return the sum of a constant over a number of rows."""
        return tree.call("*", arguments=[value, tree.call("nullif", arguments=[rows, tree.number(0)])])

    def _if_rows(self, value: Node, where: Node | None) -> Node:
        return tree.case([(tree.compare("COMPARE_GREATERTHAN", self.count_rows(where), tree.number(0)), value)])

    # Columns of the result

    def _measure(self, name: str, where: Node | None) -> Node:
        column, is_new = self._column([name, where])
        if is_new:
            self._read.measures.append(MeasureRead(column, name, where))
        return tree.column(self._table, column)

    def _level(self, read: LevelRead) -> Node:
        column, is_new = self._column(
            [read.function, read.argument, read.distinct, read.where, read.weight, read.fraction]
        )
        if is_new:
            self._read.levels.append(replace(read, column=column))
        return tree.column(self._table, column)

    def _column(self, content: list[object]) -> tuple[str, bool]:
        key = key_of(content)
        is_new = key not in self._columns
        return self._columns.setdefault(key, f"value {len(self._columns) + 1}"), is_new


_ASCENDING = {"type": "ORDER_DEFAULT", "null_order": "ORDER_DEFAULT"}


def _list_columns(node: Node) -> list[str]:
    return [part["column_names"][-1] for part in own_nodes(node) if part.get("class") == "COLUMN_REF"]


def _add_condition(where: Node | None, condition: Node) -> Node:
    return tree.all_of([where, condition]) if where else condition


def _default_to_zero(value: Node) -> Node:
    return tree.operator("OPERATOR_COALESCE", value, tree.number(0))


def _build_refusal(call: Node) -> RowsNeededError:
    name = name_of(call)[-1].replace("quantile_", "percentile_")
    text = f"This form of {name} over the rows of a cube is not supported with these measures."
    return RowsNeededError(text, UNSUPPORTED, "Compute it in a subquery of its own, without measures.", locate(call))
