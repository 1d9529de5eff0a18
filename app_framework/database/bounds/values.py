"""Estimates from a syntax tree how much memory the values of a statement can take, before it runs.

DuckDB computes each expression for 2,048 rows at a time, and does not count these values against its memory limit.
Some sizes are known only when the statement runs, such as the count of `repeat` or the result of `string_agg`. They
get the largest allowance with which the statement fits, and the caller has to enforce it with `RunTimeCheck`.
"""

from __future__ import annotations

import math
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Any, Literal

from app_framework.database.bounds.growth import (
    ELEMENT_BYTES,
    NUMBER_BYTES,
    STORED_BYTES,
    ValueSize,
    largest,
    result_size,
)
from app_framework.database.bounds.tokens import (
    EXPRESSION_PARTS,
    STATEMENT_PARTS,
    BoundExceededError,
    check_written_out,
)

Node = dict[str, Any]

VALUE_BYTES_MAX = 16 << 20
"""The largest value that an expression may build."""
BATCH_BYTES_MAX = 256 << 20
"""The most memory of all values that are computed for one batch of rows."""
BATCH_ROWS = 2_048
COLUMNS_MAX = 1_664
"""The most columns of a query, as in PostgreSQL."""
CONJUNCTIONS_MAX = 32
"""The deepest nesting of `AND` and `OR` in each other. DuckDB's optimizer takes seconds for twice as many."""

_ALLOWANCES = (VALUE_BYTES_MAX, 4 << 20, 1 << 20, 64 << 10, 32 << 10, 16 << 10, 4 << 10, 1 << 10, 256)

_COPIES = {
    **dict.fromkeys(("between", "nullif", "split_part", "array_to_string", "fmod", "lambda"), 2),
    **dict.fromkeys(("text", "array_lowest"), 3),
}
"""The number of times that a macro writes an argument, or that DuckDB prepares the body of a lambda."""
_OTHER_MACRO_COPIES = 9
"""The same for the macros of PostgreSQL's catalogue, which are the functions with a schema."""
_COMPARED_CONSTANTS_MAX = 6

_SETS = frozenset({"unnest", "generate_subscripts", "regexp_split_to_table", "_pg_expandarray"})
_ONE_ROW = frozenset({"string_agg", "array_agg", "count", "count_star", "sum", "min", "max", "avg"})
_OF_ANY_SIZE = frozenset({"VARCHAR", "TEXT", "STRING", "CHAR", "BPCHAR", "JSON", "BLOB"})
_CONDITIONS = frozenset({"COMPARISON", "CONJUNCTION", "BETWEEN"})
_TESTS = frozenset({"compare_in", "compare_not_in", "operator_not", "operator_is_null", "operator_is_not_null"})


@dataclass(frozen=True, slots=True)
class RunTimeCheck:
    """A bound that the statement has to check while it runs."""

    kind: Literal["count", "bytes", "series"]  # the node's number, the size of its value, or the length of its series
    node: Node
    limit: int
    function: str  # for the message


def check_values(node: Node) -> Sequence[RunTimeCheck]:
    """Refuse a query or an expression over stored values that can take too much memory.

    Returns:
        The checks that have to be added to the tree.

    Raises:
        BoundExceededError: it exceeds a bound.
    """
    for allowance in _ALLOWANCES:
        estimate = _Estimate(allowance, node)
        try:
            estimate.run()
        except BoundExceededError:
            if not estimate.checks or allowance == _ALLOWANCES[-1]:
                raise
        else:
            break
    return estimate.checks


@dataclass(slots=True)
class _RowEstimate:
    """The columns of a table or a query."""

    columns: list[tuple[str, ValueSize]]
    are_many: bool
    parts: int = 0  # the nodes that each use adds, for a query of `WITH` that is written out


