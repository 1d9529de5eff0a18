"""Gives each expression PostgreSQL's type, and writes it so that DuckDB computes PostgreSQL's value."""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass, replace

from app_framework.sql_endpoint.errors import UNSUPPORTED, SqlError
from app_framework.sql_endpoint.syntax import syntax_tree as tree
from app_framework.sql_endpoint.syntax.column_names import MARKERS
from app_framework.sql_endpoint.syntax.syntax_tree import Node, arguments_of, locate, name_of
from app_framework.sql_endpoint.syntax.words import QUANTIFIERS
from app_framework.sql_endpoint.typing.calls import AGGREGATE, Calls
from app_framework.sql_endpoint.typing.casts import TYPE_MISMATCH, Casts
from app_framework.sql_endpoint.typing.literals import read_number, write_literal
from app_framework.sql_endpoint.typing.scales import with_row_scale
from app_framework.sql_endpoint.typing.scopes import Scope, ScopeColumn
from app_framework.sql_endpoint.typing.signatures import kind_of
from app_framework.sql_endpoint.typing.sql_types import (
    BOOL,
    INT4,
    INTEGERS,
    NUMBERS,
    RECORD,
    TEXT,
    UNKNOWN,
    UNTYPED,
    SqlType,
)
from app_framework.sql_endpoint.typing.values import TypedValue

RANDOM = ("random", "gen_random_uuid")
"""The functions with another result for each row."""

_COMPARISONS = {
    "=": "COMPARE_EQUAL", "<>": "COMPARE_NOTEQUAL", "!=": "COMPARE_NOTEQUAL", "<": "COMPARE_LESSTHAN",
    ">": "COMPARE_GREATERTHAN", "<=": "COMPARE_LESSTHANOREQUALTO", ">=": "COMPARE_GREATERTHANOREQUALTO",
}  # fmt: skip
"""The comparisons that are written as OPERATOR(pg_catalog.=)."""
_LIKES = ("~~", "~~*", "!~~", "!~~*")
_INTERVAL_PARTS = ("years", "months", "weeks", "days", "hours", "mins", "secs")


@dataclass(frozen=True, slots=True)
class StatementParameters:
    """The parameters of a statement."""

    types: Sequence[SqlType | None] = ()  # None for those whose place decides
    values: Sequence[object] | None = None  # None while the statement is described
    are_kept: bool = True  # whether those without values stay in the tree; otherwise they are null


TypeSubquery = Callable[[Node, Scope, bool], tuple[Node, list[SqlType]]]
"""Returns a typed query and the types of its columns. The flag says whether their values are used."""


