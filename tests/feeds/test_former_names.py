"""A feed recognises the files that it has committed, whatever it was called then."""

from __future__ import annotations

import asyncio
import os
from collections.abc import Mapping
from itertools import count
from pathlib import Path

import duckdb
import pytest

from app_framework.database import Database, Insert, Table
from app_framework.database.autoconfigure import DatabaseAutoConfiguration
from app_framework.feeds import Folder
from app_framework.feeds.autoconfigure import FeedsAutoConfiguration
from app_framework.feeds.directory import DirectoryFeed, DirectoryRules
from app_framework.testing import ContextRunner
from app_framework.testing.virtual_time import until

pytestmark = pytest.mark.slow

RUNNER = ContextRunner(auto=[DatabaseAutoConfiguration, FeedsAutoConfiguration])
MODEL = """
app: {data-dir: data}
database:
  path: shop.duckdb
  tables:
    sales: {columns: {id: int, amount: int}}
    returns: {columns: {id: int, amount: int}}
    stock: {columns: {id: int, amount: int}, key: id}
"""


class Shop:
    """A node that is started with different feeds."""

    def __init__(self, folder: Path, *, has_directories: bool) -> None:
        self.folder = folder
        self.tables = "FROM sales UNION ALL FROM returns UNION ALL FROM stock"
        self._has_directories = has_directories
        self._numbers = count(1)
        (folder / "application.yml").write_text(MODEL)

    def put(self, name: str, amount: int, row_id: int = 1) -> None:
        """Write a file. Each one gets a time of its own."""
        path = self.folder / name
        path.parent.mkdir(exist_ok=True)
        path.write_text(f"id,amount\n{row_id},{amount}\n")
        os.utime(path, (1e9, 1e9 + next(self._numbers)))

    def run(self, feeds: Mapping[str, str], afterwards: str = "keep", write: Insert | None = None) -> list[object]:
        """Run feeds, given as `directory table`, until they have taken all files, and return the amounts."""
        properties = {}
        last_ids = []
        for name, text in feeds.items():
            directory, table = text.split()
            last_ids.append(row_id := -next(self._numbers))
            self.put(f"{directory}/z{row_id}.csv", 0, row_id)  # files are taken in the order of their names
            settings = {"table": table, "directory": str(self.folder / directory), "afterwards": afterwards}
            properties |= {f"feeds.{name}.{key}": value for key, value in {**settings, "interval": "5ms"}.items()}
        for path in self.folder.glob("*/z*.csv"):
            if int(path.stem[1:]) not in last_ids:
                path.unlink()

        async def run_node() -> list[object]:
            async with RUNNER.directory(self.folder).properties(properties).start() as context:
                database = context[Database]
                ids = f"SELECT id FROM ({self.tables})"
                await until(lambda: {*last_ids} <= {row[0] for row in database.query(ids)})
                if write is not None:
                    await database.submit_commit([write]).wait()
                amounts = f"SELECT amount FROM ({self.tables}) WHERE id > 0 ORDER BY 1"
                return [amount for (amount,) in database.query(amounts)]

        amounts = asyncio.run(run_node())
        if not self._has_directories:
            self._has_directories = True
            with duckdb.connect(next(self.folder.rglob("shop.duckdb"))) as file:
                file.execute("DELETE FROM _app_framework.receipts WHERE source = 'directories of feeds'")
        return amounts


@pytest.fixture(params=["receipts of today", "receipts without directories, as in 0.7"])
def shop(tmp_path: Path, request: pytest.FixtureRequest) -> Shop:
    return Shop(tmp_path, has_directories=request.param == "receipts of today")


def test_a_renamed_feed_commits_only_new_files_also_with_its_first_name_again(shop: Shop) -> None:
    shop.put("in/1.csv", 1)
    assert shop.run({"deliveries": "in sales"}) == [1]
    shop.put("in/1.csv", 1)
    shop.put("in/2.csv", 2)
    assert shop.run({"imports": "in sales"}) == [1, 2]
    assert shop.run({"deliveries": "in sales"}) == [1, 2]


def test_a_file_that_comes_again_is_recognised_after_a_rename_and_a_move(shop: Shop) -> None:
    shop.put("in/1.csv", 1)
    shop.run({"deliveries": "in sales"}, "move")
    shop.put("new/1.csv", 1)
    assert shop.run({"imports": "new sales"}, "move") == [1]
    shop.put("other/1.csv", 1)
    assert shop.run({"imports": "new sales", "second": "other sales"}, "move") == [1, 1]


@pytest.mark.parametrize("names", [("east", "west"), ("south", "north")])
def test_two_renamed_feeds_of_one_table_do_not_mix_their_files(shop: Shop, names: tuple[str, str]) -> None:
    shop.put("n/1.csv", 1)
    shop.put("s/2.csv", 2)
    shop.run({"north": "n sales", "south": "s sales"})
    shop.put("n/2.csv", 2)
    assert shop.run({names[0]: "n sales", names[1]: "s sales"}) == [1, 2, 2]


def test_a_name_that_passes_to_a_feed_of_another_table_takes_no_receipts_along(shop: Shop) -> None:
    shop.put("a/1.csv", 1)
    shop.put("a/2.csv", 2)
    shop.run({"files": "a sales"})
    shop.put("b/1.csv", 1)
    assert shop.run({"sold": "a sales", "files": "b returns"}) == [1, 1, 2]


def test_a_renamed_feed_does_not_overwrite_later_values_of_a_table_with_a_key(shop: Shop) -> None:
    shop.put("n/stock.csv", 1)
    shop.put("s/stock.csv", 2, row_id=2)
    later = Insert("stock", [{"id": 1, "amount": 7}, {"id": 2, "amount": 8}])
    shop.run({"north": "n stock", "south": "s stock"}, write=later)
    assert shop.run({"west": "n stock", "east": "s stock"}) == [7, 8]


def test_a_feed_in_code_recognises_its_directory_and_no_other(tmp_path: Path) -> None:
    shop = Shop(tmp_path, has_directories=True)
    shop.put("n/1.csv", 1)
    shop.put("s/1.csv", 1)

    async def run_feed(database: Database, name: str, directory: str, last_id: int) -> None:
        shop.put(f"{directory}/z{last_id}.csv", 0, last_id)
        rules = DirectoryRules(afterwards="keep", interval_s=0.005)
        feed = DirectoryFeed(name, database.tables["sales"], Folder(tmp_path / directory), database, rules)
        await feed.start()
        await until(lambda: (last_id,) in database.query("SELECT id FROM sales"))
        await feed.stop()

    with Database.open(tables=[Table("sales", columns={"id": "int", "amount": "int"})]) as database:
        for last_id, (name, directory) in enumerate([("north", "n"), ("south", "s"), ("east", "n")], start=2):
            asyncio.run(run_feed(database, name, directory, last_id))
        assert database.query("SELECT sum(amount) FROM sales") == [(2,)]


def test_a_feed_can_be_renamed_together_with_its_table(shop: Shop) -> None:
    shop.put("in/1.csv", 1)
    shop.run({"deliveries": "in sales"})
    shop.put("in/2.csv", 2)
    renamed = "    sold: {renamed-from: sales, columns: {id: int, amount: int}}\n"
    (shop.folder / "application.yml").write_text(MODEL + renamed)
    shop.tables += " UNION ALL FROM sold"
    assert shop.run({"imports": "in sold"}) == [1, 2]
