"""What becomes of a column: a level, a part of the calendar, a sum, or a mean."""

from __future__ import annotations

import json
import random
import re
from pathlib import Path

import pytest

from tests.inference.conftest import Infer, open_files

ROWS = 1_200
DRAW = random.Random(7)
COLOURS = [("red", "green", "blue")[row % 3] for row in range(ROWS)]
AMOUNTS = [round(DRAW.lognormvariate(4, 1.5), 2) for _ in range(ROWS)]


def day(row: int) -> str:
    return f"{2015 + row % 6}-{1 + row % 12:02}-{1 + row % 28:02}"


USES = {
    "colour": (COLOURS, "level colour"),
    "returned": (["yes" if row % 5 else "no" for row in range(ROWS)], "level returned"),
    "paid": ([row % 2 for row in range(ROWS)], "level paid"),
    "doors": ([2 + row % 4 for row in range(ROWS)], "level doors"),
    "serial": ([f"K-{row}" for row in range(ROWS)], "level serial"),
    "zip": ([10_000 + row % 90 * 7 for row in range(ROWS)], "level zip, count_distinct"),
    "customerid": ([row % 400 for row in range(ROWS)], "level customerid, count_distinct"),
    "ticket": ([row % 150 for row in range(ROWS)], "level ticket, count_distinct"),  # every number equally often
    "year": ([2010 + row % 9 for row in range(ROWS)], "level year"),
    "built": ([1950 + row % 70 for row in range(ROWS)], "level built"),
    "sched_time": ([100 * (row % 24) + row % 60 for row in range(ROWS)], "level sched_time_hour"),
    "opens": ([f"{8 + row % 3:02}:30" for row in range(ROWS)], "level opens_hour"),
    "sold": ([day(row) for row in range(ROWS)], "date sold"),
    "billed": ([day(row)[:7] for row in range(ROWS)], "date strptime(\"billed\", '%Y-%m')"),
    "amount": (AMOUNTS, "sum"),
    "qty": ([1 + row % 60 for row in range(ROWS)], "sum"),
    "n_clicks": ([row % 70 for row in range(ROWS)], "sum"),
    "paid_out": (AMOUNTS, "sum"),  # over orders of magnitude, with cents
    "total_length": ([round(DRAW.gauss(50, 4), 3) for _ in range(ROWS)], "sum"),
    "price": (AMOUNTS, "avg"),
    "dep_delay": ([row % 97 - 20 for row in range(ROWS)], "avg"),
    "share": ([round(DRAW.random(), 3) for _ in range(ROWS)], "avg"),
    "x": ([round(DRAW.gauss(50, 4), 3) for _ in range(ROWS)], "avg"),
    "country": (["United States"] * ROWS, "other"),
    "fax": (["" if row % 100 else "1" for row in range(ROWS)], "other"),
    "nothing": ([""] * ROWS, "other"),
    "comment": (["ok" if row % 2 else "good" for row in range(ROWS)], "other"),
    "told": ([f"the parcel number {row} came late again" for row in range(ROWS)], "other"),
    "lat": ([round(DRAW.uniform(-60, 60), 4) for _ in range(ROWS)], "other"),
}
"""Columns with their values, and the use that a person would make of them."""


def test_a_column_is_used_as_its_name_and_values_suggest(infer: Infer) -> None:
    cube = infer(data={name: values for name, (values, _) in USES.items()}).cube
    others = cube.dimensions.pop("Other columns")["hierarchies"].values()
    found: dict[str, list[str]] = {name: ["other"] for each in others for name in each["levels"]}
    del cube.dimensions["Column values"]
    for heading, each in cube.dimensions.items():
        dimension = each["hierarchies"][heading] if "hierarchies" in each else each
        if "date" in dimension:
            text = str(dimension["date"])
            found.setdefault(re.sub(r'strptime\("|",.*', "", text), []).append(f"date {text}")
            continue
        for name, level in dimension["levels"].items():
            column = re.sub(r'hour\("|"\)|" // 100|^"', "", level.get("column") or level["expression"])
            found.setdefault(column, []).append(f"level {name}")
    for measure in cube.measures.values():
        kind = next(iter(measure))
        found.setdefault(measure[kind], []).append(kind)
    assert {name: ", ".join(found.get(name, [])) for name in USES} == {name: use for name, (_, use) in USES.items()}