class ExpressionTyper:
    """Types the expressions of one statement.

    Args:
        casts: converts values.
        catalogue: the names of the catalogue's own functions.
        parameters: the parameters.
        subquery: types subqueries.

    Attributes:
        last_parameter: the highest number of a parameter so far.
    """

    def __init__(
        self, casts: Casts, catalogue: Collection[str], parameters: StatementParameters, subquery: TypeSubquery
    ) -> None:
        self.last_parameter = 0
        self._casts = casts
        self._budget = casts.templates.budget
        self._calls = Calls(casts, catalogue)
        self._parameters = parameters
        self._subquery = subquery
        self._by_class: Mapping[str, Callable[[Node, Scope], TypedValue]] = {
            "BETWEEN": self._between, "CASE": self._case, "CAST": self._cast, "COLLATE": self._collate,
            "COLUMN_REF": self._column, "COMPARISON": self._comparison, "CONJUNCTION": self._conjunction,
            "CONSTANT": self._constant, "FUNCTION": self._call, "OPERATOR": self._operator,
            "PARAMETER": self._parameter, "POSITIONAL_REFERENCE": self._positional, "SUBQUERY": self._query,
            "STAR": self._row, "WINDOW": self._call,
        }  # fmt: skip

    def value(self, node: Node, scope: Scope) -> TypedValue:
        """Return an expression with its type. The given tree is not changed.

        Raises:
            SqlError: it has an error, or is not supported.
        """
        self._budget.given += 1
        try:
            found = self._by_class.get(node["class"], _refuse)(node, scope)
        except SqlError as error:
            error.position = error.position or locate(node)
            raise
        if (place := tree.place_of(node)) is not None:
            found.node.setdefault("query_location", place)
        if (found.unrounded or found.row_scale) and scope.groups and tree.key_of(found.node) in scope.groups:
            return replace(found, unrounded=None, row_scale=None)  # only the value is a group, not its parts
        return found

    def settled(self, node: Node, scope: Scope) -> TypedValue:
        """Return an expression in a place that does not ask for a type, where a string is a text."""
        return self._casts.read(self.value(node, scope), TEXT)

    def condition(self, node: Node, scope: Scope) -> Node:
        """Return an expression that must be true, false or null."""
        found = self._casts.read(self.value(node, scope), BOOL)
        if found.type not in (BOOL, UNTYPED):
            raise SqlError(f"A condition must be a boolean, not {found.type}.", TYPE_MISMATCH, position=locate(node))
        return found.node

    def read_column(self, column: ScopeColumn, scope: Scope, position: int = 0) -> TypedValue:
        """Return the value of a column."""
        if column.measure is not None:
            scope.measures.append(replace(column.measure, position=position))
        is_plain = column.node["class"] == "COLUMN_REF"
        return TypedValue(dict(column.node) if is_plain else self._budget.copy(column.node), column.type)

    def compare(self, kind: str, left: TypedValue, right: TypedValue) -> Node:
        """Return the comparison of two values in their common type."""
        if left.type == right.type == RECORD and left.items and right.items:
            if len(left.items) != len(right.items):
                raise SqlError("The rows of a comparison have different numbers of values.")
            pairs = list(zip(left.items, right.items, strict=True))
            if kind in ("COMPARE_EQUAL", "COMPARE_NOTEQUAL"):
                parts = [self.compare(kind, *pair) for pair in pairs]
                return tree.all_of(parts) if kind == "COMPARE_EQUAL" else tree.any_of(parts)
            sides = [self._comparable(pair) for pair in pairs]
            if "DISTINCT" in kind:
                parts = [tree.compare(kind, *pair) for pair in sides]
                return tree.any_of(parts) if kind == "COMPARE_DISTINCT_FROM" else tree.all_of(parts)
            # The first values that are not known to be equal decide.
            differ = [tree.compare("COMPARE_EQUAL", *self._budget.copy(pair)) for pair in sides[:-1]]
            decided = [tree.compare("COMPARE_DISTINCT_FROM", equal, tree.boolean(True)) for equal in differ]
            *results, last = (tree.compare(kind, *pair) for pair in sides)
            return tree.case([*zip(decided, results, strict=True)], last) if decided else last
        return tree.compare(kind, *self._comparable([left, right]))

    def _comparable(self, values: Sequence[TypedValue]) -> list[Node]:
        values, kind = self._casts.find_common(values, "A comparison")
        if kind.name == "float4" and any(value.type != kind for value in values):
            kind = SqlType("float8")
        if any(value.type.name == "bpchar" for value in values) and all(e.type != TEXT for e in values):
            # compared without padding
            values = [replace(value, type=SqlType("bpchar")) for value in values]
            kind = TEXT
        if kind.family in ("int2", "int4", "int8"):  # DuckDB compares all integers exactly
            return [value.node for value in values]
        return [self._casts.convert(value, kind).node for value in values]

    # Leaves

    def _constant(self, node: Node, scope: Scope) -> TypedValue:
        kind = node["literal"]["kind"]
        text = node["literal"].get("text", "")
        if kind in ("INTEGER", "NUMERIC"):
            return read_number(text.replace("_", ""))
        if kind == "BOOLEAN":
            return TypedValue(tree.boolean(text == "true"), BOOL)
        if kind not in ("STRING", "NULL_LITERAL"):
            return TypedValue({**node, "alias": ""}, UNTYPED)
        return TypedValue(tree.text(text), UNKNOWN, text) if kind == "STRING" else TypedValue(tree.null(), UNKNOWN)

    def _parameter(self, node: Node, scope: Scope) -> TypedValue:
        number = int(node["identifier"])
        known = self._parameters
        self.last_parameter = max(self.last_parameter, number)
        kind = known.types[number - 1] if number <= len(known.types) else None
        if known.values is not None:
            found = _convert_argument(known.values[number - 1])
        else:
            found = TypedValue({**node, "alias": ""} if known.are_kept else tree.null(), UNKNOWN, parameter=number)
        return found if kind is None else self._casts.read(found, kind)

    def _column(self, node: Node, scope: Scope) -> TypedValue:
        path = node["column_names"]
        if (column := scope.find(path)) is not None:
            return self.read_column(column, scope, locate(node))
        if len(path) == 1 and scope.table(path[0]) is not None:
            return self._row({"relation_name": path[0]}, scope)
        if len(path) > 1 and (column := scope.find(path[:-1])) is not None and column.type == UNTYPED:
            record = self.read_column(column, scope).node
            return TypedValue(tree.operator("STRUCT_EXTRACT", record, tree.text(path[-1])), UNTYPED)
        raise scope.unknown(path)

    def _row(self, node: Node, scope: Scope) -> TypedValue:
        """Return `table.*` in an expression, which is the whole row."""
        name = node["relation_name"]
        table = scope.table(name) if name else None
        if table is None or table.cube:
            return _refuse(node, scope)
        scope.measures += [replace(column.measure, is_aggregable=False) for column in table.columns if column.measure]
        items = tuple(TypedValue(dict(column.node), column.type) for column in table.columns)
        return TypedValue(tree.column(table.alias), RECORD, items=items)

    def _positional(self, node: Node, scope: Scope) -> TypedValue:
        """The parser writes `ARRAY(SELECT …)` with the position of a column."""
        if not 1 <= node["index"] <= len(scope.columns):
            return _refuse(node, scope)
        return self.read_column(scope.columns[node["index"] - 1], scope)

    # Operators

    def _cast(self, node: Node, scope: Scope) -> TypedValue:
        if node.get("try_cast"):
            raise SqlError("TRY_CAST is not supported.", UNSUPPORTED, "Use CAST inside CASE.")
        child = node["child"]
        if child["type"] == "ARRAY_CONSTRUCTOR":  # its strings are read in the type of the cast
            items = [self.value(operand, scope) for operand in child["children"]]
            if all(item.type == UNKNOWN for item in items):
                return self._casts.cast(TypedValue(tree.null(), UNKNOWN, items=tuple(items)), node["type_expr"])
            return self._casts.cast(self._casts.array(items), node["type_expr"])
        return self._casts.cast(self.value(child, scope), node["type_expr"])

    def _collate(self, node: Node, scope: Scope) -> TypedValue:
        """Leave out a collation that compares bytes, as DuckDB does without one."""
        name = node["collation"].rpartition(".")[2].lower()
        if name not in ("default", "c", "posix", "ucs_basic"):
            raise SqlError(f"The collation {name!r} is not supported.", UNSUPPORTED)
        return self.value(node["child"], scope)

    def _comparison(self, node: Node, scope: Scope) -> TypedValue:
        left = self.value(node["left"], scope)
        right = self.value(node["right"], scope)
        return TypedValue(self.compare(node["type"], left, right), BOOL)

    def _between(self, node: Node, scope: Scope) -> TypedValue:
        parts = ("input", "lower", "upper")
        values = self._comparable([self.value(node[part], scope) for part in parts])
        return TypedValue({**node, "alias": "", **dict(zip(parts, values, strict=True))}, BOOL)

    def _conjunction(self, node: Node, scope: Scope) -> TypedValue:
        conditions = [self.condition(operand, scope) for operand in node["children"]]
        return TypedValue({**node, "alias": "", "children": conditions}, BOOL)

    def _case(self, node: Node, scope: Scope) -> TypedValue:
        conditions = [self.condition(check["when_expr"], scope) for check in node["case_checks"]]
        written = [node["else_expr"], *(check["then_expr"] for check in node["case_checks"])]
        otherwise, *results = self._casts.unify([self.value(branch, scope) for branch in written], "CASE")
        branches = [(when, then.node) for when, then in zip(conditions, results, strict=True)]
        found = TypedValue(tree.case(branches, otherwise.node), _choose_result_type([otherwise, *results]))

        def choose(scales: list[Node]) -> Node:
            return tree.case([*zip(self._budget.copy(conditions), scales[1:], strict=True)], scales[0])

        return with_row_scale(found, [otherwise, *results], choose)

    def _coalesce(self, given: Sequence[TypedValue]) -> TypedValue:
        values = self._casts.unify(given, "COALESCE")
        found = TypedValue(
            tree.operator("OPERATOR_COALESCE", *(value.node for value in values)), _choose_result_type(values)
        )

        def choose(scales: list[Node]) -> Node:
            known = [tree.operator("OPERATOR_IS_NOT_NULL", self._budget.copy(value.node)) for value in values[:-1]]
            return tree.case([*zip(known, scales, strict=False)], scales[-1]) if known else scales[0]

        return with_row_scale(found, values, choose)

    def _operator(self, node: Node, scope: Scope) -> TypedValue:
        kind = node["type"]
        if kind == "OPERATOR_NOT":
            return TypedValue(tree.operator(kind, self.condition(node["children"][0], scope)), BOOL)
        values = [self.value(operand, scope) for operand in node.get("children", ())]
        if kind == "COMPARE_IN":
            return self._among(values[0], values[1:])
        if kind == "COMPARE_NOT_IN":
            return TypedValue(tree.operator("OPERATOR_NOT", self._among(values[0], values[1:]).node), BOOL)
        if kind == "ARRAY_CONSTRUCTOR":
            return self._casts.array(values)
        if kind == "OPERATOR_COALESCE":
            return self._coalesce(values)
        if kind in ("OPERATOR_IS_NULL", "OPERATOR_IS_NOT_NULL") and values[0].type == RECORD and values[0].items:
            return TypedValue(tree.all_of([tree.operator(kind, item.node) for item in values[0].items]), BOOL)
        if kind in ("ARRAY_EXTRACT", "ARRAY_SLICE") and values[0].type.element:
            values[1:] = map(self._place_in_array, values[1:])
        written = tree.operator(kind, *(value.node for value in values))
        if kind == "GROUPING_FUNCTION":
            return TypedValue(tree.cast(written, INT4.node(), keeps_value=True), INT4)
        first = values[0].type if values else UNTYPED
        results = {
            "OPERATOR_IS_NULL": BOOL, "OPERATOR_IS_NOT_NULL": BOOL, "STRUCT_EXTRACT": UNTYPED,
            "ARRAY_EXTRACT": first.element or UNTYPED, "ARRAY_SLICE": first.element.array if first.element else UNTYPED,
        }  # fmt: skip
        return TypedValue(written, results[kind]) if kind in results else _refuse(node, scope)

    def _place_in_array(self, place: TypedValue) -> TypedValue:
        """Return an index that is never negative, because DuckDB would count from the end."""
        if place.type.family not in INTEGERS or (tree.integer_of(place.node) or 0) > 0:
            return place
        return TypedValue(self._casts.templates.fill("CASE WHEN $1 < 0 THEN 0 ELSE $1 END", place.node), place.type)

    def _among(self, value: TypedValue, listed: Sequence[TypedValue]) -> TypedValue:
        if value.type == RECORD and value.items:
            rows = [self.compare("COMPARE_EQUAL", self._copy(value), item) for item in listed]
            return TypedValue(tree.any_of(rows), BOOL)
        return TypedValue(tree.operator("COMPARE_IN", *self._comparable([value, *listed])), BOOL)

    def _copy(self, row: TypedValue) -> TypedValue:
        return replace(row, items=tuple(replace(item, node=self._budget.copy(item.node)) for item in row.items or ()))

    # Subqueries

    def _query(self, node: Node, scope: Scope) -> TypedValue:
        kind = node["subquery_type"]
        left = self.value(node["child"], scope) if kind == "ANY" else None
        if left is not None and (array := _find_unnested_array(node["subquery"]["node"])) is not None:
            return self._compare_with_array(node, left, self.value(array, scope))
        query, columns = self._subquery(node["subquery"]["node"], scope, kind != "EXISTS")
        found = {**node, "alias": "", "subquery": {**node["subquery"], "node": query}}
        if left is None:
            return TypedValue(found, columns[0] if kind == "SCALAR" else BOOL)
        if left.type == RECORD or len(columns) != 1:
            return TypedValue({**found, "child": left.node}, BOOL)
        return self._compare_with_rows(found, left, query, columns[0])

    def _compare_with_array(self, node: Node, left: TypedValue, array: TypedValue) -> TypedValue:
        array = self._casts.read(array, (TEXT if left.type == UNKNOWN else left.type).array)
        if array.items and node["comparison_type"] == "COMPARE_EQUAL":
            return self._among(left, array.items)
        query = tree.select(tree.call("unnest", arguments=[array.node]))
        return self._compare_with_rows({**node, "alias": ""}, left, query, array.type.element or UNTYPED)

    def _compare_with_rows(self, node: Node, left: TypedValue, query: Node, kind: SqlType) -> TypedValue:
        column = tree.column("compared", "value")
        child, right = self._comparable([left, TypedValue(column, kind)])
        if right is not column:
            query = {**tree.select(right), "from_table": tree.subquery(query, "compared", ["value"])}
        return TypedValue({**node, "child": child, "subquery": {**node["subquery"], "node": query}}, BOOL)

    # Calls

    def _call(self, node: Node, scope: Scope) -> TypedValue:
        name = name_of(node)[-1]
        if name in _LIKES and (patterns := _find_like_patterns(arguments_of(node)[-1])) is not None:
            return self._match_patterns(node, *patterns, scope)
        if name not in (*MARKERS, *_COMPARISONS, "row", "list_value"):
            self._calls.check_name(name_of(node))
        kind = "aggregate" if name in MARKERS else kind_of(name)
        _check_form(node, name, kind)
        scope.is_row_by_row &= kind in ("", "scalar") and name not in RANDOM
        before, scope.measures = scope.measures, []
        node = self._with_clauses(node, scope) if kind in ("aggregate", "ordered", "window") else node
        written = _arguments(node, name) + ([node["order_bys"]["orders"][0]["expression"]] if kind == "ordered" else [])
        arguments = [self.value(argument, scope) for argument in written]
        read, scope.measures = scope.measures, before
        if kind in ("aggregate", "ordered") and not read:
            scope.has_intervals |= any(argument.type.name == "interval" for argument in arguments)
        if kind not in ("aggregate", "ordered") or node["class"] == "WINDOW":
            scope.measures += read
        elif lost := next((measure for measure in read if not measure.is_aggregable), None):
            hint = "Aggregate it in the subquery that reads the cube, before any LIMIT, UNION, DISTINCT or window."
            text = f"The measure {lost.name!r} has no values in the rows of this subquery."
            raise SqlError(text, UNSUPPORTED, hint, lost.position)
        elif name in MARKERS or (read and _is_measure_itself(name, arguments)):
            return _measure(name, arguments, node, is_measure=bool(read))
        return self._write_call(name, arguments, node)

    def _match_patterns(self, node: Node, word: str, written: Node, scope: Scope) -> TypedValue:
        """Return `text LIKE ANY (array)`, or the same with ALL."""
        value = self.value(arguments_of(node)[0], scope)
        patterns = self._casts.read(self.value(written, scope), TEXT.array)
        if patterns.items is None and not patterns.parameter:
            raise SqlError(f"The patterns of {word.upper()} must be a list, such as ARRAY['a%', 'b%'].", UNSUPPORTED)
        parts = [
            self._calls.write(
                name_of(node)[-1], [replace(value, node=self._budget.copy(value.node)), pattern], node
            ).node
            for pattern in patterns.items or ()
        ]
        found = tree.all_of(parts) if word == "all" else tree.any_of(parts)
        return TypedValue(found if parts else tree.regardless(value.node, found), BOOL)

    def _write_call(self, name: str, arguments: Sequence[TypedValue], node: Node) -> TypedValue:
        if name in _COMPARISONS and len(arguments) == 2:
            return TypedValue(self.compare(_COMPARISONS[name], *arguments), BOOL)
        if name == "row":
            return TypedValue(tree.call(name, arguments=[e.node for e in arguments]), RECORD, items=tuple(arguments))
        if name == "list_value":
            return self._casts.array(arguments)
        self._calls.check_name([name])  # a comparison with another number of operands
        found = self._calls.write(name, arguments, node)
        if name == "generate_series":  # DuckDB returns an array outside of FROM
            return TypedValue(
                tree.cast(tree.call("unnest", arguments=[_call_in(found.node)]), found.type.node()), found.type
            )
        return found

    def table_function(self, node: Node, scope: Scope) -> tuple[Node, SqlType]:
        """Return the call of a function that returns rows in `FROM`, and the type of its values."""
        found = self._calls.write(
            name_of(node)[-1], [self.value(argument, scope) for argument in arguments_of(node)], node
        )
        return _call_in(found.node), found.type

    def _with_clauses(self, call: Node, scope: Scope) -> Node:
        """Return the call of an aggregate or window function with everything typed but its arguments."""
        call = dict(call)
        for key in ("filter", "filter_expr"):
            if call.get(key):
                call[key] = self.condition(call[key], scope)
                scope.refuse_measures("FILTER")
        if call.get("order_bys"):
            orders = call["order_bys"].get("orders") or ()
            if kind_of(name_of(call)[-1]) == "ordered":  # its value is typed as an argument
                orders = [dict(order) for order in orders]
            else:
                orders = self._orders(orders, scope)
            call["order_bys"] = {**call["order_bys"], "orders": orders}
        for key in ("orders", "arg_orders"):
            if call.get(key):
                call[key] = self._orders(call[key], scope)
        if call.get("partitions"):
            call["partitions"] = [self.settled(partition, scope).node for partition in call["partitions"]]
        for key in ("start_expr", "end_expr"):
            if call.get(key):
                is_range = "RANGE" in call[key.removesuffix("_expr")]
                call[key] = self._casts.read(
                    self.value(call[key], scope), SqlType("interval" if is_range else "int8")
                ).node
        return call

    def _orders(self, orders: Sequence[Node], scope: Scope) -> list[Node]:
        return [{**order, "expression": self.settled(order["expression"], scope).node} for order in orders]


