"""Every column of a data frame can be queried by its name and has the numbers of pandas, and no guess is silent."""

from __future__ import annotations

import re
from collections.abc import Iterator
from datetime import date, timedelta
from decimal import Decimal
from pathlib import Path
from typing import Any

import httpx
import numpy as np
import pandas as pd
import polars as pl
import pytest

from app_framework import open_cube
from app_framework.client import Cube, ProblemError, connect
from app_framework.errors import UserError
from app_framework.notebook.opened_cube import OpenedCube
from app_framework.testing import ContextRunner, verify

pytestmark = pytest.mark.slow
SIZES = ["S", "M", "L"]
SALES = pd.DataFrame(
    {
        "sold": pd.date_range("2024-01-01", periods=12, freq="1001h", tz="Europe/Berlin"),
        "seen": pd.date_range("2024-01-01", periods=12, freq="7h", tz="Asia/Tokyo"),
        "shop": [*"aab"] * 4,
        "Ship Mode": ["air", "sea"] * 6,
        "size": pd.Categorical(SIZES * 4, SIZES, ordered=True),
        "width": pd.Categorical([40, 36] * 6, [40, 36], ordered=True),
        "sales": range(100, 1300, 100),
        "Net amount": [5, 7, 9] * 4,
        "price": [0.5, 0.79] * 6,
        "profit": [0.25, -0.5, 0.75] * 4,
        "comment": "none",
        "sold_year": ["old", "new"] * 6,
    }
)
SHOPS = pd.DataFrame({"shop": ["a", "b"], "budget": [1000, 2000], "is open": [True, False]})


@pytest.fixture(scope="module")
def cube() -> Iterator[OpenedCube]:
    with open_cube(sales=SALES, shops=SHOPS) as cube:
        yield cube


def compare_with_pandas(cube: Cube) -> None:
    frame = SALES.merge(SHOPS)
    groups = {name: frame[name] for name in frame}
    groups |= {"sold_hour": frame.sold.dt.hour, "seen_day": frame.seen.dt.day, "sold_month": frame.sold.dt.month}
    for name, values in groups.items():
        expected = frame.groupby(values, observed=True).agg({"sales": "sum", "Net amount": "sum", "price": "mean"})
        answer = cube.query([*expected], name).to_pandas()
        assert [*answer.iloc[:, 0]] == [*expected.index], name
        assert np.allclose([answer[each] for each in expected], expected.T), name
        first = cube.query("sales_rows", name, where={name: expected.index[0]}, order=name).to_pandas()
        assert ([*first[name]], [*first["sales_rows"]]) == ([expected.index[0]], [(values == expected.index[0]).sum()])
    assert [*cube.query("sales", "sold_weekday", where={"sold": {"below": "2024-01-01T00:30"}})] == [("Monday", 100)]
    running = cube.query("so_far", "size", define={"so_far": {"cumulative": "sales", "level": "size"}})
    assert running["so_far"] == [*frame.groupby("size", observed=True).sales.sum().cumsum()]


def test_names_orders_and_zones_hold_before_and_after_saving(cube: OpenedCube, tmp_path: Path) -> None:
    compare_with_pandas(cube)
    runner = ContextRunner().installed().directory(tmp_path).yaml(cube.save(tmp_path).read_text())
    with (
        runner.properties({"server.port": 0, "app.data-dir": tmp_path / "node"}).run() as context,
        connect(context.addresses["http"], failover=False) as client,
    ):
        compare_with_pandas(client.cubes["sales"])


def test_a_rule_hides_a_column_under_all_of_its_names(cube: OpenedCube, tmp_path: Path) -> None:
    security = """
security:
  users: {ana: {password: a-long-password, roles: [reader], groups: [staff]}}
  cube-rules: [{cube: sales, groups: [staff], where: {Ship Mode: air}, hide: [price]}]
"""
    runner = ContextRunner().installed().directory(tmp_path).yaml(cube.save(tmp_path).read_text() + security)
    with (
        runner.properties({"server.port": 0, "app.data-dir": tmp_path / "node"}).run() as context,
        connect(context.addresses["http"], failover=False, auth=("ana", "a-long-password")) as client,
    ):
        seen = client.cubes["sales"]
        assert seen.query("Net amount", "sold_hour")["sold_hour"] == sorted({*SALES.sold[::2].dt.hour})
        assert "price" not in str(seen.discovery())
        for query in (["price"], ["avg_price"], ["sales", "price"], ["sales", "price_values"]):
            with pytest.raises(ProblemError, match="has no"):
                seen.query(*query)


