"""Lookups and levels from measures over PostgreSQL. Nothing reads the node's empty stand-ins."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
import yaml

from app_framework.boot import ApplicationContext
from app_framework.database import Database
from app_framework.distribution.autoconfigure import DistributionAutoConfiguration
from app_framework.engines import conversation
from app_framework.errors import UserError
from app_framework.messaging.autoconfigure import MessagingAutoConfiguration
from app_framework.olap import Manager, QueryError
from app_framework.testing import ContextRunner
from app_framework.verify import verify
from tests.engines import shop
from tests.engines.one_table import asked
from tests.engines.postgresql.databases import ForeignDatabase
from tests.engines.sample import AUTO
from tests.examples import sample

pytestmark = pytest.mark.slow


@pytest.fixture(scope="module")
def files(database: ForeignDatabase, tmp_path_factory: pytest.TempPathFactory) -> dict[str, Path]:
    written = shop.write_tables(tmp_path_factory.mktemp("shop"))
    for name, file in written.items():
        database.load(name, file)
    return written


@pytest.fixture(scope="module")
def both(database: ForeignDatabase, files: dict[str, Path]) -> Iterator[list[ApplicationContext]]:
    with (
        shop.configure(files).run() as here,
        shop.configure({name: f"w/{name}" for name in files}, w=database.address).run() as there,
    ):
        yield [here, there]


@pytest.mark.parametrize("seed", sample(1, range(5)))
def test_generated_queries_are_equal(both: list[ApplicationContext], seed: int) -> None:
    shop.check_queries(both, seed, 25)


def test_a_lookup_finds_its_rows(both: list[ApplicationContext]) -> None:
    assert [rate for _, rate in asked(both[1], measures=["first_rate"], levels=["currency"])].count(None) == 2


def test_the_members_of_a_level_from_a_measure_are_listed(both: list[ApplicationContext]) -> None:
    expected, found = ([*context.call(context[Manager].cube("c").members("orders_made"))] for context in both)
    assert found == expected != []


def test_a_level_from_a_measure_has_a_total_without_rows(both: list[ApplicationContext]) -> None:
    assert asked(both[1], where={"orders_made": 1000}) == [(0,)]


def test_too_many_members_are_refused_by_the_name_of_the_level(
    both: list[ApplicationContext], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(conversation, "SENT_ROWS_MAX", 5)
    with pytest.raises(QueryError, match=r"level 'orders_made' comes from a measure, .* at most 5 members"):
        asked(both[1], measures=["pieces"], levels=["orders_made"])


def test_a_lookup_refuses_a_row_that_is_there_twice(database: ForeignDatabase, files: dict[str, Path]) -> None:
    database.execute("CREATE VIEW twice AS TABLE rates UNION ALL TABLE rates")
    application = shop.configure({"orders": "w/orders", "rates": "w/twice"}, w=database.address)
    with application.run() as context, pytest.raises(UserError, match="table rates has several rows"):
        asked(context, measures=["euros"])


@pytest.mark.parametrize("is_local", [True, False])
def test_a_lookup_in_another_place_refuses_only_its_queries(
    database: ForeignDatabase, files: dict[str, Path], is_local: bool, caplog: pytest.LogCaptureFixture
) -> None:
    sources = {"orders": files["orders"] if is_local else "other/orders", "rates": "w/rates"}
    with shop.configure(sources, w=database.address, other=database.address).run() as context:
        assert "measure 'rate': its `lookup` reads table 'rates' in engine 'w'" in caplog.text
        assert asked(context) == [(120,)]
        with pytest.raises(QueryError, match="table 'rates', which is in engine 'w'"):
            asked(context, measures=["euros"])


def test_a_verification_leaves_out_only_the_refused_lookups(database: ForeignDatabase, files: dict[str, Path]) -> None:
    with shop.configure({"orders": files["orders"], "rates": "w/rates"}, w=database.address).run() as context:
        report = verify(context[Manager].cube("c"), questions_max=10)
    assert report.difference is None
    assert report.answers > 0
    assert "table 'rates' of engine 'w': rate, first_rate, converted, euros." in str(report)


@pytest.mark.parametrize("is_of_part", [True, False])
def test_a_whole_starts_with_a_lookup_in_an_engine(
    database: ForeignDatabase, files: dict[str, Path], is_of_part: bool, caplog: pytest.LogCaptureFixture
) -> None:
    lookup = {"rate": {"lookup": "rates.rate", "by": {"currency": "currency"}}}
    parts = {name: {"base": name, "measures": {name: {"count": "*"}}} for name in ("a", "b")}
    cube: dict[str, Any] = {"dimensions": {"Currency": ["currency"]}, "parts": parts, "measures": {}}
    (cube["parts"]["a"] if is_of_part else cube)["measures"] |= lookup
    tables = {name: {"source": {"parquet": str(files["orders"])}} for name in parts}
    settings = {
        "engines": {"w": {"url": database.address}},
        "database": {"tables": {**tables, "rates": {"source": {"engine": "w/rates"}}}},
        "schemas": {"S": {"cubes": {"c": cube}}},
    }
    application = ContextRunner([*AUTO, DistributionAutoConfiguration, MessagingAutoConfiguration])
    with application.yaml(yaml.safe_dump(settings)).run() as context:
        assert "`lookup` reads table 'rates' in engine 'w'" in caplog.text
        assert asked(context, measures=["a"]) == [(120,)]
        with pytest.raises(UserError, match="table 'rates', which is in engine 'w'"):
            asked(context, measures=["a", "rate"], levels=["currency"])


def test_sql_of_the_application_cannot_read_a_stand_in(both: list[ApplicationContext]) -> None:
    with pytest.raises(UserError, match="table 'rates', which is in engine 'w'"):
        both[1][Database].query("SELECT count(*) FROM Rates")