def _refuse(node: Node, scope: Scope) -> TypedValue:
    raise SqlError("This kind of expression is not supported.", UNSUPPORTED)


def _choose_result_type(values: Sequence[TypedValue]) -> SqlType:
    """Return the type of a choice between unified values."""
    return UNTYPED if any(value.type == UNTYPED for value in values) else values[0].type


def _convert_argument(value: object) -> TypedValue:
    """Return the value of a parameter as a string or a list of them, which its type will read."""
    if isinstance(value, list):
        return TypedValue(tree.null(), UNKNOWN, items=tuple(map(_convert_argument, value)))
    if value is None:
        return TypedValue(tree.null(), UNKNOWN)
    text = write_literal(value)
    return TypedValue(tree.text(text), UNKNOWN, text)


def _find_unnested_array(query: Node) -> Node | None:
    """Return the array of `SELECT unnest(array)`, as which DuckDB's parser reads `ANY(array)`."""
    items = query.get("select_list", ())
    if len(items) != 1 or items[0]["class"] != "FUNCTION" or query["from_table"]["type"] != "EMPTY":
        return None
    is_plain = not query["modifiers"] and not query["where_clause"] and not query["cte_map"]["map"]
    arguments = arguments_of(items[0])
    return arguments[0] if is_plain and name_of(items[0]) == ("unnest",) and len(arguments) == 1 else None


