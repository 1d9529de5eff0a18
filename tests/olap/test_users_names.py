"""Renaming tables and columns to the identifiers of our own SQL changes no result.

The identifiers are collected from the statements that a history runs, so a new alias is tried without being listed.
"""

from __future__ import annotations

import asyncio
import re
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import cache
from typing import Any

import pyarrow as pa
import pytest

from app_framework._internal.tabular.quoting import quote
from app_framework._internal.tabular.version_columns import HIDDEN
from app_framework.database import Database, DatabaseLimits, Insert, Table
from app_framework.database.engine.duckdb import Cursor
from app_framework.database.errors import InvalidRowsError
from app_framework.database.feeding.row_copy import RowCopy
from app_framework.olap import Cube, CubeDefinition, CubeQuery, Drillthrough, ModelError, delete_where
from app_framework.olap.access.restricted_cube import ReadableCube
from app_framework.security.cube_rules import ReadablePart
from app_framework.testing import DistributionTestHelper, verify
from tests.examples import sample

pytestmark = pytest.mark.slow

TABLES = {
    "Sales": {"Key": "int", "Shop": "int", "Day": "date", "Amount": "int", "Risk": "double[]", "Buyer": "text"},
    "Shops": {"Key": "int", "City": "text"},
    "Rates": {"Key": "int", "Rate": "int"},
    "Accounts": {"Key": "int", "Above": "int", "Sign": "int"},
}
COLUMNS = [*dict.fromkeys(name for columns in TABLES.values() for name in columns)]
PARTS = 40
OF_TREES = ["#sign", "#signs", "#member 1", "#member 2", "#order 1", "#order 2"]


@dataclass
class Shop:
    """One model and its rows, under other names. Names that stay contain `zz`, which no identifier of ours does."""

    renamed: Mapping[str, str]
    unused: Sequence[str] = ()  # further columns of every table

    def __getitem__(self, name: str) -> str:
        return self.renamed.get(name, f"zz{name}")

    def write(self, text: str) -> str:
        return re.sub(r"[A-Z]\w+", lambda found: quote(self[found[0]]), text)

    def name(self, **values: Any) -> dict[str, Any]:
        return {self[name]: value for name, value in values.items()}

    def sell(self, key: int, more: int = 0) -> dict[str, Any]:
        day = f"{2024 + key % 2}-0{1 + key % 5}-01"
        return self.name(Key=key, Shop=key % 3, Day=day, Amount=key + more, Risk=[1.0, key], Buyer=f"b{key % 7}")

    @property
    def columns(self) -> dict[str, dict[str, str]]:
        return {self[name]: self.name(**own) | dict.fromkeys(self.unused, "int") for name, own in TABLES.items()}

    @property
    def rows(self) -> dict[str, Any]:
        return self.name(
            Sales=[*map(self.sell, range(30))],
            Shops=[self.name(Key=key, City="ab"[key % 2]) for key in range(3)],
            Rates=[self.name(Key=key, Rate=key + 2) for key in range(3)],
            Accounts=[self.name(Key=key, Above=0, Sign=(-1) ** key) for key in range(3)],
        )

    @property
    def references(self) -> list[str]:
        return [self.write("Sales.Shop -> Shops.Key"), self.write("Sales.Shop -> Accounts.Key")]

    @property
    def shop_level(self) -> str:
        return "zzshop" if self["Shop"].startswith("#") or self["Shop"] in ("grouping", "date") else self["Shop"]

    @property
    def model(self) -> dict[str, Any]:
        write = self.write
        dimensions = {
            "zzPlace": {"levels": {"zzcity": write("Shops.City"), self.shop_level: write("Shop")}},
            "zzTime": {"levels": {"zzyear": write("year(Day)"), "zzday": write("Day")}},
            "zztree": {"tree": self["Accounts"], "parent": write("Above"), "levels": 2, "sign": write("Sign")},
        }
        measures = {
            "zzsum": {"sum": write("Amount")},
            "zzmost": {"max": write("Amount")},
            "zzrisk": {"sum": write("Risk")},
            "zzbuyers": {"count_distinct": write("Buyer")},
            "zzrate": {"lookup": f"{self['Rates']}.{self['Rate']}", "by": {self.shop_level: self["Key"]}},
            "zzsigned": {"sum": write("Amount"), "signs": "zztree"},
            "zzrunning": {"cumulative": "zzsum", "level": "zzday"},
            "zzactive": {"cumulative": "zzbuyers", "level": "zzday", "window": "P2M"},
            "zzstock": {"closing": "zzsum", "level": "zzday"},
            "zzrank": {"rank": "zzsum"},
            "zzpython": {"python": lambda column: column, "of": ["zzsum"], "type": "int64"},
        }
        return {"base": self["Sales"], "dimensions": dimensions, "measures": measures}

    def list_queries(self, **state: Any) -> Iterator[CubeQuery]:
        shop, paths = self.shop_level, {"zzPlace": {"path": [["a", key] for key in range(30)]}}
        yield CubeQuery(["zzrunning", "zzrate", "zzstock"], ["zzyear", shop], all_members=[shop], **state)
        yield CubeQuery(["zzsum", "zzmost", "zzrisk", "zzbuyers"], ["zzcity"], where=paths, totals="all", **state)
        yield CubeQuery(["zzsigned", "zzrank", "zzpython"], ["zztree_1", "zztree_2"], totals="all", limit=2, **state)
        yield CubeQuery(["zzactive"], ["zzday", shop], **state)