def test_names_of_the_last_release_keep_their_meaning(cube: OpenedCube) -> None:
    measures = ["sales_2", "Net_amount", "avg_price", "avg_width", "avg_profit"]
    assert cube.query(measures, ["Ship_Mode", "sold_year_2"])[0] == pytest.approx(
        ("air", "old", 3600, 42, 0.5, 40, 1 / 6)
    )


def test_own_names_and_the_zone_reach_other_outputs(cube: OpenedCube) -> None:
    assert cube.query("sales", "sold_hour", where={"sales": 100}, time_zone="UTC")["sold_hour"] == [23]
    assert cube.members("sold_hour") == sorted({*SALES.sold.dt.hour})
    assert len(cube.drillthrough({"Ship Mode": "air", "sold_hour": 0})) == 1
    assert "rows=Ship_Mode&values=avg_price" in cube.pivot("price", "Ship Mode").url
    assert "sales.shop -&gt; shops.shop" in cube._repr_html_()
    address = f"{cube.url}/cubes/sales/query?measures=Net amount&levels=Ship Mode&where.price=0.5&format=csv"
    assert httpx.get(address).text.splitlines()[1].startswith("air,42")
    proven = {"measures": ["Net amount"], "where": {"Ship Mode": "air", "sold_hour": 0}}
    assert (proof := httpx.post(f"{cube.url}/cubes/sales/prove", json=proven)).is_success, proof.text
    verify(cube._node.cube, questions_max=12)
    cube.create_branch("low")
    compared = cube.query("price", ["Ship Mode", "@branch"], order="-Ship Mode", having={"Net amount": {"above": 1}})
    assert compared["Ship Mode"] == ["sea", "air"] * 2
    cube.delete_branch("low")


def test_definitions_read_own_names_but_no_average_by_mistake(cube: OpenedCube) -> None:
    cube.define(half='"Net amount" / 2', usual="mean(sales)", typical={"mean": "sales"})
    assert [*cube.query(["half", "usual", "typical"])] == [(42, 650, 650)]
    with pytest.raises(UserError, match="price"):
        cube.define(wrong="price * sales")


def test_hiding_a_field_still_closes_its_column(cube: OpenedCube) -> None:
    route = f"{cube.url}/studio/cubes/sales/application"
    for path, column in ((["measures", "avg_price"], "price"), (["dimensions", "Sold"], "sold")):
        httpx.patch(route, json={"fields": [{"path": path, "visible": False}]}).raise_for_status()
        with pytest.raises(ProblemError, match="hidden field"):
            cube.query("most", define={"most": {"formula": f"max({column})"}})
        httpx.patch(route, json={"fields": [{"path": path, "visible": True}]}).raise_for_status()
        answer = cube.query("most", define={"most": {"formula": f"max({column})"}})
        assert answer.to_pandas().most[0] == SALES[column].max()


def test_a_sum_behind_a_reference_is_refused_with_spellings_that_work(cube: OpenedCube) -> None:
    cube.define(weighted="sum(sales * shops.budget)")
    with pytest.raises(UserError, match="each shops"):
        cube.define(planned="sum(shops.budget)")
    cube.define(planned="sum(shops.budget each shops)")
    assert [*cube.query("planned")] == [(3000,)]


def test_per_in_a_formula_counts_each_joined_row_once(cube: OpenedCube) -> None:
    cube.define(once="sum(max(shops.budget) per shops.shop)")
    define = {"x": {"formula": '1 + AVG(max(budget) PER "shops.shop") + count(distinct budget)'}}
    assert [*cube.query(["once", "x"], define=define)] == [(3000, 1503)]