def _find_like_patterns(node: Node) -> tuple[str, Node] | None:
    """Return the word and the array of `ANY (array)` behind LIKE, which the parser gets as a call."""
    is_list = node["class"] == "FUNCTION" and name_of(node)[-1] in QUANTIFIERS and len(arguments_of(node)) == 1
    return (name_of(node)[-1], arguments_of(node)[0]) if is_list else None


def _call_in(node: Node) -> Node:
    """Return a call without the cast to the type of its result."""
    found: Node = node["child"] if node["class"] == "CAST" else node
    return found


def _check_form(call: Node, name: str, kind: str) -> None:
    """Refuse clauses that a function does not take, because they would be ignored."""
    orders = (call.get("order_bys") or {}).get("orders") or ()
    if (call["class"] == "WINDOW") != (kind == "window") and (kind != "aggregate" or name in MARKERS):
        raise SqlError(f"{name} needs OVER." if kind == "window" else f"{name} is not a window function.")
    if kind == "ordered" and len(orders) != 1:
        raise SqlError(f"{name} needs WITHIN GROUP (ORDER BY value).")
    if kind not in ("aggregate", "ordered", "window") and (orders or call.get("distinct") or call.get("filter")):
        raise SqlError(f"{name} is not an aggregate function, so it takes no DISTINCT, ORDER BY or FILTER.")


