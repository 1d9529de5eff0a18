"""Statements that the translation rewrites have the result that PostgreSQL gives for the rows of the cube."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest
from psycopg.errors import DivisionByZero, FeatureNotSupported, ProgramLimitExceeded

from tests.examples import sample
from tests.sql_endpoint.differential.comparison import EQUAL, INVALID, REFUSED, Comparison
from tests.sql_endpoint.differential.fragments import Statement, sql

STATEMENTS = Path(__file__).with_name("identities.sql").read_text(encoding="utf-8").splitlines()
WRITTEN = Path(__file__).with_name("written_statements.sql").read_text(encoding="utf-8").splitlines()
"""Statements that the grammar does not generate. A comment behind one is its time zone."""


@pytest.fixture(scope="module")
def comparison() -> Iterator[Comparison]:
    with Comparison.start() as found:
        yield found


@pytest.mark.slow
@pytest.mark.parametrize("text", STATEMENTS, ids=lambda text: text[:60])
def test_the_result_is_that_of_postgres(comparison: Comparison, text: str) -> None:
    outcome = comparison.compare(Statement(sql(text), "Europe/Vienna"))
    assert outcome.kind == EQUAL, outcome.detail


@pytest.mark.slow
@pytest.mark.parametrize("part", sample(1, range(16)))
def test_what_tools_and_analysts_write_has_the_result_or_the_error_of_postgres(
    comparison: Comparison, part: int
) -> None:
    lines = [line.partition(" -- ") for line in WRITTEN if not line.startswith("--")][part::16]
    outcomes = [comparison.compare(Statement(sql(text), zone or "UTC")) for text, _, zone in lines]
    faults = [f"{each.kind}: {each.statement}: {each.detail}" for each in outcomes if each.kind not in (EQUAL, INVALID)]
    assert not faults, "\n".join(faults)


@pytest.mark.slow
@pytest.mark.parametrize(
    "clause", ["GROUP BY 10 / qty", "WHERE price / discount > 1", "HAVING count(*) FILTER (WHERE 7 % qty = 1) > 0"]
)
def test_a_division_by_zero_in_a_row_of_the_cube_is_an_error(comparison: Comparison, clause: str) -> None:
    with pytest.raises(DivisionByZero):
        comparison.endpoint.execute(f"SELECT count(*) FROM sales {clause}")


@pytest.mark.parametrize(
    "text",
    [
        "SELECT count(*) FROM sales WHERE qty <> 0 AND 10 / qty > 1",
        "SELECT sum(units) FROM sales WHERE (string_to_array(city, ' '))[2] = 'York' AND qty > 0",
        "SELECT coalesce(price, -1.5)::text, count(*) FROM sales GROUP BY 1",
        "WITH s AS (SELECT * FROM sales) SELECT year, sum(revenue) FROM s JOIN targets USING (country) GROUP BY 1",
    ],
)
def test_guarded_divisions_arrays_mixed_scales_and_joins_are_answered(comparison: Comparison, text: str) -> None:
    assert comparison.compare(Statement(sql(text))).kind == EQUAL


@pytest.mark.parametrize(
    "value", ["count(DISTINCT customers)", "avg(rating)", "sum(revenue + 1)", "sum(revenue * target)", "MEASURE(units)"]
)
def test_a_join_refuses_measures_that_groups_do_not_add_up_to(comparison: Comparison, value: str) -> None:
    with pytest.raises(FeatureNotSupported, match="grouped before it is joined"):
        comparison.endpoint.execute(f"SELECT {value} FROM sales JOIN targets USING (country)")


@pytest.mark.slow
@pytest.mark.parametrize(
    "value", ["round(123456789012345.78 / 2, 2)", "(9007199254740993 / 1.0)::bigint", "(1e15 / 7)::numeric(20, 2)"]
)
def test_a_quotient_is_not_rounded_to_digits_that_it_does_not_have(comparison: Comparison, value: str) -> None:
    with pytest.raises(FeatureNotSupported, match="15 significant digits"):
        comparison.endpoint.execute(f"SELECT {value}")


@pytest.mark.slow
def test_a_measure_of_interval_groups_is_put_together_from_levels(comparison: Comparison) -> None:
    text = "SELECT paid - placed, {}(revenue), {}(peak) FROM sales GROUP BY 1 ORDER BY 1"
    expected = comparison.reference.execute(text.format("sum", "max")).fetchall()
    assert comparison.endpoint.execute(text.format("MEASURE", "MEASURE")).fetchall() == expected


@pytest.mark.slow
def test_the_checks_for_divisions_by_zero_are_limited(comparison: Comparison) -> None:
    conditions = " AND ".join(f"1 / (qty + {number}) < 9" for number in range(201))
    with pytest.raises(ProgramLimitExceeded, match="at most 200 divisions"):
        comparison.endpoint.execute(f"SELECT count(*) FROM sales WHERE {conditions}")


@pytest.mark.slow
def test_the_text_of_a_quotient_is_refused_because_its_digits_would_differ(comparison: Comparison) -> None:
    outcome = comparison.compare(Statement(sql("SELECT avg(qty) || ' pieces' FROM sales")))
    assert (outcome.kind, "Round it first" in outcome.detail) == (REFUSED, True)
