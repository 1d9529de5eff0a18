"""Several files: parts of one table, or tables that refer to each other."""

from __future__ import annotations

from pathlib import Path

import pytest

from app_framework.cli.opened_files import summary
from app_framework.files.errors import FileRefusedError
from app_framework.inference.application import InferredApplication
from app_framework.inference.files.data_files import tables_of_files
from tests.inference.conftest import Infer, open_files, write
from tests.inference.sample_files import FLIGHTS

pytestmark = pytest.mark.slow


def references(application: InferredApplication) -> set[str]:
    return {str(each.reference) for each in application.references}


def test_all_references_of_the_flights_are_found() -> None:
    """As the sample application declares them. Weather has no key of one column."""
    application = open_files(*FLIGHTS.glob("*.parquet"))
    assert references(application) == {
        "flights.carrier -> airlines.carrier",
        "flights.tailnum -> planes.tailnum",
        "flights.origin -> airports.faa as origin_airports",
        "flights.dest -> airports.faa as dest_airports",
        "flights.(origin, time_hour) -> weather.(origin, time_hour)",
        "weather.origin -> airports.faa",
    }
    cube = application.cube
    assert cube.name == "flights"
    assert next(iter(cube.dimensions)) == "Calendar"
    assert list(cube.measures)[:3] == ["distance", "flights", "avg_dep_delay"]
    assert list(cube.dimensions["Dest airport"]["hierarchies"])[:1] == ["Dest airport name"]


