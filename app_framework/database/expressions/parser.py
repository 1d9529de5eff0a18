"""Scalar expressions, parsed with DuckDB's own grammar. Everything that is not scalar is refused.

The engine turns the text into a syntax tree. A walk over the tree allows only listed nodes and functions, and replaces
each name by the result of the caller's `Resolve`. The engine then converts the tree back to SQL.
"""

from __future__ import annotations

import hashlib
import re
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from functools import cached_property, partial
from typing import cast

from app_framework._internal.recent import RecentValues
from app_framework._internal.tabular.datatype import DataType, UnknownTypeError, exact_types
from app_framework._internal.tabular.quoting import quote
from app_framework.database.bounds.tokens import BoundExceededError
from app_framework.database.bounds.values import check_values
from app_framework.database.errors import ExpressionError
from app_framework.database.expressions.amounts import NUMBER_KEY, convert_amounts, describe_number, has_amounts
from app_framework.database.expressions.choices import TreePosition, check_choices, choices
from app_framework.database.expressions.functions import (
    AGGREGATES,
    ARITHMETIC,
    ARRAY_OPERATORS,
    DIVISIONS,
    FUNCTIONS,
    OF_ARRAYS,
    OPERATORS,
    REFUSED_CLASSES,
    SCALAR_CLASSES,
    SCALAR_OPERATORS,
    SCALING_OPERATORS,
    TEMPLATES,
    Templates,
    write_extremes,
)
from app_framework.database.expressions.needed_values import NEVER, MissingValue
from app_framework.errors import near_matches

Node = dict[str, object]
TEXT_MAX = 10_000
CACHED_CHARS_MAX = 200_000
"""The length of all texts whose trees are cached. A tree takes several hundred bytes for each character."""


@dataclass(frozen=True, slots=True)
class Name:
    """The meaning of a name in an expression: a qualified column, or another expression that replaces it."""

    key: object
    column: tuple[str, ...] = ()
    type: DataType | None = None
    expression: Expression | None = None


Resolve = Callable[[tuple[str, ...]], Name]
"""Returns the meaning of a dotted name, given as its parts, or raises `UnresolvedNameError`."""


@dataclass(eq=False)
class UnresolvedNameError(Exception):
    """Raised when a name has no meaning, or several."""

    reason: str
    near: tuple[str, ...] = ()  # the names that were probably meant
    word: str = ""  # the name, if one of `near` can simply replace it


class UnknownColumnNameError(UnresolvedNameError):
    """Raised when no table that an expression may read has a column of a name."""


class AmbiguousNameError(UnresolvedNameError):
    """Raised when a name has several meanings."""


@dataclass(frozen=True, slots=True)
class Expression:
    """A checked scalar expression.

    Args:
        text: the text of the expression.
        sql: the SQL with every name qualified. Integer arithmetic uses 64 bits.
        narrow_sql: the SQL with columns in their own types, for the few functions that need them (``date + int``).
        names: the keys of the used names.
        size: the number of names, constants and operations, including those of the expressions that replace names.
        amount: if the result is an amount, its SQL without the cast to a double, and its type.
    """

    text: str
    sql: str
    narrow_sql: str
    names: frozenset[object]
    size: int = field(compare=False, default=1)
    tree: Node = field(repr=False, compare=False, default_factory=dict)
    narrow_tree: Node = field(repr=False, compare=False, default_factory=dict)
    amount: tuple[str, DataType] | None = field(repr=False, compare=False, default=None)

    def __str__(self) -> str:
        return self.text


def column_text(column: str) -> str:
    """Return a column as an expression.

    >>> column_text("select"), column_text("order date"), column_text("null")
    ('select', '"order date"', '"null"')
    """
    return column if _COLUMN_NAME.fullmatch(column) and column.lower() not in _CONSTANTS else quote(column)