def _arguments(call: Node, name: str) -> list[Node]:
    """Return the arguments of a call in the order of its parameters."""
    named = {
        argument["name"].lower(): argument["expression"] for argument in call.get("arguments") or () if argument["name"]
    }
    if name == "make_interval" and named.keys() <= {*_INTERVAL_PARTS}:
        given = [argument["expression"] for argument in call.get("arguments") or () if not argument["name"]]
        return given + [named.get(part, tree.number(0)) for part in _INTERVAL_PARTS[len(given) :]]
    if named:
        raise SqlError(f"{name} does not support the named argument {min(named)!r}.", UNSUPPORTED)
    return [argument for argument in arguments_of(call) if name != "count" or argument["class"] != "STAR"]


def _is_measure_itself(name: str, arguments: Sequence[TypedValue]) -> bool:
    """Return whether an aggregate of a measure has the measure's own type, whatever the function returns otherwise."""
    is_column = len(arguments) == 1 and arguments[0].node["class"] == "COLUMN_REF"
    family = arguments[0].type.family if is_column else "int8"
    return family not in NUMBERS or (name == "count" and family not in ("int2", "int4", "int8"))


def _measure(name: str, arguments: Sequence[TypedValue], call: Node, *, is_measure: bool) -> TypedValue:
    if len(arguments) != 1 or not is_measure:
        raise SqlError(f"{name.upper()}(…) needs a measure.", UNSUPPORTED)
    written = tree.call(name, arguments=[arguments[0].node])
    clauses = {key: call.get(key) for key in ("filter", "distinct", "order_bys")}
    return TypedValue({**written, **clauses, AGGREGATE: True, "query_location": locate(call) - 1}, arguments[0].type)