@dataclass(slots=True)
class _Scope:
    """The names that the expressions of one `SELECT` can use."""

    outer: _Scope | None = None
    queries: Mapping[str, _RowEstimate] = field(default_factory=dict)  # those of `WITH`
    has_many_rows: bool = False
    aggregates_to_many: bool = False
    columns: dict[str, ValueSize] = field(default_factory=dict)
    tables: list[tuple[str, _RowEstimate]] = field(default_factory=list)
    largest_bytes: int = STORED_BYTES

    def add_column(self, name: str, size: ValueSize) -> None:
        known = self.columns.get(name, size)
        self.columns[name] = replace(largest([known, size]), parts=max(known.parts, size.parts))
        self.largest_bytes = max(self.largest_bytes, size.bytes)

    def size_of(self, path: Sequence[str]) -> ValueSize:
        """Return the size of a column or of a whole row. An unknown name may be any column, under a new name."""
        scopes = list(self._chain())
        found = [scope.columns[name] for scope in scopes for name in path if name in scope.columns]
        rows = [rows for scope in scopes for name, rows in scope.tables if name == path[-1]]
        found += [
            result_size("row", [size for _, size in estimate.columns]) for estimate in rows if len(estimate.columns) > 1
        ]
        size = largest(found) if found else ValueSize(max(scope.largest_bytes for scope in scopes))
        varies = any(scope.has_many_rows for scope in scopes)
        return replace(size, varies=varies, parts=max((known.parts for known in found), default=1))

    def _chain(self) -> Iterator[_Scope]:
        scope: _Scope | None = self
        while scope is not None:
            yield scope
            scope = scope.outer