class ExpressionParser:
    """Reads expressions, with the engine's functions for converting SQL to a syntax tree and back.

    The results are cached, because the cubes of a model have many expressions in common.
    """

    def __init__(
        self, parse: Callable[[str], Node], render: Callable[[Node], str], templates: Templates = TEMPLATES
    ) -> None:
        self._templates = templates
        self._parse = parse
        self._render = render
        self._trees = RecentValues[str, tuple[Node, int]](CACHED_CHARS_MAX, weigh=lambda cached: cached[1])
        self._texts = RecentValues[bytes, str](10 * CACHED_CHARS_MAX, weigh=len)

    def read(self, text: str, resolve: Resolve) -> Expression:
        """Return the expression in a text.

        Raises:
            ExpressionError: the text is not a scalar expression over names that `resolve` knows.
        """
        try:
            return self._checked(text, self._node(text), resolve)
        except RecursionError:
            raise ExpressionError(text, "the expression is nested too deeply") from None
        except ExpressionError as error:
            raise self._keyword_error(text, resolve) or error from None

    def read_bounded(self, text: str, resolve: Resolve) -> Expression:
        """Return an expression that a client wrote. Unlike `read`, refuse it if it can take too much time or memory.

        Raises:
            ExpressionError: the text is not a scalar expression over known names, or exceeds a bound.
        """
        try:
            with suppress(ExpressionError):  # `read` explains it better
                check_values(self._node(text))  # before our own functions are written out
            expression = self.read(text, resolve)
            if checks := check_values(expression.tree):  # nothing checks them while the expression runs
                raise ExpressionError(text, f"the length in {checks[0].function} must be a number")
            check_choices(expression.tree)
        except RecursionError:
            raise ExpressionError(text, "the expression is nested too deeply") from None
        except BoundExceededError as error:
            raise ExpressionError(text, str(error)) from None
        return expression

    def _keyword_error(self, text: str, resolve: Resolve) -> ExpressionError | None:
        """Return the error that names columns with the names of keywords, such as `at`, if they are the cause."""
        known = [word for word in dict.fromkeys(_find_words(text)) if _is_known(word, resolve)]
        named = [word for word in known if not self._is_name(word)]
        for words in [*([word] for word in named), *([named] if len(named) > 1 else [])]:
            with suppress(ExpressionError):
                corrected = _WORD.sub(partial(_quote_word, words), text)
                self._syntax(corrected)
                is_one = len(words) == 1
                reason = (
                    f"{' and '.join(f'`{word}`' for word in words)} {'is a word' if is_one else 'are words'} of SQL;"
                    f" as {'a name, it is' if is_one else 'names, they are'} written in double quotes:"
                    f" {', '.join(map(quote, words))}"
                )
                position = next(f.start() for f in _WORD.finditer(text) if f["word"] in words)
                return ExpressionError(text, reason, position, (corrected,), text)
        return None

    def _is_name(self, word: str) -> bool:
        """Return whether a word can be a name without quotes in every expression."""
        with suppress(ExpressionError):
            self._checked(word, self._syntax(f"{word} + 1"), lambda parts: Name(parts, parts))
            return True
        return False

    def exact(self, tree: Node, types_of: Callable[[str], Sequence[DataType]]) -> str:
        """Return the SQL of a checked syntax tree with casts where the engine would round decimals, "" without any.

        `types_of` returns the types of several expressions, given as a list in SQL.
        """

        def read_types(values: Sequence[TreePosition]) -> Sequence[DataType]:
            return types_of(self._text(*(holder[key] for holder, key in values))) if values else ()

        tree = _copy(self._read_as_doubles(tree)[0] if has_amounts(tree) else tree)
        changed = False
        found = [*choices(tree)]
        unchanged = iter(read_types([value for values in found for value in values]))
        for values in found:
            # A choice within another one comes first. With its casts, the other one has other types.
            casts = exact_types(read_types(values) if changed else [next(unchanged) for _ in values])
            if any(casts):
                for (holder, key), kind in zip(values, casts, strict=True):
                    if kind:
                        holder[key] = _filled(self._syntax(f'CAST("value" AS {kind})'), {"value": holder[key]})
                        changed = True
        return self._text(tree) if changed else ""

    def write_needs(self, sql: str, columns: Sequence[str]) -> dict[str, str]:
        """Return the columns that the SQL of an expression may need when they are null, each with the condition."""
        statement = cast("list[dict[str, Node]]", self._parse(f"{_HEAD}{sql})")["statements"])[0]
        tree = cast("list[Node]", statement["node"]["select_list"])[0]
        needs = {column: MissingValue(column, self._text).write_need(tree) for column in columns}
        return {column: need for column, need in needs.items() if need != NEVER}

    def functions(self, text: str) -> frozenset[str]:
        """Return the names of the functions and operators in a text that `read` accepts."""
        found: set[str] = set()
        left: list[object] = [self._node(text)]
        while left:
            part = left.pop()
            if isinstance(part, list):
                left += part
            elif isinstance(part, dict):
                if part.get("class") == "FUNCTION":
                    found.add(cast("dict[str, list[str]]", part["qualified_name"])["path"][-1].lower())
                left += part.values()
        return frozenset(found)

    def _node(self, text: str) -> Node:
        if _NAME.fullmatch(text) and text.lower() not in _CONSTANTS:
            return {**_COLUMN, "column_names": text.split("."), "query_location": len(_HEAD)}
        return self._syntax(text)

    def _checked(self, text: str, node: Node, resolve: Resolve) -> Expression:
        wide = _Walk(text, resolve, self._syntax, self._templates, widen=True)
        wide_node = _copy(wide.check(_copy(node)))  # templates share an argument that they use twice
        narrow_node = wide_node
        if wide.widened:
            narrow_node = _copy(_Walk(text, resolve, self._syntax, self._templates, widen=False).check(_copy(node)))
        written = wide_node
        narrow_written = narrow_node
        amount = None
        if wide.has_amounts:
            written, amount = self._read_as_doubles(wide_node)
            narrow_written = self._read_as_doubles(narrow_node)[0] if wide.widened else written
        sql = self._text(written)
        narrow_sql = self._text(narrow_written)
        return Expression(text, sql, narrow_sql, frozenset(wide.names), wide.size, wide_node, narrow_node, amount)

    def _read_as_doubles(self, tree: Node) -> tuple[Node, tuple[str, DataType] | None]:
        """Return a tree with amounts whose result is no amount, and the value of `Expression.amount`."""

        def fill(template: str, **given: Node) -> Node:
            return cast("Node", _filled(self._syntax(template), given))

        tree = _copy(tree)
        if (kind := convert_amounts(tree, fill)) is None:
            return tree, None
        return fill('CAST("value" AS DOUBLE)', value=tree), (self._text(tree), kind)

    @cached_property
    def _select(self) -> Node:
        """The syntax tree of a SELECT without columns and clauses."""
        statements = cast("list[dict[str, Node]]", self._parse("SELECT 0")["statements"])
        return {**statements[0]["node"], "select_list": []}

    def _syntax(self, text: str) -> Node:
        if not text.strip():
            raise ExpressionError(text, "the expression is empty", 0)
        if (cached := self._trees.get(text)) is not None:
            return cached[0]
        if len(text) > TEXT_MAX:
            raise ExpressionError(text[:60] + "…", f"an expression has at most {TEXT_MAX:,} characters")
        tree = self._parse(f"{_HEAD}{text}\n)")
        if tree.get("error"):
            raise _build_syntax_error(text, tree)
        statements = cast("list[Node]", tree["statements"])
        select = cast("Node", statements[0]["node"])
        columns = cast("list[Node]", select.get("select_list", []))
        has_clauses = {**select, "select_list": []} != self._select
        if len(statements) != 1 or len(columns) != 1 or has_clauses or columns[0].get("alias"):
            raise ExpressionError(text, "this is more than one expression")
        self._trees.keep(text, (columns[0], len(text)))
        return columns[0]

    def _text(self, *nodes: Node) -> str:
        if all(node.get("class") == "COLUMN_REF" for node in nodes):
            return ", ".join(".".join(map(quote, cast("list[str]", node["column_names"]))) for node in nodes)
        key = hashlib.blake2b(repr(nodes).encode(), digest_size=32).digest()
        if (text := self._texts.get(key)) is None:
            statement = {"node": {**self._select, "select_list": [*nodes]}, "named_param_map": []}
            rendered = self._render({"error": False, "statements": [statement]})
            text = self._texts.keep(key, rendered.removeprefix("SELECT ").strip())
        return text


