"""`open_cube`: from data frames and files to a running cube, and on to a saved application."""

from __future__ import annotations

import gc
import re
import subprocess
import sys
import tempfile
import threading
import weakref
from collections.abc import Iterator
from datetime import date, time
from decimal import Decimal
from pathlib import Path
from typing import Any

import httpx
import numpy as np
import pandas as pd
import polars as pl
import pytest

from app_framework import open_cube
from app_framework.boot.starters import Installed
from app_framework.client import ProblemError, connect
from app_framework.errors import UserError
from app_framework.notebook.opened_cube import OpenedCube
from app_framework.testing import ContextRunner

pytestmark = pytest.mark.slow
PNL = np.random.default_rng(1).normal(size=(6, 50))
TRADES = pd.DataFrame(
    {
        "desk": ["fx", "<b>", "fx"] * 2,
        "owner": [10, 20] * 3,
        "day": pd.date_range("2024-12-29", periods=6),
        "amount": [1.0, -2.0, 3.0, 4.0, 5.0, 6.0],
        "pnl": list(PNL),
    }
).rename_axis("trade")


@pytest.fixture(autouse=True)
def temporary(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Path]:
    """The folder for temporary files, in which no test leaves those of a node."""
    monkeypatch.chdir(tmp_path)
    (folder := tmp_path / "temporary").mkdir()
    monkeypatch.setattr(tempfile, "tempdir", str(folder))
    yield folder
    assert not [*folder.glob("af-open-*")]


@pytest.fixture
def cube(capsys: pytest.CaptureFixture[str]) -> Iterator[OpenedCube]:
    Path("books.csv").write_text("code,region\n10,east\n20,west\n")
    market = pl.DataFrame({"id": [0], "shock": [1.0]})
    joined = "trades.owner -> books.code"
    with open_cube("books.csv", trades=TRADES, market=market, keys={"market": "id"}, references=joined) as cube:
        yield cube


def test_frames_and_files_become_one_cube(cube: OpenedCube, capsys: pytest.CaptureFixture[str]) -> None:
    printed = capsys.readouterr().out
    assert "book_region" in printed
    assert "warning" not in printed
    assert [*cube.query("amount", "book_region")] == [("east", 9), ("west", 8)]
    cube.define(var="array_quantile(pnl, 0.05)")
    assert cube.query("var", "trade")["var"] == pytest.approx(np.quantile(PNL, 0.05, axis=1))
    cube.insert("trades", TRADES.head(1).assign(amount=101.0))
    assert [*cube.query(["trades", "amount"])] == [(6, 117)]


def test_definitions_are_added_and_replaced_all_or_none(cube: OpenedCube) -> None:
    cube.define(spread="max(amount) - min(amount)", twice="2 * spread", side={"expression": "sign(amount)"})
    assert [*cube.query("twice", "side")] == [(-1, 0), (1, 10)]
    with pytest.raises(UserError, match=r"wrong: .*amont"):
        cube.define(spread="amount", wrong="sum(amont) + 1")
    with pytest.raises(UserError, match="twice: "):
        cube.define(spread={"expression": "desk"})
    with pytest.raises(UserError, match="part of a date"):
        cube.define(day_year="amount")
    cube.define(label={"expression": "book_region || ' side ' || side || ' ' || day_year"})
    assert [*cube.query("twice")] == [(16,)]
    cube.define(spread="amount", side={"expression": "amount > 100"}, desk={"expression": "upper(desk)"})
    assert cube.query("twice", ["desk", "label"])[0] == ("<B>", "east side false 2025", 10)
    assert "spread_part_1" not in cube.save("app").read_text()
    cube.define(owner="sum(owner)")
    assert [*cube.query("owner")] == [(90,)]