def test_names_agree_without_prefixes_and_with_the_name_of_the_table(infer: Infer) -> None:
    """Lines have no date, so that of their orders is the calendar. Chains are followed."""
    application = infer(
        lines={"l_order_id": [row // 3 for row in range(900)], "l_sku": [row % 90 for row in range(900)],
               "l_quantity": [1 + row % 40 for row in range(900)]},
        orders={"id": range(300), "customer": [row % 30 for row in range(300)],
                "placed": [f"{2018 + row % 5}-0{1 + row % 9}-11" for row in range(300)]},
        customers={"customer_id": range(30), "name": [f"c{row}" for row in range(30)],
                   "country": [("DE", "AT")[row % 2] for row in range(30)]},
    )  # fmt: skip
    assert references(application) == {"lines.l_order_id -> orders.id"} | {"orders.customer -> customers.customer_id"}
    cube = application.cube
    assert cube.dimensions["Placed"]["hierarchies"]["Placed"]["date"] == "orders.placed"
    assert cube.dimensions["Customer"]["hierarchies"]["Customer country"]["levels"] == {
        "customer_country": {"column": "orders.customers.country", "caption": "Country"}
    }


@pytest.mark.parametrize("own", ["id", "code", "Row ID"])
def test_own_ids_are_not_joined_even_with_a_duplicate(infer: Infer, own: str) -> None:
    application = infer(
        raw_payments={own: [1, *range(1, 40)], "order": [1 + row * 7 % 30 for row in range(40)]},
        raw_orders={own: range(1, 31), "user_id": [1 + row % 9 for row in range(30)]},
        raw_customers={own: range(1, 26), "city": ["Ulm"] * 25},
    )
    joins = [(each.reference.source_columns, each.reference.target) for each in application.references]
    assert joins == [(("order",), "raw_orders")]


def test_a_column_that_is_unique_by_chance_is_no_target(infer: Infer) -> None:
    cities = ["Ulm", "Hof", "Kiel"]
    application = infer(
        customers={"customer_id": range(30), "city": cities * 10, "region_id": [1, 2, 3] * 10},
        stores={"store_id": range(3), "city": cities, "region_id": [1, 2, 3]},
        regions={"region_id": [1, 2, 3], "name": ["a", "b", "c"]},
    )
    assert {each.reference.target for each in application.references} == {"regions"}


def test_numbers_never_match_by_content_alone(infer: Infer) -> None:
    application = infer(visits={"size": [row % 50 for row in range(500)]}, rooms={"number": range(50)})
    assert references(application) == set()
    assert application.cube.name == "visits"


def test_files_with_the_same_columns_are_one_table(tmp_path: Path) -> None:
    for year in (2023, 2024):
        write(tmp_path / f"sales-{year}.csv", {"city": ["Ulm", "Hof"], "fee": [1, 2]})
        write(tmp_path / f"staff-{year}.csv", {"name": ["Ada", "Bo"]})
    (tmp_path / "notes.txt").write_text("no data")
    for names in ([str(tmp_path)], [str(tmp_path / "*.csv")], sorted(map(str, tmp_path.glob("*.csv")))):
        tables = {table.name: table.source for table in tables_of_files(names)}
        assert list(tables) == ["sales", "staff"]
        assert [len(source.files) for source in tables.values() if source] == [2, 2]


def test_more_tables_than_can_be_opened_together_are_refused(tmp_path: Path) -> None:
    for number in range(51):
        write(tmp_path / f"t{number}.csv", {f"c{number}": [1]})
    with pytest.raises(FileRefusedError, match="these are 51 tables, at most 50"):
        tables_of_files([str(tmp_path)])


def test_a_table_that_is_reached_in_two_ways_has_two_names(infer: Infer) -> None:
    countries = {"id": range(9), "name": [f"land {row}" for row in range(9)]}
    people = {"id": range(40), "name": [f"p{row}" for row in range(40)], "country_id": [row % 9 for row in range(40)]}
    sales = {"buyer_id": [row % 40 for row in range(900)], "seller_id": [(row * 7) % 40 for row in range(900)]}
    sellers = {**people, "rating": [row % 5 for row in range(40)]}
    cube = infer(sales=sales, buyers=people, sellers=sellers, countries=countries).cube
    assert {"Buyer country", "Seller country"} <= set(cube.dimensions)


def test_a_few_empty_keys_and_unused_rows_prevent_no_join(infer: Infer) -> None:
    application = infer(
        sales={"customer_id": [1 + row % 38 for row in range(200)], "amount": range(200)},
        customers={"customer_id": [*range(1, 39), None, None], "address_id": range(3, 43)},
        addresses={"address_id": range(1, 44), "city": [f"c{row % 5}" for row in range(43)]},
    )
    assert references(application) == {
        "sales.customer_id -> customers.customer_id",
        "customers.address_id -> addresses.address_id",
    }


@pytest.mark.parametrize(
    ("ids", "reason"),
    [
        ([1, *range(1, 20)], "cannot be joined, because shops has several rows with the same shop_id"),
        ([f"S{row}" for row in range(20)], "cannot be joined, because their types differ"),
        (range(16, 36), "is not joined, because only 25% of the values are found. Either open their files separately"),
        ([*range(1, 13), *[None] * 8], "is not joined, because 8 of the 20 rows of shops have no shop_id"),
    ],
)
def test_a_rejected_join_is_named_with_its_reason(infer: Infer, ids: list[object], reason: str) -> None:
    application = infer(
        sales={"shop_id": [1 + row % 20 for row in range(100)], "amount": range(100)},
        shops={"shop_id": ids, "city": ["Ulm", "Hof"] * 10},
    )
    assert f"sales.shop_id -> shops.shop_id {reason}" in summary(application)


def test_a_short_table_about_some_rows_does_not_become_the_main_table(infer: Infer) -> None:
    application = infer(
        orders={"order_id": range(100), "amount": range(100)}, returns={"order_id": range(9), "why": ["late"] * 9}
    )
    assert application.cube.name == "orders"
    assert "returns has rows for at most 9 of the 100 rows of orders" in summary(application)


def test_a_column_gets_the_name_of_its_table_only_beside_a_twin(infer: Infer) -> None:
    cube = infer(
        sales={"status_id": [1, 2] * 9, "shop_id": [1, 2, 3] * 6, "city": ["Ulm", "Hof"] * 9},
        status={"status_id": [1, 2], "status": ["open", "paid"], "name": ["a", "b"]},
        shops={"shop_id": [1, 2, 3], "shop_type": [*"xxy"], "name": [*"cde"], "City": ["Ulm", "Ulm", "Hof"]},
    ).cube
    assert {each.name: each.caption for each in cube.definition.levels if each.visible and "id" not in each.name} == {
        "city": "City",
        "status_status": "Status",
        "status_name": "Name (Status)",
        "shop_shop_type": "Shop type",
        "shop_name": "Name (Shops)",
        "shop_City": "City (Shops)",
    }
    assert cube.dimensions["Status"]["caption"] == "Status"
