"""A type that is corrected in Edit model reaches the join, also after the next start and in a saved application."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path
from typing import Any

import httpx
import pytest

from tests.cli.commands.opened_files import correct, opened as opened, query, read, run_saved
from tests.cli.conftest import af as af, folder as folder, installed as installed

pytestmark = [pytest.mark.slow, pytest.mark.usefixtures("folder")]

Open = Callable[..., str]
JOIN = "orders.buyer -> people.id"
MODEL = "/studio/cubes/orders/application"
FILES = "orders.csv", "people.csv"
BY_CITY = [["Kiel", 1 + 8], ["Ulm", 2], [None, 4]]


def write_files(buyers: list[str], ids: list[str]) -> None:
    orders = (f'"{buyer}",{2**row}' for row, buyer in enumerate(buyers))
    Path("orders.csv").write_text("\n".join(["buyer,amount", *orders]))
    people = (f'"{key}",{city}' for key, city in zip(ids, ["Kiel", "Ulm", "Hof"], strict=False))
    Path("people.csv").write_text("\n".join(["id,city", *people]))


def group(client: httpx.Client) -> Any:
    return query(client, "amount", levels=["city"])


@pytest.mark.parametrize(
    ("buyers", "ids", "column", "kind"),
    [
        (["007", "012", "guest", "7"], ["7", "12"], "orders.buyer", "number"),
        (["7", "12", "guest", "7"], ["7", "12"], "people.id", "text"),
        (["a ", " b", "c ", "a  "], ["a", "b"], "orders.buyer", "trimmed_text"),
        (["a", "b", "c", "a"], ["a ", "b "], "people.id", "trimmed_text"),
    ],
)
def test_a_corrected_key_is_joined(opened: Open, buyers: list[str], ids: list[str], column: str, kind: str) -> None:
    write_files(buyers, ids)
    table, name = column.split(".")

    def join(client: httpx.Client) -> Any:
        correct(client, types=[{"table": table, "column": name, "type": kind}])
        correct(client, join=[JOIN])
        client.post(MODEL, json={"folder": "shop"}).raise_for_status()
        return group(client)

    assert read(opened, *FILES, visit=join)[1] == BY_CITY
    assert read(opened, *FILES, visit=group)[1] == BY_CITY
    with run_saved(Path("shop").absolute()) as client:
        assert group(client) == BY_CITY


def test_a_key_gets_its_loaded_values_back(opened: Open) -> None:
    write_files(["a ", "b", "c", "a"], ["a", "b", "b "])

    def trim(table: str, column: str, kind: str | None) -> dict[str, object]:
        return {"types": [{"table": table, "column": column, "type": kind}]}

    def visit(client: httpx.Client) -> None:
        correct(client, join=[JOIN])
        before = group(client)
        refused = client.patch(MODEL, json=trim("people", "id", "trimmed_text"))
        assert (refused.status_code, "is not a key" in refused.text) == (400, True)
        assert group(client) == before != BY_CITY
        correct(client, **trim("orders", "buyer", "trimmed_text"))
        assert group(client) == BY_CITY
        correct(client, **trim("orders", "buyer", None))
        assert group(client) == before

    opened(*FILES, visit=visit)
