"""Settings that people write before they read the manual work, or the error says what to write."""

from __future__ import annotations

from datetime import timedelta
from typing import Any

import pytest
from pydantic import BaseModel, ValidationError, field_validator

from app_framework import ConfigProperties
from app_framework.database.properties import SourceProperties
from app_framework.testing import ContextRunner


class Step(BaseModel):
    wait: timedelta


class Tariff(ConfigProperties, prefix="tariff"):
    overdue_after: timedelta | None = None
    label: str = ""
    limit: int | timedelta = 0
    steps: tuple[Step, ...] = ()
    by_region: dict[str, timedelta] | None = None
    own: timedelta = timedelta()

    @field_validator("own", mode="before")
    @classmethod
    def _read_months(cls, value: Any) -> Any:
        return timedelta(days=30) if value == "1m" else value


def test_a_timedelta_accepts_the_texts_of_a_duration_at_any_depth() -> None:
    values = {"overdue-after": "1h", "label": "1h", "limit": "2m", "own": "1m"}
    nested = {"steps": [{"wait": "500ms"}, {"wait": "P1W"}], "by-region": {"eu": "1d12h"}}
    context = ContextRunner(sources=[Tariff]).properties({"tariff": values | nested}).prepare()
    tariff = context.environment.bind(Tariff)
    assert (tariff.overdue_after, tariff.label, tariff.limit) == (timedelta(hours=1), "1h", timedelta(minutes=2))
    assert [step.wait for step in tariff.steps] == [timedelta(milliseconds=500), timedelta(weeks=1)]
    assert tariff.by_region == {"eu": timedelta(hours=36)}
    assert tariff.own == timedelta(days=30)


def test_only_the_text_that_is_no_duration_is_refused() -> None:
    runner = ContextRunner(sources=[Tariff]).properties({"tariff.overdue-after": "soon", "tariff.limit": "1h"})
    failure = runner.fails().to_text()
    assert "'soon' is not a duration" in failure
    assert "tariff.limit" not in failure


JOINS = {"joins": ["orders.customer -> customers.id"]}


@pytest.mark.parametrize(
    "settings",
    [
        JOINS,
        {"database": JOINS},
        {"database": {"tables": {"orders": JOINS}}},
        pytest.param({"schemas": {"Sales": JOINS}}, marks=pytest.mark.slow),
    ],
)
def test_joins_suggests_references(settings: dict[str, Any]) -> None:
    assert "database.references" in ContextRunner().only("database", "olap").properties(settings).fails().to_text()


@pytest.mark.parametrize("name", ["orders", "shop.orders", '"Order Lines"'])
def test_the_name_of_a_table_in_place_of_a_query_suggests_a_select(name: str) -> None:
    with pytest.raises(ValidationError, match=rf"SELECT \* FROM {name}"):
        SourceProperties(sql=name)
    assert SourceProperties(sql=f"table {name}").sql
