"""Values keep their type between a cube and the clients of SQL."""

from __future__ import annotations

import json
from collections.abc import Iterator, Mapping
from decimal import Decimal

import httpx
import psycopg
import pytest

from app_framework.client import Client
from app_framework.testing import ContextRunner
from tests.sql_endpoint.differential.servers import AUTO, Connection

pytestmark = pytest.mark.slow

NOTICE = "These measures are null in single rows: mean. Use MEASURE(…) with GROUP BY."
ROWS = """store,price,units,sold,paid
1,1.5,2,2025-12-31 23:00:00,2025-12-31T18:29:00Z
2,4.0,,2026-01-01 00:30:00,2025-12-31T18:30:00Z
3,2.5,4,2026-01-01 06:00:00,2026-01-01T03:00:00Z
"""
MODEL = """
server: {port: 0}
sql-endpoint: {port: 0}
database: {tables: {sales: {source: {csv: sales.csv}, columns: {price: "decimal(5,2)"}}}}
schemas:
  Sales:
    base: sales
    cubes:
      sales:
        dimensions: {Store: [store], Price: [price], Sold: {levels: {sold: sold}}, Paid: {levels: {paid: paid}}}
        measures: {revenue: {sum: price * units}, n: {count: "*"}, known: {count: units}, mean: {avg: units}}
security:
  tokens:
    ana: {token: the-long-token-of-the-user-ana, groups: [all]}
    ben: {token: the-long-token-of-the-user-ben, groups: [some], attributes: {stores: ["1", "2.0", "03", "x"]}}
  roles: {reader: "*"}
  cube-rules:
    - {cube: sales, groups: [all]}
    - {cube: sales, groups: [some], where: {store: {user: stores}}, hide: [price]}
"""


@pytest.fixture(scope="module")
def addresses(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Mapping[str, str]]:
    folder = tmp_path_factory.mktemp("sales")
    (folder / "sales.csv").write_text(ROWS)
    (folder / "application.yml").write_text(MODEL)
    with ContextRunner(AUTO).directory(folder).run() as node:
        yield node.addresses


@pytest.fixture
def address(addresses: Mapping[str, str]) -> str:
    return addresses["postgresql"]


def connect(address: str, user: str = "ana", options: str = "") -> Connection:
    return psycopg.connect(address, user=user, password=f"the-long-token-of-the-user-{user}", options=options)


def test_single_rows_have_their_sums_and_counts(address: str) -> None:
    with connect(address) as connection:
        notices: list[str | None] = []
        connection.add_notice_handler(lambda notice: notices.append(notice.message_primary))
        rows = connection.execute("SELECT * FROM sales ORDER BY store").fetchall()
    assert [row[-4:] for row in rows] == [(Decimal(3), 1, 1, None), (None, 1, 0, None), (Decimal(10), 1, 1, None)]
    assert notices == [NOTICE]


def test_the_notice_also_arrives_over_http(addresses: Mapping[str, str]) -> None:
    url, token = addresses["http"], "the-long-token-of-the-user-ana"
    with Client(url, token=token) as client:
        assert client.sql("SELECT * FROM sales").note == NOTICE
        assert client.sql("SELECT store, revenue FROM sales").note == ""
    headers = {"Authorization": f"Bearer {token}", "Accept": "text/csv"}
    answer = httpx.post(f"{url}/sql", json={"sql": "SELECT * FROM sales"}, headers=headers, timeout=60, trust_env=False)
    assert json.loads(answer.headers["X-Notices"]) == [NOTICE]


def test_a_sum_does_not_reveal_a_hidden_column(address: str) -> None:
    with connect(address, "ben") as connection:
        assert connection.execute("SELECT revenue, n FROM sales WHERE store = 1").fetchall() == [(None, 1)]


def test_texts_of_an_attribute_select_numbers(address: str) -> None:
    """Claims of tokens are texts. A leading zero makes another name."""
    with connect(address, "ben") as connection:
        assert connection.execute("SELECT DISTINCT store FROM sales ORDER BY 1").fetchall() == [(1,), (2,)]


@pytest.mark.parametrize(
    ("level", "day", "count"),
    [("sold", "2026-01-01 +01", 2), ("sold", "2026-01-01-08", 2), ("paid", "2026-01-01 +05:30", 2)],
)
def test_a_date_of_jdbc_is_compared_with_times(address: str, level: str, day: str, count: int) -> None:
    with connect(address) as connection:
        assert connection.execute(f"SELECT count(*) FROM sales WHERE {level} >= %s", [day]).fetchall() == [(count,)]


@pytest.mark.parametrize(
    ("zone", "days", "last"),
    [
        ("GMT-05:30", [(1, 2), (31, 1)], "2026-01-01 08:30:00+05:30"),
        ("GMT+03:30", [(31, 3)], "2025-12-31 23:30:00-03:30"),
        ("<+12:45>-12:45", [(1, 3)], "2026-01-01 15:45:00+12:45"),
    ],
)
def test_a_time_zone_is_an_offset_with_minutes(address: str, zone: str, days: object, last: str) -> None:
    """JDBC reverses the sign of its JVM's zone, because PostgreSQL counts westward."""
    with connect(address, options=f"-c TimeZone={zone}") as connection:
        sql = "SELECT extract(day FROM paid), count(*) FROM sales GROUP BY 1 ORDER BY 1"
        assert connection.execute(sql).fetchall() == days
        for grouping in ("", "GROUP BY paid"):
            found = connection.execute(f"SELECT paid, paid::text FROM sales WHERE paid = '{last[:19]}' {grouping}")
            assert found.pgresult is not None
            assert [found.pgresult.get_value(0, column) for column in range(2)] == [last.encode()] * 2