def test_the_saved_application_has_model_and_rows_after_a_move(cube: OpenedCube, tmp_path: Path) -> None:
    route = f"{cube.url}/studio/cubes/trades/application"
    fields = [{"path": ["measures", "amount"], "aggregation": "avg"}, {"path": ["measures", "pnl"], "visible": True}]
    httpx.patch(route, json={"fields": fields}).raise_for_status()
    cube.define(worst="array_min(pnl)", tag={"expression": "desk || ' ${HOME}'"})
    assert "../books.csv" in cube.save("app").read_text()
    cube.delete("trades", {"trade": 0})
    cube.insert("books", [{"code": 30, "region": "north"}])
    cube.insert("trades", TRADES.tail(1).assign(owner=30))
    with pytest.raises(UserError, match="overwrite=True"):
        cube.save("app")
    httpx.post(f"{cube.url}/database/branches", json={"name": "crash"}).raise_for_status()
    with pytest.warns(UserWarning, match="Only master was saved.*crash"):
        cube.save("app", overwrite=True)
    assert "crash" in httpx.post(route, json={"folder": "page"}).json()["warning"]
    assert Path("page/application.yml").read_text() == Path("app/application.yml").read_text()
    query = ["amount", "worst"], ["book_region", "tag"]
    expected = [*cube.query(*query)]
    cube.close()
    Path("books.csv").unlink()
    moved = Path("app").rename(tmp_path / "moved")
    runner = ContextRunner().installed().directory(moved).yaml((moved / "application.yml").read_text())
    with (
        runner.properties({"server.port": 0, "app.data-dir": tmp_path / "node"}).run() as context,
        connect(context.addresses["http"], failover=False) as client,
    ):
        assert [*client.cubes["trades"].query(*query)] == expected
        assert [*client.cubes["trades"].query("amount")] == [(3.2,)]
        page = httpx.get(f"{context.addresses['http']}/studio/cubes/trades?frame=")
        assert "frame-ancestors 'none'" in page.headers["content-security-policy"]


def test_a_pivot_has_a_plain_table_and_only_its_address_can_be_framed(cube: OpenedCube) -> None:
    pivot = cube.pivot("amount", "desk", "book_region", where={"trade": np.arange(4)})
    html = pivot._repr_html_()
    cells = re.findall(r"<t[hd]\b[^>]*>([^<]*)", html)
    assert cells == ["desk", "amount (east)", "amount (west)", "&lt;b&gt;", "", "-2", "fx", "4", "4"]
    (framed,) = re.findall(r'src="([^"#]+)', html)
    policies = [httpx.get(url).headers["content-security-policy"] for url in (framed, framed + "x", pivot.url)]
    assert ["frame-ancestors" in each for each in policies] == [False, True, True]
    assert "amount" in repr(cube.pivot())
    assert "50 values" in repr(cube.pivot("pnl"))
    with pytest.raises(ProblemError, match="amont"):
        cube.pivot("amont")


def test_running_a_cell_again_leaves_one_node(temporary: Path) -> None:
    first = open_cube(TRADES)
    first.query("amount")
    manager, threads = weakref.ref(first._node.manager), threading.active_count()
    with pytest.raises(UserError, match="desk"):
        open_cube(TRADES, keys={"data": "desk"})
    assert [*first.query("amount")] == [(17,)]
    open_cube(forgotten=TRADES)
    with open_cube(TRADES.head(3)) as last:
        assert [*last.query("amount")] == [(2,)]
        assert len([*temporary.glob("af-open-*")]) == 1
        assert [each.name for each in threading.enumerate()].count("open_cube") == 1
    assert threading.active_count() < threads
    with pytest.raises(UserError, match="opened again"):
        first.query("amount")
    assert "opened again" in first._repr_html_()
    gc.collect()
    assert manager() is None