class _Walk:
    """One pass over a syntax tree, which refuses everything that is not scalar and replaces names.

    Nodes that are arrays get the key `ARRAY`, which the engine ignores. It decides what an operator does.
    """

    def __init__(
        self, text: str, resolve: Resolve, syntax: Callable[[str], Node], templates: Templates, *, widen: bool
    ) -> None:
        self._templates = templates
        self.names: set[object] = set()
        self.widened = False
        self.has_amounts = False
        self.size = 0
        self._syntax = syntax
        self._text = text
        self._resolve = resolve
        self._widen = widen

    def check(self, node: Node, *, in_arithmetic: bool = False) -> Node:
        """Return the node with its names replaced."""
        kind = node["class"]
        self.size += 1
        if kind == "COLUMN_REF":
            return self._name(node, in_arithmetic)
        if kind == "FUNCTION":
            return self._function(node)
        if kind == "CAST":
            self._check_type(cast("Node", node["type_expr"]))
            node["child"] = self.check(cast("Node", node["child"]))
            return node
        if kind not in SCALAR_CLASSES and (kind != "OPERATOR" or node["type"] not in SCALAR_OPERATORS):
            what = REFUSED_CLASSES.get(str(kind), str(node.get("type", kind)).lower().replace("_", " "))
            raise self._error(node, f"an expression cannot hold {what}")
        arrays = self._check_children(node)
        return {**node, ARRAY: True} if arrays and node["type"] in KEEPING_ARRAYS else node

    def _check_children(self, node: Node) -> bool:
        """Check the parts of a node, and return whether one of them is an array."""
        arrays = False
        for key, value in node.items():
            if isinstance(value, dict) and "class" in value:
                node[key] = self.check(value)
                arrays |= ARRAY in cast("Node", node[key])
            elif isinstance(value, list):
                for position, item in enumerate(value):
                    if isinstance(item, dict) and "class" in item:
                        value[position] = self.check(item)
                        arrays |= ARRAY in value[position]
                    elif isinstance(item, dict):
                        arrays |= self._check_children(item)
        return arrays

    def _name(self, node: Node, in_arithmetic: bool) -> Node:
        parts = tuple(cast("list[str]", node["column_names"]))
        try:
            name = self._resolve(parts)
        except UnresolvedNameError as error:
            raise replace(self._error(node, error.reason, error.near, error.word), unresolved=error) from None
        if name.expression is not None:
            self.names |= name.expression.names
            self.size += name.expression.size
            self.has_amounts |= has_amounts(name.expression.tree)
            return _copy(name.expression.tree)
        self.names.add(name.key)
        node["column_names"] = list(name.column)
        if name.type is not None and (number := describe_number(name.type)):
            node[NUMBER_KEY] = number
            self.has_amounts |= name.type.amount is not None
        is_array = name.type is not None and name.type.family == "array"
        if is_array:
            node[ARRAY] = True
        if in_arithmetic and name.type is not None and (name.type.element if is_array else name.type).narrow:
            self.widened = True
            if self._widen:
                wide = self._filled_in(f'CAST("value" AS BIGINT{"[]" if is_array else ""})', value=node)
                return {**wide, ARRAY: True} if is_array else wide
        return node

    def _function(self, node: Node) -> Node:
        path = cast("dict[str, list[str]]", node["qualified_name"])["path"]
        name = path[-1].lower()
        known = OPERATORS if node.get("is_operator") else FUNCTIONS
        if len(path) != 1 or (name not in known and name not in FUNCTIONS | OPERATORS):
            raise self._unknown_function(node, name)
        orders = cast("dict[str, list[object]]", node["order_bys"])["orders"]
        arguments = cast("list[Node]", node["arguments"])
        if node.get("distinct") or node.get("filter") or orders or any(a["name"] for a in arguments):
            raise self._error(node, f"{name} takes plain arguments only")
        for argument in arguments:
            argument["expression"] = self.check(cast("Node", argument["expression"]), in_arithmetic=name in ARITHMETIC)
        arrays = [ARRAY in cast("Node", argument["expression"]) for argument in arguments]
        if name in ARRAY_OPERATORS and any(arrays):
            return self._between_arrays(node, name, arguments, arrays)
        if name in ("greatest", "least") and any(arrays):
            given = {str(i): cast("Node", argument["expression"]) for i, argument in enumerate(arguments)}
            return {**self._filled_in(write_extremes(name, arrays), **given), ARRAY: True}
        if name == "array_lowest" and len(arguments) == 2 and not _is_count(cast("Node", arguments[1]["expression"])):
            raise self._error(node, f"{name} takes a number of elements, such as 5, or a part of them, such as 0.05")
        if name in DIVISIONS and len(arguments) == 2:
            # A division by zero is null for all types. DuckDB would return infinity for some.
            divisor = cast("Node", arguments[1]["expression"])
            arguments[1]["expression"] = self._filled_in('nullif("value", 0)', value=divisor)
        result = self._written_out(node, *self._templates[name], arguments) if name in TEMPLATES else node
        return {**result, ARRAY: True} if name == "list_value" or (name in OF_ARRAYS and any(arrays)) else result

    def _between_arrays(self, node: Node, name: str, arguments: list[Node], are_arrays: list[bool]) -> Node:
        """Return the array whose elements are computed from the elements at the same position."""
        first, *others = [cast("Node", argument["expression"]) for argument in arguments]
        if not all(are_arrays):
            if (template := SCALING_OPERATORS.get((are_arrays[0], name, are_arrays[1]))) is None:
                reason = f"{name} needs an array on both sides; an array can only be multiplied or divided by a number"
                raise self._error(node, reason)
            array, number = (first, others[0]) if are_arrays[0] else (others[0], first)
            return {**self._filled_in(template, array=array, number=number), ARRAY: True}
        if not others:  # a sign
            return {**self._filled_in(SIGNED_ARRAYS[name], array=first), ARRAY: True}
        return {**self._filled_in(ARRAY_OPERATORS[name], left=first, right=others[0]), ARRAY: True}

    def _filled_in(self, template: str, **given: Node) -> Node:
        """Return SQL whose columns are replaced by the given nodes."""
        return cast("Node", _filled(self._syntax(template), given))

    def _written_out(self, node: Node, names: tuple[str, ...], template: str, arguments: list[Node]) -> Node:
        """Return the expression that one of our own functions stands for."""
        if len(arguments) != len(names):
            function = cast("dict[str, list[str]]", node["qualified_name"])["path"][-1].lower()
            raise self._error(node, f"{function} takes {' and '.join(names)}")
        given = {name: cast("Node", a["expression"]) for name, a in zip(names, arguments, strict=True)}
        return self._filled_in(template, **given)

    def _unknown_function(self, node: Node, name: str) -> ExpressionError:
        if name in AGGREGATES:
            return self._error(
                node,
                f"{name} is an aggregate, but an expression applies to a single row. Make it a measure: {{{name}: …}}",
            )
        if name == "row":  # the engine's name for `a, b`
            return self._error(node, "an expression gives one value, not several")
        return self._error(node, f"there is no function {name!r} here", near_matches(name, FUNCTIONS), name)

    def _check_type(self, node: Node) -> None:
        path = cast("dict[str, list[str]]", node["qualified_name"])["path"]
        name = path[-1].upper()
        try:
            if len(path) != 1 or name == "ENUM":
                raise UnknownTypeError(".".join(path))
            if name != "INTERVAL":
                DataType.parse(name)
        except UnknownTypeError as error:
            raise self._error(node, f"{error}", error.near, error.text) from None

    def _error(self, node: Node, reason: str, near: tuple[str, ...] = (), word: str = "") -> ExpressionError:
        return ExpressionError(
            self._text, reason, _locate_character(self._text, node.get("query_location")), near, word
        )