def test_the_page_finds_a_measure_that_counts_each_joined_row_once(cube: OpenedCube) -> None:
    def read_budget() -> Any:
        columns = httpx.get(f"{cube.url}/studio/cubes/{cube.name}/columns", timeout=60).json()["columns"]
        return next(each for each in columns if each["path"] == ["shops", "budget"])

    (key,) = read_budget()["per"]
    cube.define(usual=f'avg(max(shops.budget) per "{key}")')
    assert read_budget()["measures"]["avg"] == "usual"


def test_odd_columns_are_converted_or_left_out_by_name(capsys: pytest.CaptureFixture[str]) -> None:
    odd: dict[str, tuple[Any, list[object]]] = {
        "wait": (pd.to_timedelta([1.5, None], "s"), [1.5, None]),
        "mixed": ([1, "a"], ["1", "a"]),
        "due": ([date(2024, 1, 1), 45000], ["2024-01-01", "45000"]),
        "left": ([date(2024, 1, 1), pd.Timestamp("2024-01-01 05:00")], ["2024-01-01T00:00:00", "2024-01-01T05:00:00"]),
        "numbers": ([Decimal(1), 2.5], [1, 2.5]),
        "quarter": (pd.period_range("2024Q1", periods=2, freq="Q"), ["2024Q1", "2024Q2"]),
        "bins": (pd.cut([20, 7], [5, 10, 50]), ["(5, 10]", "(10, 50]"]),
        "complex": ([1j, 2j], ["1j", "2j"]),
        "Payment date": ([45292.5, 45400], [45292.5, 45400]),
    }
    others = {"nothing": [{}, {}], "bytes": [b"a", b"b"], "fine": pd.to_datetime([1, 2], unit="ns", utc=True)}
    frame = pd.DataFrame({name: values for name, (values, _) in odd.items()} | others)
    frame.index = pd.date_range("2024-01-01", periods=2)
    with open_cube(frame) as cube:
        printed = " ".join(capsys.readouterr().out.partition("\ntimes")[2].split())
        assert [name for name in frame if f"{name} (" not in printed] == []
        cube.insert("data", frame)
        for name, (_, members) in (odd | {"index_day": ((), [1, 2]), "Payment_date_month": ((), [1, 4])}).items():
            assert [*cube.query("data", name)] == [(each, 2) for each in members]
        assert "avg_Payment_date" not in cube.measures


def test_polars_and_parquet_files_declare_orders_and_zones(tmp_path: Path) -> None:
    SALES.to_parquet(tmp_path / "stored.parquet")
    frame = pl.from_pandas(SALES[["sold"]]).with_columns(
        size=pl.Series(SIZES * 4, dtype=pl.Enum(SIZES)), wait=timedelta(1), odd=pl.Series([1j] * 12, dtype=pl.Object)
    )
    for source in (tmp_path / "stored.parquet", frame):
        with open_cube(source) as cube:
            assert cube.members("size") == SIZES
            assert cube.members("sold_hour") == sorted({*SALES.sold.dt.hour})


@pytest.mark.parametrize("rows", [4, 900])
def test_a_total_row_is_a_question(rows: int) -> None:
    frame = pd.DataFrame({"amount": [17 + row * row % 91 for row in range(rows)]})
    frame.loc["Total"] = frame.sum()
    with pytest.raises(UserError, match=rf"row {rows + 1} of data \(`Total, ") as refused:
        open_cube(frame)
    with open_cube(frame, accept=re.findall(r"accept=\['(.*)'\]", str(refused.value))) as cube:
        assert [*cube.query("amount")] == [(frame.amount.sum(),)]


def test_a_declared_chain_replaces_the_guess(capsys: pytest.CaptureFixture[str]) -> None:
    with open_cube(
        payments={"bill": [1, 1, 2], "customer_id": [1, 1, 2], "amount": [1, 20, 300]},
        orders={"id": [1, 2], "buyer": [2, 1]},
        customers={"id": [1, 2], "city": ["Hof", "Ulm"]},
        staff={"id": [1, 2]},
        references=["payments.bill -> orders.id", "orders.buyer -> customers.id"],
    ) as cube:
        assert [*cube.query("amount", "city")] == [("Hof", 300), ("Ulm", 21)]
    printed = capsys.readouterr().out
    assert "orders.buyer -> customers.id (declared)" in printed
    assert "references='TABLE.COLUMN -> staff.id'" in printed
