"""The commands that check an application over PostgreSQL."""

from __future__ import annotations

from pathlib import Path

import pytest
from click.testing import CliRunner

from app_framework.cli.program import program
from tests.engines.postgresql.databases import ForeignDatabase

pytestmark = pytest.mark.slow


def test_the_checks_compare_a_table_and_announce_no_copy(
    database: ForeignDatabase, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    database.execute("CREATE TABLE orders AS SELECT 1 AS id, CAST('a' AS char(3)) AS code, now() AS placed")
    (tmp_path / "application.yml").write_text(f"""
engines.shop.url: {database.address}
database: {{path: shop.duckdb, tables: {{orders: {{source: {{engine: shop/orders}}}}}}}}
""")
    monkeypatch.chdir(tmp_path)
    compared = CliRunner().invoke(program, ["engines", "check"])
    assert compared.exit_code == 0, compared.output
    assert "shop/orders: 16 of 16 expressions match DuckDB" in compared.output
    planned = CliRunner().invoke(program, ["config", "check", "--data"])
    assert "orders create only its columns; the rows stay in its engine" in " ".join(planned.output.split())