ARRAY = "array"
"""The key of a node that is an array."""

KEEPING_ARRAYS = ("CASE_EXPR", "OPERATOR_COALESCE", "OPERATOR_NULLIF", "OPERATOR_TRY")
"""The types of nodes that are an array if one of their parts is."""

SIGNED_ARRAYS = {"+": '"array"', "-": 'list_transform("array", lambda "#element": -"#element")'}

_HEAD = "SELECT ("
_COLUMN_NAME = re.compile(r"[^\W\d]\w*")
_NAME = re.compile(r"[^\W\d]\w*(?:\.[^\W\d]\w*)*")
_WORD = re.compile(r"""'(?:[^']|'')*'|"(?:[^"]|"")*"|(?<![\w.])(?P<word>[^\W\d]\w*)(?!\w|\s*\()""")
"""A text, a quoted name, or a word that is neither a part of a dotted name nor a function."""
_CONSTANTS = frozenset({"true", "false", "null"})
_COLUMN: Node = {
    "class": "COLUMN_REF", "type": "COLUMN_REF", "alias": "", "query_location": 0, "query_location_length": 0,
}  # fmt: skip


def _find_words(text: str) -> list[str]:
    """Return the words of a text that are neither quoted, nor functions, nor parts of dotted names."""
    return [found["word"] for found in _WORD.finditer(text) if found["word"]]