@pytest.mark.slow
def test_row_numbers_are_omitted_only_as_the_first_column(infer: Infer) -> None:
    numbers = range(1, ROWS + 1)
    cube = infer(data={"": numbers, "colour": COLOURS}).cube
    assert [*cube.dimensions, *cube.measures] == ["Colour", "Other columns", "data"]
    assert "sum" in infer(data={"colour": COLOURS, "steps": numbers}).cube.measures["steps"]


@pytest.mark.slow
def test_a_price_that_grows_with_the_quantity_is_that_of_the_line(infer: Infer) -> None:
    """TPC-H calls the price of a line `extendedprice`, and that of a part `retailprice`."""
    quantity = [1 + row % 50 for row in range(ROWS)]
    unit = [round(DRAW.uniform(900, 1_100), 2) for _ in range(ROWS)]
    line = [round(count * price, 2) for count, price in zip(quantity, unit, strict=True)]
    measures = infer(data={"quantity": quantity, "retailprice": unit, "extendedprice": line}).cube.measures
    assert measures["extendedprice"]["sum"] == "extendedprice"
    assert measures["avg_retailprice"]["avg"] == "retailprice"


@pytest.mark.slow
def test_a_name_keeps_its_capital_within_a_caption(infer: Infer) -> None:
    """German nouns have one."""
    prices = {"Einzelpreis": AMOUNTS, "dep_delay": [row % 97 - 20 for row in range(ROWS)]}
    captions = [measure["caption"] for measure in infer(sales=prices).cube.measures.values()]
    assert captions == ["Rows", "Average Einzelpreis", "Average dep delay"]


@pytest.mark.slow
def test_a_prefix_that_all_columns_share_says_nothing(infer: Infer) -> None:
    cube = infer(lines={"l_flag": COLOURS, "l_quantity": range(ROWS), "l_tax": AMOUNTS}).cube
    assert [measure["caption"] for measure in cube.measures.values()] == ["Quantity", "Rows", "Average tax"]


@pytest.mark.slow
def test_dates_are_only_as_fine_as_the_data(infer: Infer) -> None:
    years = infer(data={"day": [f"{2000 + row % 9}-01-01" for row in range(ROWS)]}).cube.dimensions["Day"]
    months = infer(data={"day": [f"{2000 + row % 9}-{1 + row % 12:02}-01" for row in range(ROWS)]}).cube.dimensions
    assert years["levels"] == {"day_year": "year"}
    assert list(months["Day"]["levels"].values()) == ["year", "quarter", "month"]


@pytest.mark.slow
def test_formats_follow_the_size_of_the_numbers(infer: Infer) -> None:
    values = {
        "share": 0.25,
        "price": 0.645,
        "dose": 0.002,
        "temp": 21.5,
        "altitude": 4_321.5,
        "fee": 1.25,
        "length": 3.21,
    }
    columns = {name: [value * (1 + row % 3 / 10) for row in range(ROWS)] for name, value in values.items()}
    measures = infer(data=columns).cube.measures
    formats = {name.removeprefix("avg_"): measure["format"] for name, measure in measures.items()}
    assert formats == {
        "data": "#,##0", "share": "0.0%", "price": "#,##0.000", "dose": "#,##0.00000",
        "temp": "0.0", "altitude": "#,##0", "fee": "#,##0.00", "length": "0.00"
    }  # fmt: skip


@pytest.mark.slow
def test_lists_and_structures_are_left_out(tmp_path: Path) -> None:
    file = tmp_path / "data.json"
    file.write_text(json.dumps([{"colour": colour, "tags": [{"a": 1}]} for colour in COLOURS]))
    assert open_files(file).cube.omitted == {"tags": "values of type struct(a ubigint)[] cannot be grouped"}
