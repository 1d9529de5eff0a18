"""Finds the rows in which an expression needs a value that is missing.

Its result does not show this: `greatest(amount * rate, 0)` is 0 without a rate. And not every row needs each value:
`case when is_foreign then amount * rate else amount end` needs a rate only in some.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass
from typing import Any

ALWAYS = "true"
NEVER = "false"

type Node = dict[str, Any]

_NULL_TESTS = {"OPERATOR_IS_NULL": True, "OPERATOR_IS_NOT_NULL": False}
_DECIDING = {"CONJUNCTION_AND": "FALSE", "CONJUNCTION_OR": "TRUE"}
_SKIPPING_NULL = frozenset({"greatest", "least", "concat", "concat_ws", "list_value"})


@dataclass(frozen=True, slots=True)
class MissingValue:
    """A column that is null, and the function that turns a syntax tree into SQL."""

    column: str
    write_sql: Callable[[Node], str]

    def write_need(self, node: Node, *, is_expected: bool = False) -> str:
        """Write the condition that a node reads the column, and no `coalesce` or `is null` receives its null.

        Args:
            node: the syntax tree.
            is_expected: whether one of them receives the value of this node.
        """
        if node["class"] == "COLUMN_REF":
            return ALWAYS if self._is_column(node) and not is_expected else NEVER
        parts = [*_list_parts(node)]
        kind = node["type"]
        if node["class"] == "LAMBDA":  # its parameters have no value outside of it
            return ALWAYS if self._is_read(node) and not is_expected else NEVER
        if kind in _NULL_TESTS:
            return self.write_need(parts[0], is_expected=True)
        if kind in _DECIDING:
            return self._write_conjunction(parts, _DECIDING[kind])
        if kind == "OPERATOR_COALESCE":
            # A constant null replaces nothing. It only widens a type, as around amounts.
            return self._write_coalesce([part for part in parts if not _is_null(part)] or parts, is_expected)
        if kind == "CASE_EXPR":
            branches = [(check["when_expr"], check["then_expr"]) for check in node["case_checks"]]
            return self._write_choice(branches, node["else_expr"], is_expected)
        function = node["qualified_name"]["path"][-1].lower() if kind == "FUNCTION" else ""
        if function == "if":
            return self._write_choice([(parts[0], parts[1])], parts[2], is_expected)
        is_expected &= function not in _SKIPPING_NULL
        return write_any(self.write_need(part, is_expected=is_expected) for part in parts)

    def _write_choice(self, branches: Sequence[tuple[Node, Node]], otherwise: Node, is_expected: bool) -> str:
        cases = []
        for condition, value in branches:
            if condition["type"] in _NULL_TESTS and self._is_column(condition["children"][0]):
                if _NULL_TESTS[condition["type"]]:
                    otherwise = value
                    break
                continue
            if (need := self.write_need(condition)) != NEVER:
                cases.append((need, ALWAYS))
            cases.append((self.write_sql(condition), self.write_need(value, is_expected=is_expected)))
        return _write_case(cases, self.write_need(otherwise, is_expected=is_expected))

    def _write_coalesce(self, values: Sequence[Node], is_expected: bool) -> str:
        cases = [
            (f"({self.write_sql(value)}) IS NOT NULL", self.write_need(value, is_expected=True))
            for value in values[:-1]
        ]
        return _write_case(cases, self.write_need(values[-1], is_expected=is_expected))

    def _write_conjunction(self, operands: Sequence[Node], deciding: str) -> str:
        """An operand without the column can decide alone. Each is written once, because they may be nested."""
        needs = [self.write_need(operand) for operand in operands]
        if set(needs) == {NEVER}:
            return NEVER
        ranks = (
            f"CASE WHEN {need} THEN 1 WHEN ({self.write_sql(operand)}) IS {deciding} THEN 2 ELSE 0 END"
            for operand, need in zip(operands, needs, strict=True)
        )
        return f"greatest({', '.join(ranks)}) = 1"

    def _is_column(self, node: Node) -> bool:
        return node.get("column_names") == [self.column]

    def _is_read(self, node: Node) -> bool:
        return self._is_column(node) or any(map(self._is_read, _list_parts(node)))


def write_any(conditions: Iterable[str]) -> str:
    """Write the condition that one of some is true."""
    possible = dict.fromkeys(condition for condition in conditions if condition != NEVER)
    return ALWAYS if ALWAYS in possible else " OR ".join(f"({condition})" for condition in possible) or NEVER


def _write_case(cases: Sequence[tuple[str, str]], otherwise: str) -> str:
    if all(result == otherwise for _, result in cases):
        return otherwise
    return f"CASE {' '.join(f'WHEN {condition} THEN {result}' for condition, result in cases)} ELSE {otherwise} END"


def _is_null(node: Node) -> bool:
    if node["class"] == "CAST":
        return all(map(_is_null, _list_parts(node)))
    return node["class"] == "CONSTANT" and "NULL" in node["literal"]["kind"]


def _list_parts(holder: Node | list[Any]) -> Iterator[Node]:
    """Yield the expressions directly within a node. The type of a cast is none."""
    for key, part in holder.items() if isinstance(holder, dict) else enumerate(holder):
        if isinstance(part, dict) and "class" in part:
            if key != "type_expr":
                yield part
        elif isinstance(part, dict | list):
            yield from _list_parts(part)