class _Estimate:
    """One pass over a tree, in which every size that is not known yet is `allowance` bytes."""

    def __init__(self, allowance: int, root: Node) -> None:
        self.checks: list[RunTimeCheck] = []
        self._allowance = allowance
        self._root = root
        self._result_items = {id(item) for item in root.get("select_list", ())}
        self._bytes = 0
        self._parts = 0  # the nodes so far, with macros and names written out
        self._nodes = 0
        self._conjunctions = 0  # those around the current node

    def run(self) -> None:
        if "class" in self._root:
            self._value(self._root, _Scope(has_many_rows=True))
        else:
            self._query(self._root, _Scope())

    def _charge(self, size: ValueSize, what: str) -> None:
        if size.bytes > VALUE_BYTES_MAX:
            raise BoundExceededError(
                f"A value of {what} can have {size.bytes:,} bytes; the limit is {VALUE_BYTES_MAX:,}."
            )
        self._bytes += max(0, size.bytes - STORED_BYTES) * (BATCH_ROWS if size.varies else 1)
        if self._bytes > BATCH_BYTES_MAX:
            limit = (
                f"{BATCH_BYTES_MAX // BATCH_ROWS:,} bytes for each row" if size.varies else f"{BATCH_BYTES_MAX:,} bytes"
            )
            raise BoundExceededError(
                f"A value of {what} can have {size.bytes:,} bytes; the limit for all computed values together is "
                f"{limit}."
            )

    def _count(self, parts: int) -> None:
        self._parts += parts
        self._nodes += 1
        check_written_out(self._parts, self._nodes, EXPRESSION_PARTS if "class" in self._root else STATEMENT_PARTS)

    # Queries

    def _query(self, node: Node, outer: _Scope) -> _RowEstimate:
        scope = _Scope(outer, self._with(node, outer))
        if node["type"] == "SELECT_NODE":
            return self._select(node, scope)
        if node["type"] == "RECURSIVE_CTE_NODE":
            return self._recursive(node, scope)
        rows = _unite_rows([self._query(child, scope) for child in node.get("children", ())])
        self._add_table(scope, "", rows)
        self._below(node.get("modifiers"), scope)
        return rows

    def _with(self, node: Node, outer: _Scope) -> Mapping[str, _RowEstimate]:
        named = node["cte_map"]["map"]
        queries = dict(outer.queries) if named else {}
        for cte in named:
            before = self._parts
            query = cte["value"]
            rows = _rename_columns(self._query(query["query_node"], _Scope(outer, queries)), query["aliases"])
            is_written_out = query.get("materialized") == "CTE_MATERIALIZE_NEVER"
            queries[cte["key"].lower()] = replace(rows, parts=self._parts - before if is_written_out else 0)
        return queries or outer.queries

    def _recursive(self, node: Node, scope: _Scope) -> _RowEstimate:
        """Return the rows of a recursive query. Columns that grow with each step are limited to the allowance."""
        first = _rename_columns(self._query(node["left"], scope), node["aliases"])
        first.are_many = True
        scope.queries = {**scope.queries, node["cte_name"].lower(): first}
        before = self._bytes, self._parts, len(self.checks)
        step = self._query(node["right"], scope)
        items = node["right"].get("select_list", ())
        sizes = [size for _, size in first.columns]
        if len(step.columns) != len(sizes) or len(items) != len(sizes) or any(e["class"] == "STAR" for e in items):
            if largest([size for _, size in step.columns]).bytes > max(STORED_BYTES, largest(sizes).bytes):
                raise BoundExceededError("A recursive query whose values grow has to list its columns in one SELECT.")
            return first
        self._bytes, self._parts = before[:2]
        del self.checks[before[2] :]
        for place, (item, (_, size)) in enumerate(zip(items, step.columns, strict=True)):
            if size.bytes > max(STORED_BYTES, sizes[place].bytes) or size.element or _builds_text(item):
                self.checks.append(RunTimeCheck("bytes", item, self._allowance, "a recursive query"))
                grown = largest([sizes[place], ValueSize(self._allowance)])
                first.columns[place] = first.columns[place][0], grown
        self._query(node["right"], scope)
        return first

    def _select(self, node: Node, scope: _Scope) -> _RowEstimate:
        self._source(node["from_table"], scope)
        scope.aggregates_to_many = (
            bool(node.get("group_expressions")) or node["aggregate_handling"] != "STANDARD_HANDLING"
        )
        called = {_name(call) for call in _find_calls(node["select_list"])}
        is_one_group = not scope.aggregates_to_many and not called.isdisjoint(_ONE_ROW)
        are_many = (scope.has_many_rows and not is_one_group) or not called.isdisjoint(_SETS)
        columns: list[tuple[str, ValueSize]] = []
        for item in node["select_list"]:
            if item["class"] == "STAR":
                self._below(list(item.values()), scope)
                table = item.get("relation_name", "").lower()
                columns += [column for name, rows in scope.tables if table in ("", name) for column in rows.columns]
            else:
                size = self._value(item, scope)
                columns.append(((item["alias"] or item.get("column_names", [""])[-1]).lower(), size))
                if item["alias"]:  # DuckDB writes an item out where a later one uses its name
                    scope.add_column(columns[-1][0], replace(size, bytes=max(size.bytes, STORED_BYTES)))
            if len(columns) > COLUMNS_MAX:
                raise BoundExceededError(f"A query has at most {COLUMNS_MAX:,} columns.")
        for _, size in columns:
            self._charge(replace(size, varies=are_many and not size.varies), "a column")
        self._below(
            [value for key, value in node.items() if key not in ("select_list", "from_table", "cte_map")], scope
        )
        return _RowEstimate([(name, largest([size])) for name, size in columns], are_many)

    def _source(self, node: Node, scope: _Scope) -> None:
        self._count(1)
        kind = node["type"]
        name = node.get("alias", "")
        if kind == "JOIN":
            self._source(node["left"], scope)
            self._source(node["right"], scope)
            self._below(node.get("condition"), scope)
            return
        if kind == "EMPTY":
            return
        rows = _RowEstimate([("", ValueSize(STORED_BYTES))], are_many=True)
        if kind == "SUBQUERY":
            rows = self._query(node["subquery"]["node"], scope)
        elif kind == "EXPRESSION_LIST":
            rows = _unite_rows(
                [_RowEstimate([("", self._value(cell, scope)) for cell in row], True) for row in node["values"]]
            )
            rows.are_many = len(node["values"]) > 1
        elif kind == "TABLE_FUNCTION":  # it returns its rows in batches
            sizes = [self._value(argument, scope) for argument in _arguments(node["function"])]
            rows = _RowEstimate([("", result_size("unnest", [size])) for size in sizes] or rows.columns, are_many=True)
        elif kind == "BASE_TABLE" and len(path := node["qualified_name"]["path"]) == 1:
            rows = scope.queries.get(path[0].lower(), rows)
            name = name or path[0]
            self._count(rows.parts)
        self._add_table(scope, name.lower(), _rename_columns(rows, node.get("column_name_alias")))

    def _add_table(self, scope: _Scope, name: str, rows: _RowEstimate) -> None:
        self._count(len(rows.columns))
        scope.tables.append((name, rows))
        scope.has_many_rows |= rows.are_many
        for column, size in rows.columns:
            scope.add_column(column, size)

    # Expressions

    def _below(self, part: object, scope: _Scope) -> list[ValueSize]:
        """Return the sizes of the outermost expressions in a part of a tree."""
        if isinstance(part, dict):
            if "class" in part:
                return [] if part["class"] == "TYPE" else [self._value(part, scope)]
            part = list(part.values())
        if not isinstance(part, list):
            return []
        return [size for item in part if isinstance(item, dict | list) for size in self._below(item, scope)]

    def _value(self, node: Node, scope: _Scope) -> ValueSize:
        before = self._parts
        kind = node["class"]
        if kind == "CONSTANT":
            self._count(1)
            text = node["literal"].get("text", "")
            return ValueSize(len(text.encode(errors="replace")), text=text)
        if kind == "COLUMN_REF":
            size = scope.size_of([name.lower() for name in node["column_names"]])
            self._count(size.parts)
            return size
        name = _name(node)
        self._conjunctions += kind == "CONJUNCTION"
        if self._conjunctions > CONJUNCTIONS_MAX:
            raise BoundExceededError(f"AND and OR are nested too deeply: the limit is {CONJUNCTIONS_MAX} levels.")
        given = [self._value(argument, scope) for argument in _arguments(node)]
        others = self._below([value for key, value in node.items() if key not in ("arguments", "subquery")], scope)
        self._conjunctions -= kind == "CONJUNCTION"
        given = given or others
        varies = any(argument.varies for argument in (*given, *others)) or (
            name in _SETS or name in ("random", "gen_random_uuid")
        )
        if kind == "SUBQUERY":
            rows = self._query(node["subquery"]["node"], scope)
            is_value = node["subquery_type"] == "SCALAR"
            size = replace(largest([size for _, size in rows.columns] if is_value else []), varies=scope.has_many_rows)
        elif name in ("string_agg", "array_agg"):
            size = self._aggregate(node, name, given, scope)
        else:
            size = replace(self._result(node, name, given), varies=varies or kind == "WINDOW")
        self._charge(size, name)
        if name in ("compare_in", "compare_not_in"):
            self._count(given[0].parts * (_count_comparisons(given[1:]) - 1))
        copies = _COPIES.get(name, _OTHER_MACRO_COPIES if node.get("schema") else 1)
        self._count(1 + (self._parts - before) * (copies - 1))
        return replace(size, parts=self._parts - before)

    def _result(self, node: Node, name: str, given: Sequence[ValueSize]) -> ValueSize:
        if node["class"] in _CONDITIONS or name in _TESTS:
            return ValueSize()
        if node["class"] == "CAST":
            return _estimate_cast(node["type_expr"], given[0])
        if name == "text" and given:
            return _estimate_cast({"type_name": "VARCHAR"}, given[0])
        if name in ("repeat", "lpad", "rpad") and len(given) > 1:
            unit_bytes = max(1, given[0].bytes if name == "repeat" else min(4, given[-1].bytes))
            count = _number(given[1].text)
            if count is None:
                count = self._allowance // unit_bytes
                self.checks.append(RunTimeCheck("count", _arguments(node)[1], count, name))
            return ValueSize(unit_bytes * count + (0 if name == "repeat" else min(given[0].bytes, 4 * count)))
        if name == "generate_series" and len(given) > 1:
            self.checks.append(RunTimeCheck("series", node, self._allowance // NUMBER_BYTES, name))
            self._count(3 * sum(argument.parts for argument in given))
            return ValueSize(self._allowance, NUMBER_BYTES)
        return result_size(name, given)

    def _aggregate(self, node: Node, name: str, given: Sequence[ValueSize], scope: _Scope) -> ValueSize:
        """Return the size of an aggregate that collects values. DuckDB counts them while it collects them."""
        if id(node) in self._result_items and node["class"] == "FUNCTION":
            return ValueSize(varies=True)  # no expression can multiply it
        self.checks.append(RunTimeCheck("bytes", node, self._allowance, name))
        element = largest(given[:1]).bytes if name == "array_agg" else None
        return ValueSize(self._allowance, element, varies=scope.aggregates_to_many or node["class"] == "WINDOW")


def _count_comparisons(items: Sequence[ValueSize]) -> int:
    """Return how often DuckDB may write the operand of `IN`. Only a long list of constants becomes a join."""
    return len(items) if any(item.varies for item in items) else min(len(items), _COMPARED_CONSTANTS_MAX)


def _estimate_cast(kind: Node, value: ValueSize) -> ValueSize:
    name = kind.get("type_name", "").upper()
    if name == "LIST":
        return largest([value]) if value.element else ValueSize(value.bytes * ELEMENT_BYTES // 2, value.bytes)
    if name not in _OF_ANY_SIZE:
        return ValueSize(text=value.text if _number(value.text) is not None else None)
    return ValueSize(value.bytes, text=value.text) if value.element is None else ValueSize(2 * value.bytes)


def _number(text: str | None) -> int | None:
    """Return a written count, rounded up. It is None if the text is not a plain number."""
    try:
        return None if text is None else max(0, math.ceil(float(text)))
    except ValueError, OverflowError:
        return None


def _unite_rows(parts: Sequence[_RowEstimate]) -> _RowEstimate:
    """Return the columns of rows that follow each other."""
    names = [name for name, _ in parts[0].columns] if parts else []
    if all(len(part.columns) == len(names) for part in parts):
        return _RowEstimate([(name, largest([p.columns[i][1] for p in parts])) for i, name in enumerate(names)], True)
    size = largest([size for part in parts for _, size in part.columns])  # `*` stands for an unknown number of columns
    return _RowEstimate([(name, size) for name in names], True)


def _rename_columns(rows: _RowEstimate, names: Sequence[str] | None) -> _RowEstimate:
    if not names:
        return replace(rows, columns=list(rows.columns))
    sizes = [size for _, size in rows.columns]
    if len(names) != len(sizes):
        return replace(rows, columns=[*((name.lower(), largest(sizes)) for name in names), *rows.columns[len(names) :]])
    return replace(rows, columns=[(name.lower(), size) for name, size in zip(names, sizes, strict=True)])


def _builds_text(item: Node) -> bool:
    """Return whether an expression calls a function whose result is larger than its arguments."""
    some = [ValueSize(STORED_BYTES)] * 3
    names = {_name(call) for call in _find_calls(item)}
    return "repeat" in names or any(result_size(name, some).bytes > STORED_BYTES for name in names)


def _find_calls(part: object) -> Iterator[Node]:
    """Yield the calls of functions in a part of a tree, without those in subqueries."""
    left = [part]
    while left:
        node = left.pop()
        if isinstance(node, list):
            left += node
        elif isinstance(node, dict):
            if node.get("class") == "FUNCTION":
                yield node
            left += (value for key, value in node.items() if key != "subquery")


def _name(node: Node) -> str:
    """Return the name of a function, or the kind of another expression."""
    if node["class"] in ("FUNCTION", "WINDOW"):
        return str(node["qualified_name"]["path"][-1]).lower()
    return str(node["type" if node["class"] == "OPERATOR" else "class"]).lower()


def _arguments(node: Node) -> list[Node]:
    return [argument["expression"] for argument in node.get("arguments") or ()]
