"""Parts of queries that an engine does not have."""

from __future__ import annotations

import pytest

from app_framework._internal.tabular.datatype import DataType
from app_framework.engines.errors import UntranslatableError
from app_framework.engines.spark import Spark
from app_framework.engines.translation import EngineTable
from app_framework.olap import AGGREGATIONS, Argument


def test_spark_does_not_join_the_latest_row() -> None:
    tables = {name: EngineTable(name, {"product": "VARCHAR", "day": "DATE"}) for name in ("sales", "prices")}
    sql = (
        "SELECT count(*) FROM sales ASOF LEFT JOIN prices ON sales.product = prices.product AND sales.day >= prices.day"
    )
    with pytest.raises(UntranslatableError, match="latest"):
        Spark.translator.translate(sql, (), tables)


@pytest.mark.parametrize("value", ["x::HUGEINT", "x::UHUGEINT", "NULL::HUGEINT"])
def test_spark_is_not_sent_a_type_that_it_lacks(value: str) -> None:
    with pytest.raises(UntranslatableError, match="128 bits"):
        Spark.translator.translate(f"SELECT {value} AS m FROM sales", (), {"sales": EngineTable("sales", {"x": "INT"})})


@pytest.mark.slow
@pytest.mark.parametrize("kind", ["BOOLEAN", "TINYINT", "BIGINT", "DECIMAL(15,2)", "DOUBLE"])
def test_spark_refuses_no_aggregation_but_the_product(kind: str) -> None:
    """The acceptance tests compare the results of Spark. This needs no Spark, so it notices a refusal earlier."""
    refused = []
    for name, known in AGGREGATIONS.items():
        arguments = [Argument("sales.x", DataType.parse(kind))] * (1 + len(known.columns))
        sql = f"SELECT {known.render(arguments, [0.5] * len(known.fractions))} AS m FROM sales"
        try:
            Spark.translator.translate(sql, (), {"sales": EngineTable("sales", {"x": kind})})
        except UntranslatableError:
            refused.append(name)
    assert refused == ["product"]
