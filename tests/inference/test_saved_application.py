"""The saved application has the same cube as the opened files, whatever their columns are called."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import duckdb
import httpx
import pytest

from app_framework._internal.text.yaml_text import configuration
from app_framework.inference.autoconfigure import InferenceConfiguration
from app_framework.inference.files.data_files import tables_of_files
from app_framework.inference.saved_application import ApplicationExistsError, declaration, save_application
from app_framework.testing import ContextRunner
from tests.examples import sample
from tests.inference.conftest import open_files, write
from tests.inference.sample_files import FLIGHTS
from tests.studio.shop import AUTO

NAMES = (
    "select", 'a"b', "order date: x", "#id", "#", "=SUM(A1)", "Größe (cm)", "line\nbreak", "x" * 300, "${HOME}", "null",
    "grouping", "Select", "rowid", "it's", "a.b", "{x}", "- y", "1st", "\u2028z", "\x7fdel", "🙂", "count", "sum of x",
)  # fmt: skip
"""Names that mean something to YAML, SQL, spreadsheets or the configuration."""


def shown(runner: ContextRunner) -> tuple[Any, Any]:
    """Return the fields and the first layout that the Studio shows, and its result."""
    with runner.properties({"server.port": 0}).run() as context:
        url = context.addresses["http"]
        (cube,) = httpx.get(f"{url}/studio/cubes?format=json").json()["cubes"]
        page = httpx.get(f"{url}{cube['url']}?format=json").raise_for_status().json()
        levels = [level["name"] for each in page["dimensions"] for h in each["hierarchies"] for level in h["levels"]]
        query = {"levels": levels[:1], "measures": [measure["name"] for measure in page["measures"]]}
        answer = httpx.post(f"{url}/cubes/{cube['name']}/query", json=query).raise_for_status().json()
        fields = {key: page[key] for key in ("caption", "dimensions", "measures", "first")}
        return fields, answer["rows"]


@pytest.mark.slow
def test_it_shows_the_same_with_any_names(tmp_path: Path) -> None:
    rows = range(300)
    values = ([f"{row % 7}v" for row in rows], [1.5 * row for row in rows], [("red", "blue")[row % 2] for row in rows])
    file = write(tmp_path / "odd [1] ${names}.csv", {name: values[place % 3] for place, name in enumerate(NAMES)})
    tables = {table.name: declaration(table) for table in tables_of_files([str(file)])}
    opened = ContextRunner(AUTO, [InferenceConfiguration]).yaml(configuration({"database": {"tables": tables}}, {}))
    saved = save_application(open_files(file), tmp_path / "saved")
    assert str(tmp_path) not in saved.read_text(encoding="utf-8")
    fields, answer = shown(ContextRunner(AUTO).directory(saved.parent))
    assert (fields, answer) == shown(opened)
    assert sum(len(each["hierarchies"]) for each in fields["dimensions"]) == len(NAMES)
    assert len(fields["measures"]) == len(NAMES) // 3 + 1
    assert len(answer) == 7


@pytest.mark.slow
@pytest.mark.parametrize("name", sample(3, ["weather", "airports", "planes", "airlines", "flights"]))
def test_it_starts_and_serves_queries_for_every_table(name: str, tmp_path: Path) -> None:
    file = FLIGHTS / f"{name}.parquet"
    fields, answer = shown(ContextRunner(AUTO).directory(save_application(open_files(file), tmp_path).parent))
    assert next(each["name"] for each in fields["measures"] if each["kind"] != "sum") == name
    assert answer


def test_parquet_files_may_have_the_names_of_the_history(tmp_path: Path) -> None:
    """A table has these columns itself when it keeps versions."""
    file = tmp_path / "walks.parquet"
    columns = '(i % 7)::VARCHAR AS "#id", \'x\' || i % 3 AS "#From", i % 5 AS "#to", i % 9 AS "#TO_1"'
    duckdb.sql(f"SELECT {columns} FROM range(90) t(i)").write_parquet(str(file))
    table = open_files(file).profiles["walks"]
    assert list(table.columns) == ["#id_1", "#From_1", "#to_2", "#TO_1"]


@pytest.mark.slow
def test_it_says_why(tmp_path: Path) -> None:
    sales = write(tmp_path / "sales.csv", {"city": ["Ulm", "Hof"] * 50, "amount": range(100), "land": ["DE"] * 100})
    text = save_application(open_files(sales), tmp_path).read_text(encoding="utf-8")
    assert (
        text
        == """\
# Start it in this folder with: af run
app: {name: sales}
database:
  tables:
    sales: {source: {csv: sales.csv, null-words: true, convert-texts: true}}
schemas:
  Data:
    base: sales
    cubes:
      sales:
        caption: Sales
        dimensions:
          City:    # 2 distinct values
            levels: {city: {column: city, caption: City}}
          Column values:    # to group and filter by the names of columns
            hierarchies:
              Amount values:
                levels: {amount_values: {expression: amount, caption: Amount values, visible: false}}
          Other columns:    # not a part of the first view
            hierarchies:
              Land:
                levels: {land: {column: land, caption: Land}}
        measures:
          amount: {sum: amount, caption: Amount, format: "#,##0"}    # its name suggests that it can be summed
          sales: {count: "*", caption: Rows, format: "#,##0"}    # the rows
        aliases: {amount: amount_values}
"""
    )


@pytest.mark.slow
def test_another_application_is_overwritten_only_on_request(tmp_path: Path) -> None:
    sales = open_files(write(tmp_path / "sales.csv", {"city": ["Ulm", "Hof"]}))
    (tmp_path / "application.yml").write_text("app: {name: mine}")
    with pytest.raises(ApplicationExistsError, match="exists already"):
        save_application(sales, tmp_path)
    assert (tmp_path / "application.yml").read_text() == "app: {name: mine}"
    save_application(sales, tmp_path, overwrite=True)
    assert "name: sales" in (tmp_path / "application.yml").read_text()