@pytest.mark.parametrize(
    ("frame", "members"),
    [
        (pd.DataFrame({"amount": [2, 3, 4]}, pd.Index([7.5, 7.5, 9], name="x")), [7.5, 9]),
        (
            pd.Series([4, 5], pd.period_range("2024-01", periods=2, freq="M", name="x"), name="amount"),
            ["2024-01", "2024-02"],
        ),
        (
            pd.DataFrame({"x": pd.cut([1, 7, 99], [0, 5, 9]), "amount": [4, 5, np.nan], 0: None}),
            ["(0, 5]", "(5, 9]", None],
        ),
        (
            pl.LazyFrame(
                {"x": ["a", "b"], "amount": [Decimal(4), Decimal(5)], "v": np.ones((2, 3), "f4"), "d": date(2024, 1, 1)}
            ).cast({"x": pl.Categorical}),
            ["a", "b"],
        ),
    ],
)
def test_the_types_of_frames_keep_their_meaning(frame: Any, members: list[object]) -> None:
    with open_cube(frame) as cube:
        assert cube.query("amount", "x")["x"] == members
        assert [*cube.query("amount")] == [(9,)]
        cube.save("app")


def test_times_in_nanoseconds_become_levels() -> None:
    days = pd.date_range("2024-01-01", periods=2, unit="ns")
    frame = pl.from_pandas(pd.DataFrame({"plain": days, "zoned": days.tz_localize("UTC"), "at": [time(8), time(9)]}))
    with open_cube(frame) as cube:
        assert [*cube.query("data", ["plain_day", "zoned_day", "at_hour"])] == [(1, 1, 8, 1), (2, 2, 9, 1)]


def test_nan_in_a_vector_is_missing_in_pandas_and_unknown_in_polars() -> None:
    columns = {"pnl": [np.array([1.0, np.nan]), np.array([2.0, 5.0])]}
    with open_cube(a=pd.DataFrame(columns)) as skipping, open_cube(b=pl.DataFrame(columns)) as spreading:
        assert [each.query("pnl")["pnl"] for each in (skipping, spreading)] == [[[3, 5]], [[3, None]]]


def test_an_ambiguous_file_is_refused_with_the_argument_that_decides_it() -> None:
    Path("sales.csv").write_text("day,amount\n01/02/2024,2\n03/04/2024,3\n")
    with pytest.raises(UserError, match="settings=") as refused:
        open_cube("sales.csv")
    with open_cube(Path("sales.csv"), settings=re.findall(r"settings=\['(.+?)'", str(refused.value))[0]) as cube:
        assert [*cube.query("amount")] == [(5,)]


@pytest.mark.parametrize(
    ("unnamed", "named", "message"),
    [
        ([], {}, "nothing to open"),
        ([TRADES, TRADES], {}, "need names"),
        ([TRADES], {"Data": TRADES}, "Two tables"),
        ([], {"../up": TRADES}, "cannot name a table"),
        ([], {"books": "books.csv"}, "without a name"),
        (["books.csv"], {}, "books.csv"),
        ([TRADES], {"keys": {"trades": "trade"}}, "the tables are data"),
        ([TRADES], {"references": "data.owner -> books.code"}, "books"),
        ([pd.DataFrame({"empty": [{}]})], {}, "no columns. 'empty' cannot be read"),
    ],
)
def test_errors_are_explained(unnamed: list[object], named: dict[str, Any], message: str) -> None:
    with pytest.raises(UserError, match=message):
        open_cube(*unnamed, **named)


def test_the_missing_starter_is_named(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("app_framework.notebook.opening.discover_starters", Installed)
    with pytest.raises(UserError, match=r"pip install .*studio"):
        open_cube(TRADES)


@pytest.mark.processes
def test_a_script_ends_cleanly_without_close(temporary: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("TMPDIR", str(temporary))
    Path("application.yml").write_text("the settings: of another application")
    code = "from app_framework import open_cube; print(open_cube({'amount': [20, 22]}).pivot('amount'))"
    ended = subprocess.run([sys.executable, "-W", "error", "-c", code], capture_output=True, text=True, check=False)
    assert (ended.returncode, ended.stderr, "42" in ended.stdout.split()) == (0, "", True)
