"""The same cubes on a node and over an engine, and the tests that every engine has to pass with them."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, replace
from pathlib import Path
from random import Random
from typing import Any

import duckdb
import psycopg
import pytest
import yaml

from app_framework.boot import ApplicationContext
from app_framework.engines.autoconfigure import EnginesAutoConfiguration
from app_framework.engines.comparison import are_equal
from app_framework.olap import CubeQuery, Drillthrough, Manager, QueryError
from app_framework.security.cube_rules import ReadablePart
from app_framework.testing import ContextRunner
from app_framework.verify.conditions import in_json
from app_framework.verify.random_queries import QueryGenerator, Topics
from tests.olap.books import ACCOUNTS
from tests.sql_endpoint.differential import servers
from tests.sql_endpoint.differential.comparison import FAULTS, INVALID, REFUSED, Comparison, Report
from tests.sql_endpoint.differential.fragments import Statement, sql
from tests.sql_endpoint.differential.statements import generate

NODE_ZONE, ENGINE_ZONE = "Europe/Vienna", "Asia/Tokyo"
REFUSED_MAX = 0.05
EXPRESSIONS = [
    "extract(year FROM day); extract(hour FROM paid); extract(week FROM placed); extract(doy FROM paid)",
    "to_char(paid, 'YYYY-MM'); floor(qty / 10)", "product ILIKE '%tea'; substring(city, 2, 2)",
    "price::numeric(5,1); discount::numeric(5,2); price::float8", "price * discount; price * price; qty % 3",
    "qty * 0.1 = 0.3",
    "paid::timestamp", "date_trunc('hour', paid)", "date_trunc('hour', placed); date_trunc('week', placed)",
    "date_trunc('month', day); date_trunc('day', paid); paid::date; day::timestamp", "placed::timestamptz",
    "date_trunc('minute', paid)", "date_trunc('hour', date_trunc('minute', paid)); date_trunc('year', paid)",
    "day + 1; day - DATE '2024-01-01'", "placed + interval '1 day'; placed::time",
    "paid > '2024-01-01 00:30+01'; paid > placed; day < paid; placed < '2024-03-10 02:45'",
    "qty = ANY(ARRAY[1, 2]); qty IN (1, 2.5); price IN (0, 1.5); price > discount",
    "qty NOT IN (1, NULL); city IN (NULL); 2 IN (qty, 3); city NOT IN (country, 'Graz'); discount IN (0, NULL)",
    "paid AT TIME ZONE 'UTC'",
    "coalesce(price, qty); coalesce(discount, price); CASE WHEN online THEN qty ELSE 0.5 END",
    "left(city, -1); city || qty; online::int; city < 'a'; qty::text; 'a\\b' || city",
]  # fmt: skip
"""Groups, with semicolons between them, for which engines have rules of their own."""
CHANGES_OF_CLOCKS = ["2024-03-10 02:30", "2024-11-03 05:30", "2024-11-03 06:30", "1969-12-31 23:59:59.5"]
BOOKS = """
dimensions:
  Account: {tree: accounts, parent: parent_id, levels: 4, name: title, order: {by: id}, sign: sign}
  Town: {levels: {town: strip_accents(city)}}
  Band: {levels: {band: round(discount)}}
  Time: {date: paid, levels: [year, month, date]}
  Placed: {levels: {placed: placed}}
measures:
  booked: {sum: revenue}
  result: {sum: revenue, signs: Account}
  customers: {count_distinct: customers}
