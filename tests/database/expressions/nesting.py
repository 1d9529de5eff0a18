"""Nests expressions in themselves until a query with them is refused, and prints those that cost too much.

It runs in a process of its own, under a memory limit: ``python -m tests.database.expressions.nesting GROUP``.
"""

from __future__ import annotations

import sys
import time
from collections.abc import Iterator

import duckdb

from app_framework._internal.tabular.errors import EngineError
from app_framework.database.expressions.functions import FUNCTIONS, OPERATORS, TEMPLATES
from app_framework.errors import UserError
from app_framework.olap.builder.query_measures import GROWING, JOINING
from app_framework.testing import CubeTester

MEMORY_BYTES = 1 << 30
DEPTHS = (1, 6, 9, 12, 15, 20, 40, 80, 160, 320, 500)
"""The first steps are small, so that a cost that doubles is noticed before it takes minutes."""
LEAST_S, EACH_LEVEL_S = 0.6, 0.03

# `$` is the place of the inner expression.
OF_ARRAYS = (
    *("2 * ($)", "($) * 2", "($) / 2", "-($)", "+($)", "a * array_sum($)", "a / array_sum($)"),
    *(form for sign in "+-*/" for form in (f"a {sign} ($)", f"($) {sign} a")),
    *("greatest($, 1)", "least(a, $)", "least(a, array_sum($))", "coalesce($, a)", "nullif($, a)", "if(n > 0, $, a)"),
    *("array_scale($, 2)", "array_scale(a, array_sum($))", "array_lowest($, 2)", "array_slice($, 1, 2)"),
    *("a * array_min($)", "a * array_max($)", "a * array_avg($)", "a * array_stddev($)", "a * array_element($, 1)"),
    *("a * array_quantile($, 0.5)", "a * array_position($, 1)", "a * ($)[1]", "a * array_length($)"),
)
OF_NUMBERS = (
    *("array_position(a, $)", "array_element(a, ($)::int)", "array_sum(array_slice(a, ($)::int, 2))"),
    *("array_quantile(a, $)", "a[($)::int]", "-($)", "@($)", "try($)", "coalesce($, n)", "coalesce(n, $)"),
    *(form for sign in ("+", "-", "*", "/", "//", "%", "**") for form in (f"n {sign} ($)", f"($) {sign} n")),
    *("coalesce($, d, 0.125)", "greatest(($)::decimal(38, 1), d)", "case when n > 0 then d else $ end"),
    *("case $ when 1 then 1 when 2 then 2 end", "case when ($) > 0 then 1 end", "nullif($, 7)", "nullif(7, $)"),
    *(f"({test})::int" for test in ("$ between 0 and n", "n between $ and 2", "$ in (1, 2, n)", "n in (1, $)")),
    *(f"({test})::int" for test in ("$ not in (1, 2, 3)", "$ is null", "not $ = 1", "$ > 0 and n > 0 or n < 0")),
    *("($ is distinct from n)::int", "len(initcap(($)::text))", "if($ > 0, 1, 2)", "fdiv($, 2)", "fdiv(2, $)"),
    *("len(split_part(($)::text, ',', 1))", "len(split_part('a', ',', ($)::int))"),
    *("days_in_month(date_add(date '2024-01-01', ($)::int))",),
)
_VALUES = {"VARCHAR": "'day'", "DATE": "date '2024-01-01'", "TIMESTAMP": "timestamp '2024-01-01'"}
_VALUES |= {"INTERVAL": "interval 1 day", "BLOB": "'a'::blob", "DOUBLE": "1", "BIGINT": "1", "INTEGER": "1"}


def list_calls() -> Iterator[str]:
    """Yield a call for each argument of each function and operator that a query may use."""
    listed = duckdb.sql("SELECT function_name, parameter_types FROM duckdb_functions() ORDER BY ALL").fetchall()
    for name in sorted((FUNCTIONS | OPERATORS) - (GROWING - JOINING) - {*TEMPLATES} | {"age"}):
        known = [types for each, types in listed if each == name and types and {*types} <= {*_VALUES}]
        types = max(known, key=len, default=["VARCHAR"])
        for place, kind in enumerate(types):
            values = [f"try_cast($ as {kind})" if at == place else _VALUES[each] for at, each in enumerate(types)]
            yield f'"{name}"({", ".join(values)})'


def find_fault(cube: CubeTester, form: str, start: str, kind: str) -> str:
    """Return the first depth at which a form costs more than its size explains, as a line for the report."""
    for depth in DEPTHS:
        before, _, after = form.partition("$")
        define = {"x": {kind: before * depth + start + after * depth}}
        print(form, depth, file=sys.stderr)  # for a process that does not survive it
        began_s, refusal = time.process_time(), ""
        try:
            cube.query(["n"], ["x"], define=define) if kind == "expression" else cube.query(["x"], define=define)
        except (UserError, EngineError) as error:
            refusal = str(error)
        spent_s = time.process_time() - began_s
        if spent_s > LEAST_S + EACH_LEVEL_S * depth:
            return f"{form} in a {kind}: {spent_s:.1f} s at depth {depth}. {refusal[:80]}"
        if "deeply" in refusal or "characters" in refusal:
            break
    return ""


def main(group: str) -> None:
    import resource

    resource.setrlimit(resource.RLIMIT_DATA, (MEMORY_BYTES, MEMORY_BYTES))
    groups = {
        "arrays": lambda: [(form, "a", "formula") for form in OF_ARRAYS],
        "numbers": lambda: [(form, "n", "formula") for form in OF_NUMBERS],
        "functions": lambda: [(form, "k", "expression") for form in list_calls()],
    }
    columns = {"k": "text", "a": "double[]", "n": "bigint", "d": "decimal(30,2)"}
    with CubeTester.of(
        {"t": [{"k": "1", "a": [1.0, 2.0], "n": 1, "d": 1}]},
        columns={"t": columns},
        dimensions={"K": ["k"]},
        measures={name: {"sum": name} for name in "and"},
        derive=False,
    ) as cube:
        cube.query(["x"], ["y"], define={"x": {"formula": "a * n"}, "y": {"expression": "upper(k)"}})
        for each in groups[group]():
            if fault := find_fault(cube, *each):
                print(fault, flush=True)


if __name__ == "__main__":
    main(sys.argv[1])
