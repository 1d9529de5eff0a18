"""Tables of ClickHouse with keys in several partitions, with bytes that are not UTF-8, and with unsupported types."""

from __future__ import annotations

from typing import Any

import pytest

from app_framework.olap import Drillthrough, Manager, QueryError
from tests.engines.one_table import asked, over

pytestmark = pytest.mark.slow
SETTING = "merge-across-partitions"
MONTHS = "VALUES ('2025-01-01', 1, 10), ('2025-02-01', 1, 20), ('2025-03-01', 1, 30)"


def create(client: Any, name: str, engine: str, order: str = "id") -> None:
    columns = "day Date, id Int32, v Int32, twice Int32 ALIAS 2 * id"
    client.command(
        f"CREATE TABLE exact.{name} ({columns}) ENGINE = {engine} PARTITION BY toYYYYMM(day) ORDER BY {order}"
    )
    client.command(f"SYSTEM STOP MERGES exact.{name}")
    for _ in range(2):
        client.command(f"INSERT INTO exact.{name} {MONTHS}")


def count(name: str, across: bool | None = None) -> object:
    source: dict[str, Any] = {"engine": f"w/exact.{name}", **({} if across is None else {SETTING: across})}
    with over(source).run() as context:
        return asked(context, measures=["n", "total"])[0]


def test_sums_stay_in_their_partitions(client: Any, caplog: pytest.LogCaptureFixture) -> None:
    create(client, "sums", "SummingMergeTree")
    inner = "ENGINE = SummingMergeTree PARTITION BY toYYYYMM(day) ORDER BY id POPULATE"
    readers = {
        "viewed": "VIEW {} AS SELECT * FROM exact.sums",
        "merged": r"TABLE {} AS exact.sums ENGINE = Merge(exact, '^su\\ws$')",
        "filled": f"MATERIALIZED VIEW {{}} {inner} AS SELECT * FROM exact.sums",
        "routed": "MATERIALIZED VIEW {} TO exact.sums AS SELECT * FROM exact.filled WHERE 0",
    }
    for name, definition in readers.items():
        client.command("CREATE " + definition.format(f"exact.{name}"))
        assert count(name) == (3, 120), name
    assert count("sums", across=True) == (1, 120)
    with over({"engine": "w/exact.sums"}, {"Day": ["twice", "day"]}, **{"max-rows-read": 3}).run() as context:
        assert asked(context, measures=["total"], where={"day": "2025-02-01", "twice": 2}) == [(40,)]
    assert SETTING not in caplog.text


def test_versions_merge_across_partitions_with_a_warning(client: Any, caplog: pytest.LogCaptureFixture) -> None:
    create(client, "versions", "ReplacingMergeTree(v)")
    create(client, "by_day", "ReplacingMergeTree(v)", "(id, day)")
    create(client, "by_month", "ReplacingMergeTree(v)", "(toYYYYMM(day), id)")
    assert count("versions", across=False) == count("by_day") == count("by_month") == (3, 60)
    assert count("versions", across=True) == (1, 30)
    assert SETTING not in caplog.text
    assert count("versions") == (1, 30)
    assert caplog.text.count(SETTING) == 1


def test_joined_tables_have_their_own_readings(client: Any) -> None:
    create(client, "visits", "SummingMergeTree")
    create(client, "sites", "ReplacingMergeTree(v)")
    sites = {
        "database.tables.sites.source.engine": "w/exact.sites",
        "database.tables.sites.key": "id",
        "database.references": ["facts.id -> sites.id"],
    }
    with over({"engine": "w/exact.visits"}, {"Site": [{"size": "sites.v"}]}).properties(sites).run() as context:
        assert asked(context, measures=["n", "total"], levels=["size"]) == [(30, 3, 120)]
    client.command("CREATE VIEW exact.mixed AS SELECT * FROM exact.visits UNION ALL SELECT * FROM exact.sites")
    assert SETTING in str(over({"engine": "w/exact.mixed"}).fails().analysis)
    assert count("mixed", across=False) == (6, 180)


@pytest.mark.parametrize("kind", ["String", "FixedString(2)"])
def test_text_that_is_not_utf8_is_refused_before_the_first_row(client: Any, kind: str) -> None:
    client.command(f"CREATE OR REPLACE VIEW exact.cut AS SELECT CAST(substring('Köln', 1, 2) AS {kind}) AS id, 1 AS v")
    with over({"engine": "w/exact.cut"}).run() as context:
        assert asked(context, measures=["total"]) == [(1,)]
        with pytest.raises(QueryError, match="not valid UTF-8"):
            asked(context, levels=["id"])
        with pytest.raises(QueryError, match="not valid UTF-8"):
            context[Manager].cube("c").drillthrough_sync(Drillthrough({})).close()
        with context[Manager].cube("c").drillthrough_sync(Drillthrough(columns=["v"])) as rows:
            assert [*rows] == [(1,)]


def test_a_column_of_an_unsupported_type_is_not_called_missing(client: Any) -> None:
    client.command("CREATE TABLE exact.hits (id Int32, v Int32, ip IPv4, tags Array(String)) ENGINE = Memory")
    source = {"engine": "w/exact.hits"}
    assert "'ip' of table 'facts' has the unsupported type IPv4" in str(over(source, {"Ip": ["ip"]}).fails().analysis)
    with over(source).run() as context, pytest.raises(QueryError, match="unsupported type Array"):
        asked(context, measures=["d"], define={"d": {"count_distinct": "tags"}})
