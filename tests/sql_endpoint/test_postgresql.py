"""Statements get the results of a real PostgreSQL that has the same rows."""

from __future__ import annotations

import re
import secrets
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.sql_endpoint.differential.comparison import (
    EQUAL,
    FAULTS,
    INVALID,
    MISSED_ERROR,
    REFUSED,
    WRONG_ROWS,
    WRONG_TYPES,
    Comparison,
    Report,
)
from tests.sql_endpoint.differential.fragments import Fragment, Statement, sql
from tests.sql_endpoint.differential.statements import generate

pytestmark = pytest.mark.slow

TOOL_STATEMENTS = Path(__file__).parent / "catalogue" / "tool_statements.sql"
TOOLS = dict(re.findall(r"^-- (\w+: .*)\n([^;]*);", TOOL_STATEMENTS.read_text(encoding="utf-8"), re.MULTILINE))


@pytest.fixture(scope="module")
def comparison() -> Iterator[Comparison]:
    with Comparison.start() as started:
        yield started


@pytest.mark.parametrize(
    ("count", "seed"),
    [(60, 1), pytest.param(10_000, 0, marks=pytest.mark.soak, id="fresh seed")],
)
def test_generated_statements_get_the_same_results(comparison: Comparison, count: int, seed: int, choose_seeds) -> None:
    seed, count = seed or secrets.randbelow(1_000_000), len(choose_seeds(count))
    report = Report.of(comparison.compare(generate(seed, number)) for number in range(count))
    summary = f"python -m tests.sql_endpoint.differential {count} {seed}\n{report.summarize()}"
    assert report.faults == 0, "\n".join([summary, *report.explain(comparison, FAULTS, 5)])
    assert report.refused_share <= 0.02, "\n".join([summary, *report.explain(comparison, [REFUSED], 0)])
    assert report.counts[INVALID] <= count / 20, "the grammar writes too much that PostgreSQL refuses"


@pytest.mark.parametrize("name", TOOLS)
def test_tools_read_the_same_catalogue(comparison: Comparison, name: str) -> None:
    outcome = comparison.compare(Statement(sql(TOOLS[name])))
    assert (outcome.kind, outcome.detail) == (EQUAL, "")


@pytest.mark.parametrize(
    ("for_cubes", "for_postgresql", "kind"),
    [
        ("min(qty)", "max(qty)", WRONG_ROWS),
        ("max(price) + 0.000001", "max(price)", WRONG_ROWS),
        ("max(price) + 0.0000000000001", "max(price)", WRONG_ROWS),
        ("9007199254740993", "9007199254740992", WRONG_ROWS),
        ("'-1.50'", "'-1.5'", WRONG_ROWS),
        ("min(qty)", "min(1 / qty)", MISSED_ERROR),
        ("min(1 / nullif(qty, 0))", "min(1 / qty)", MISSED_ERROR),
        ("NULL::text", "''", WRONG_ROWS),
        ("max(qty)::float8", "max(qty)", WRONG_TYPES),
    ],
)
def test_a_planted_difference_is_found_and_shrunk(
    comparison: Comparison, for_cubes: str, for_postgresql: str, kind: str
) -> None:
    planted = Fragment((for_cubes,), role="measure", value=for_postgresql)
    condition = Fragment((" WHERE city <> 'Oslo'",), tag=object())
    outcome = comparison.compare(
        Statement(sql("SELECT ", planted, " AS x, count(*) FROM sales", condition), "Asia/Kolkata")
    )
    assert outcome.kind == kind
    assert str(comparison.shrink(outcome).statement) == f"SELECT {for_cubes} AS x, count(*) FROM sales"


def test_a_division_by_zero_in_a_dropped_row_need_not_fail(comparison: Comparison) -> None:
    text = "SELECT qty FROM (SELECT qty FROM sales GROUP BY 1 HAVING min(qty) > 0) AS t WHERE qty / qty = 1"
    assert comparison.compare(Statement(sql(text))).kind == INVALID
    assert sorted(comparison.endpoint.execute(text).fetchall()) == [(qty,) for qty in range(1, 13)]


@pytest.mark.parametrize("factor", ["1.19", "0.7", "1.077"])
def test_equal_quotients_are_one_group(comparison: Comparison, factor: str) -> None:
    text = f"SELECT price * qty / nullif(price * qty * {factor}, 0), count(*) FROM sales GROUP BY 1"
    rows = comparison.endpoint.execute(text).fetchall()
    assert len([quotient for quotient, _ in rows if quotient is not None]) == 1