def run_on_one_node(shop: Shop) -> Iterator[object]:
    sales = shop["Sales"]
    tables = [Table(name, columns=columns, key=shop["Key"]) for name, columns in shop.columns.items()]
    with Database.open(tables=tables, references=shop.references) as database:
        database.commit([Insert(name, iter(rows)) for name, rows in shop.rows.items()])
        cube = Cube.of(CubeDefinition.of("zzcube", **shop.model), database)
        yield from (cube.query_sync(query).rows for query in shop.list_queries())
        cube.aggregates.build(cube.aggregates.shape(["zzcity", "zzyear", "zzday"])).result()
        deletion = delete_where(database.tables[sales], shop.name(Key=4, Shop=1))
        yield database.commit(
            [Insert(sales, [shop.sell(1, 100)]), deletion, Insert(shop["Shops"], [shop.name(Key=9)])]
        ).rows
        yield cube.query_sync(CubeQuery(["zzsum", "zzmost", "zzrisk", "zzrunning"], ["zzcity", "zzyear"])).rows
        for branch in ("fixed", "following"):
            database.create_branch(branch, follow=branch == "following").result()
            moved = Insert(shop["Shops"], [shop.name(Key=1, City="z")])
            yield database.commit([Insert(sales, [shop.sell(2, 1_000)]), moved], branch=branch).rows
        yield from (cube.query_sync(query).rows for query in shop.list_queries(branch="following"))
        database.fast_forward("fixed").result()
        yield database.commit([Insert(sales, pa.table(shop.name(Key=[5, 77], Amount=[1, 2])))]).rows
        with pytest.raises(InvalidRowsError, match="is in row 1 already"):
            database.commit([Insert(sales, [shop.sell(7)] * 2)])
        ruled = ReadableCube(cube, ReadablePart(({"zzcity": "a"},), frozenset()))
        yield ruled.query_sync(CubeQuery(["zzsum", "zzbuyers"], [shop.shop_level])).rows
        yield asyncio.run(cube.members("zzcity"))
        drilled = asyncio.run(cube.drillthrough(Drillthrough({"zzcity": "z"})))
        yield sorted(row[:4] for piece in drilled.pieces() for row in piece)
        yield from copy_rates(shop, database)


def copy_rates(shop: Shop, database: Database) -> Iterator[object]:
    copy = RowCopy(database.tables[shop["Rates"]], DatabaseLimits())
    try:
        copy.append([(key, -1, *(None for _ in shop.unused)) for key in (-5, 1)])
        yield database.commit(database.submit_job(copy.differences).result()).rows
        yield [database.commit([each]).rows for each in copy.inserts()]
    finally:
        copy.close()


def run_on_two_nodes(shop: Shop) -> Iterator[object]:
    sales, keys = shop["Sales"], {name: [shop["Key"]] for name in shop.columns}
    with DistributionTestHelper() as nodes:
        for half, name in enumerate("ab"):
            rows = shop.rows | {sales: shop.rows[sales][half::2]}
            tables = {"columns": shop.columns, "keys": keys, "references": shop.references}
            nodes.data_node(name, rows, cube="zzcube", derive=False, **tables, **shop.model)
        world = nodes.query_node("a", {"app": ["zzyear"]}, cube="zzworld")
        world.insert(sales, [shop.sell(1, 100), shop.sell(40)])
        world.delete(sales, shop.name(Key=4))
        yield from (world.ask(query).rows for query in shop.list_queries())