def _quote_word(words: Sequence[str], found: re.Match[str]) -> str:
    return quote(found["word"]) if found["word"] in words else found[0]


def _is_known(word: str, resolve: Resolve) -> bool:
    with suppress(UnresolvedNameError):
        resolve((word,))
        return True
    return False


def _build_syntax_error(text: str, tree: Node) -> ExpressionError:
    position = _locate_character(text, tree.get("position"))
    reason = str(tree.get("error_message", "syntax error"))
    if position is not None and position >= len(text):
        return ExpressionError(text, "the expression ends too early", len(text))
    return ExpressionError(text, reason, position)


def _locate_character(text: str, location: object) -> int | None:
    """Return the position in `text` for a byte offset in the SQL around it, None if the engine reports none."""
    encoded = text.encode()
    try:
        byte = int(str(location)) - len(_HEAD)
    except ValueError:
        return None
    if not 0 <= byte <= len(encoded) + 2:
        return None
    return len(encoded[:byte].decode(errors="ignore"))


def _copy(tree: Node) -> Node:
    """Return a copy of a syntax tree. It consists of JSON values, which `copy.deepcopy` copies several times slower."""
    return cast("Node", _filled(tree, {}))


def _filled(part: object, given: Mapping[str, Node]) -> object:
    """Return a part of a syntax tree with columns replaced by the nodes in `given`."""
    if isinstance(part, list):
        return [_filled(child, given) for child in part]
    if not isinstance(part, dict):
        return part
    if part.get("class") == "COLUMN_REF" and (name := part["column_names"][0]) in given:
        return given[name]
    return {key: _filled(child, given) for key, child in part.items()}


def _is_count(node: Node) -> bool:
    """Return whether a node is a number of elements, or a part of them: a constant above 0 and below 1."""
    literal = cast("dict[str, str]", node.get("literal", {}))
    if literal.get("kind") == "INTEGER":
        return int(literal["text"]) > 0
    return literal.get("kind") == "NUMERIC" and 0 < float(literal["text"]) < 1