"""


@dataclass
class Twins:
    """Two nodes with the same rows."""

    local: ApplicationContext
    remote: ApplicationContext

    def ask(self, question: Mapping[str, object]) -> list[Any]:
        """Return the rows of both results of the cube `books`, or the reasons for refusals."""
        answers: list[object] = []
        question = {**question, "timeout": "10m"}
        for node in (self.local, self.remote):
            try:
                answers.append([*node[Manager].query_sync("books", CubeQuery.parse(question)).rows])
            except QueryError as error:
                answers.append(error.problems[0].detail)
        return answers

    def check_statements(self, seed: int, count: int) -> None:
        assert self._compare(generate(seed, number) for number in range(count)).refused_share <= REFUSED_MAX

    def check_expressions(self) -> None:
        texts = [f"SELECT {each}, MEASURE(customers) FROM sales GROUP BY {each}" for each in EXPRESSIONS]
        texts.append("SELECT paid, placed, day, units FROM sales")
        assert not self._compare(
            Statement(sql(text.replace(";", ",")), "America/New_York") for text in texts
        ).differences

    def _compare(self, statements: Iterable[Statement]) -> Report:
        options: dict[str, Any] = {"autocommit": True, "prepare_threshold": None, "cursor_factory": psycopg.RawCursor}
        with (
            psycopg.connect(self.local.addresses["postgresql"], user="ana", **options) as local,
            psycopg.connect(self.remote.addresses["postgresql"], user="ana", **options) as remote,
        ):
            comparison = Comparison(local, remote, has_cubes=True)
            report = Report.of(map(comparison.compare, statements))
            print(report.summarize(), *report.explain(comparison, [*FAULTS, REFUSED, INVALID], 0), sep="\n")
        assert not report.faults
        return report

    def check_questions(self, seed: int, count: int) -> None:
        cube: Any = self.local[Manager].cube("books")
        levels = {each.full_name: [level.name for level in each.levels] for each in cube.model.hierarchies}
        names = [name for each in levels.values() for name in each]
        members = {name: [*map(in_json, self.local.call(cube.members(name, limit=50)))] for name in names}
        topics = Topics(
            levels, members, ["booked", "result", "customers"], ["booked"], dates=["date"], periods=["year", "month"],
            accounts=["town"], plain=["booked"], trees={"Account": ["Expenses", "Goods", "Other (49)"]},
        )  # fmt: skip
        draw, refused, answered = Random(seed), [], 0
        generator = QueryGenerator(topics, draw)
        for _ in range(count):
            question = generator.draw_query() | {"time-zone": draw.choice(["UTC", "America/New_York", "Asia/Kolkata"])}
            expected, found = self.ask(question)
            answered += isinstance(expected, list)
            if isinstance(expected, list) and isinstance(found, str):
                refused.append((found, question))
            else:
                assert are_equal(expected, found), question
        print(f"{len(refused)} of {answered} questions refused", *refused, sep="\n")
        assert len(refused) <= REFUSED_MAX * answered
        assert answered > count / 2

    def check_trees_and_times(self) -> None:
        for question in (
            {"levels": ["account_1", "account_2", "town"], "totals": "all"},
            {"levels": ["account_3"], "all-members": ["account_3"], "where": {"town": "Zurich"}},
            {"levels": ["band"], "where": {"Account": "Expenses"}},
            {"where": {"placed": {"from": "2024-01-01T00:00:00"}}, "time-zone": "America/New_York"},
            {"levels": ["date"], "where": {"placed": {"from": "2024-01-01T00:00:00"}}, "time-zone": "-03:30"},
            {"levels": ["placed"], "time-zone": "+05:45"},
            {"where": {"placed": ["2024-01-01T00:00:00", "2024-10-27T00:00:00"]}},
        ):
            expected, found = self.ask({"measures": ["result", "customers"], **question})
            assert isinstance(expected, list), expected
            assert found == expected
        assert "has no node 'Expanses'" in self.ask({"measures": ["result"], "where": {"Account": "Expanses"}})[1]
        cell, rows = Drillthrough({"town": "Zurich"}, columns=["units"], where={"Account": "Expenses"}), []
        for node in (self.local, self.remote):
            with node[Manager].cube("books").drillthrough_sync(cell) as read:
                rows.append(sorted(read, key=str))
        assert rows[0] == rows[1] != []
        # Under a rule, the node names the members of a tree for the user.
        part = ReadablePart(({"town": "Zurich"},))
        local, remote = (node[Manager].cube("books").readable(part) for node in (self.local, self.remote))
        query = CubeQuery(["result"], ["account_2", "account_3"])
        in_whole = self.local[Manager].cube("books").query_sync(replace(query, where={"town": "Zurich"})).rows
        (keyed,) = {name for row in in_whole for name in row[:2] if str(name).startswith("Other (")}
        for name in ("Other", keyed):
            named = replace(query, where={"Account": name})
            assert local.query_sync(named).rows == remote.query_sync(named).rows != []


@contextmanager
def start_twins(
    folder: Path, engine: Mapping[str, str], create: Callable[[str, Path], object], placed: str = "timestamp"
) -> Iterator[Twins]:
    """Start both nodes in `NODE_ZONE`. `create` makes a table of the engine; `placed` is the type of that column."""
    draw, model = Random(0), yaml.safe_load(servers.MODEL % servers.COLUMNS)
    sales = [[*row, draw.choice([*ACCOUNTS, (None,), (7777,)])[0]] for row in servers._sales()]
    sales += [[*sales[0][:7], each, each, *sales[0][9:]] for each in CHANGES_OF_CLOCKS]
    tables = {
        "sales": (servers.COLUMNS["sales"] | {"placed": placed, "account": "bigint"}, sales),
        "targets": (servers.COLUMNS["targets"], servers._targets()),
        "accounts": ({"id": "bigint", "parent_id": "bigint", "title": "text", "sign": "text"}, ACCOUNTS),
    }
    with duckdb.connect() as connection:
        connection.execute("SET TimeZone = 'UTC'")
        for name, (columns, rows) in tables.items():
            connection.execute(f"CREATE TABLE {name} ({', '.join(map(' '.join, columns.items()))})")
            connection.executemany(f"INSERT INTO {name} VALUES ({', '.join('?' * len(columns))})", rows)
            connection.execute(f"COPY {name} TO '{folder}/{name}.parquet'")
            create(name, folder / f"{name}.parquet")
    model["schemas"]["Sales"]["cubes"]["books"] = yaml.safe_load(BOOKS)
    model["sql-endpoint"]["statement-timeout"] = "10m"

    def configure(kind: str, place: str, **more: object) -> ContextRunner:
        sources: dict[str, Any] = {name: {"source": {kind: place.format(name)}} for name in tables}
        sources["accounts"]["key"] = "id"
        database = {"tables": sources, "references": ["sales.account -> accounts.id"]}
        text = yaml.safe_dump(model | more | {"database": database}, sort_keys=False)
        return ContextRunner([*servers.AUTO, EnginesAutoConfiguration]).yaml(text)

    with ExitStack() as stack:
        stack.callback(time.tzset)
        stack.enter_context(pytest.MonkeyPatch.context()).setenv("TZ", NODE_ZONE)
        time.tzset()
        local = configure("parquet", f"{folder}/{{}}.parquet")
        remote = configure("engine", "w/twins.{}", engines={"w": {**engine, "refresh": "1h"}})
        yield Twins(stack.enter_context(local.run()), stack.enter_context(remote.run()))