History = Callable[[Shop], Iterator[object]]
each_history = pytest.mark.parametrize("history", [run_on_one_node, run_on_two_nodes])


@cache
def record(history: History) -> tuple[list[object], list[str], list[str]]:
    """Return the results of a history, and the names that its statements suggest for tables and for columns."""
    statements: list[str] = []
    guard = Cursor._guarded
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(Cursor, "_guarded", lambda cursor, sql="": statements.append(sql) or guard(cursor, sql))
        answers = [*history(Shop({}))]
    sql, word = re.sub(r"'[^']*'", "", "\n".join(statements)), r'("[#\w][\w #]*"|\b[a-z]\w*\b(?!\())'

    def collect(pattern: str) -> set[str]:
        return {name for each in re.findall(pattern, sql) if "zz" not in (name := "".join(each).strip('"').lower())}

    tables = {each.lstrip("#") for each in collect(rf"(?:FROM|JOIN|TABLE) {word}|{word}\.")}
    return answers, sorted(tables), sorted(collect(word) - {*HIDDEN})


def find_differences(history: History, roles: Sequence[str], names: Sequence[str], part: int) -> dict[str, object]:
    """Give each name to each role, over all parts. Return the renamings that change a result."""
    differences: dict[str, object] = {}
    for first in range(part, len(names), PARTS):
        renamed = dict(zip(roles, [*names, *names][first:], strict=False))
        try:
            if (answers := [*history(Shop(renamed))]) != record(history)[0]:
                differences[str(renamed)] = [each for each in answers if each not in record(history)[0]]
        except Exception as error:
            differences[str(renamed)] = error
    return differences


@each_history
def test_further_columns_change_no_result(history: History) -> None:
    answers, _, columns = record(history)
    assert {"rowid", "depth"} <= {*columns}
    assert [*history(Shop({}, sorted({*columns, "first"} - {"rowid"})))] == answers
    assert [*history(Shop({}, ["rowid"]))] == answers  # the writer finds keys in another way


@pytest.mark.parametrize("name", ["rows", "arrived"])
def test_a_table_of_any_name_can_be_verified(name: str) -> None:
    with Database.open(tables=[Table(name, columns={"city": "text", "n": "int", "sold": "timestamptz"})]) as database:
        database.commit([Insert(name, [{"city": "ab"[n % 2], "n": n, "sold": "2025-01-01"} for n in range(9)])])
        model = CubeDefinition.of(
            "c", base=name, dimensions={"City": ["city", "sold"]}, measures={"total": {"sum": "n"}}
        )
        verify(Cube.of(model, database), questions_max=6)


def test_tables_may_be_called_like_temporary_ones() -> None:
    shop = Shop(dict(zip(TABLES, ["batch", "paths", "results", "nodes"], strict=True)))
    assert [*run_on_one_node(shop)] == record(run_on_one_node)[0]


def test_a_level_may_be_called_like_the_ends_of_a_window() -> None:
    assert [*run_on_two_nodes(Shop({"Shop": "last"}))] == record(run_on_two_nodes)[0]


@pytest.mark.slow
def test_a_table_of_lookups_may_be_called_like_that_of_a_query_cube() -> None:
    assert [*run_on_two_nodes(Shop({"Rates": "Rows"}))] == record(run_on_two_nodes)[0]


@each_history
@pytest.mark.parametrize("part", sample(1, range(PARTS)))
def test_renamed_tables_change_no_result(history: History, part: int) -> None:
    assert not find_differences(history, [*TABLES], record(history)[1], part)


@each_history
@pytest.mark.soak
@pytest.mark.parametrize("part", range(PARTS))
def test_renamed_columns_change_no_result(history: History, part: int) -> None:
    assert not find_differences(history, COLUMNS, [each for each in record(history)[2] if each not in OF_TREES], part)


@pytest.mark.parametrize("name", OF_TREES)
def test_a_tree_refuses_a_key_with_the_name_of_its_own_columns(name: str) -> None:
    with pytest.raises(ModelError, match="needs that name"):
        next(run_on_one_node(Shop({"Key": name})))
