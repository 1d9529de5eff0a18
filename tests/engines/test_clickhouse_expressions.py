"""LIKE has DuckDB's results in ClickHouse, and columns that change there are noticed."""

from __future__ import annotations

from contextlib import closing
from pathlib import Path

import pytest
from clickhouse_connect.driver.client import Client

from app_framework.engines.connection import open_engine
from app_framework.engines.engine import EngineSettings
from app_framework.engines.errors import EngineUnavailableError
from app_framework.engines.statements import EngineStatements
from tests.engines.generated_values import check_expressions, draw_likes, write_values
from tests.engines.one_table import ADDRESS, asked, over
from tests.examples import sample

pytestmark = pytest.mark.slow


@pytest.mark.parametrize("seed", sample(1, range(5)))
def test_like_is_equal(client: Client, tmp_path: Path, seed: int) -> None:
    file = tmp_path / "t.parquet"
    write_values(file, seed)
    client.command(f"CREATE TABLE exact.t{seed} ENGINE = MergeTree ORDER BY () AS SELECT id, s, p FROM file('{file}')")
    with closing(open_engine(EngineSettings("w", ADDRESS))) as engine:
        check_expressions(engine, f"exact.t{seed}", file, draw_likes(seed))


def test_a_column_with_a_new_type_is_refused(client: Client, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(EngineStatements, "version", 1)  # so that no `refresh` comes
    client.command("CREATE TABLE exact.facts ENGINE = MergeTree ORDER BY () AS SELECT 1 AS id, toInt32(3) AS v")
    with over({"engine": "w/exact.facts"}, url=ADDRESS).run() as context:
        client.command("ALTER TABLE exact.facts MODIFY COLUMN v Decimal(8, 2)")
        with pytest.raises(EngineUnavailableError, match="column 'v' of table 'facts' was int32"):
            asked(context, measures=["total"])
        assert asked(context) == [(1,)]
