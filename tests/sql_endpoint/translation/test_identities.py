"""Statements that the translation rewrites have the answer that PostgreSQL gives for the rows of the cube."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.sql_endpoint.differential.comparison import EQUAL, REFUSED, Comparison
from tests.sql_endpoint.differential.fragments import Statement, sql

STATEMENTS = Path(__file__).with_name("identities.sql").read_text(encoding="utf-8").splitlines()


@pytest.fixture(scope="module")
def comparison() -> Iterator[Comparison]:
    with Comparison.start() as found:
        yield found


@pytest.mark.parametrize("text", STATEMENTS, ids=lambda text: text[:60])
def test_the_answer_is_that_of_postgres(comparison: Comparison, text: str) -> None:
    outcome = comparison.compare(Statement(sql(text), "Europe/Vienna"))
    assert outcome.kind == EQUAL, outcome.detail


def test_the_text_of_a_quotient_is_refused_because_its_digits_would_differ(comparison: Comparison) -> None:
    outcome = comparison.compare(Statement(sql("SELECT avg(qty) || ' pieces' FROM sales")))
    assert (outcome.kind, "Round it first" in outcome.detail) == (REFUSED, True)
