"""The members of top lists against SQL, from the scripts of the pages to a real node, without a browser."""

from __future__ import annotations

import csv
import random
from collections import defaultdict
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any

import httpx
import pytest
from duckdb import DuckDBPyConnection

from tests.studio.branched_sales import connect_to_copy, run_sales
from tests.studio.scripts import Evaluate, run_scripts

pytestmark = pytest.mark.slow

MODULES = ["overview/cubes", "pivot/model/layout", "pivot/query/answer", "pivot/query/flat_query"]
MODULES += ["pivot/query/queries"]
TOP = """{
  const cube = await (globalThis.sales ??= readCube("sales"));
  const { grid } = await answerOf(cube, { ...EMPTY, ...layout });
  const shown = { ...grid.layout, sort: grid.ranking?.sort ?? layout.sort };
  const rows = grid.shownRows(shown);
  const link = await Promise.resolve().then(() => rowsQuery(shown, cube, rows)).catch(({ message }) => message);
  const paths = rows.filter(({ row, isMore }) => row.depth && !isMore).map(({ row }) => row.path);
  return { paths, link, note: grid.ranking?.note ?? "" };
}"""
BRANCH = "@branch"
MEASURES = {"amount": "sum(amount)", "orders": "count(*)", "largest": "max(amount)"}
MEMBERS: dict[str, list[Any]] = {
    "shop": ["east", "north", "west"],
    "channel": ["fair", "store", "web"],
    "item": ["i03", "i09", "i10", "i11"],
    "year": [2025, 2026],
    BRANCH: ["master", "lean", "online"],
}
PERIODS = {"last year": "year = 2025", "this year": "year = 2026", "last month": "year = 2026 AND month = 6"}


@pytest.fixture(scope="module")
def folder(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return tmp_path_factory.mktemp("sales")


@pytest.fixture(scope="module")
def url(folder: Path) -> Iterator[str]:
    with run_sales(folder) as url:
        yield url


@pytest.fixture(scope="module")
def copy(url: str, folder: Path) -> Iterator[DuckDBPyConnection]:
    with connect_to_copy(folder) as copy:
        yield copy


@pytest.fixture(scope="module")
def js(url: str) -> Iterator[Evaluate]:
    with run_scripts(*MODULES, url=url) as evaluate:
        yield evaluate


def make_layout(choice: random.Random) -> dict[str, Any]:
    """Return a layout that was sorted by some column before it was filtered, swapped or moved to a branch."""
    levels = ["item", *choice.sample(["shop", "channel", "year", BRANCH], choice.randint(0, 3))]
    choice.shuffle(levels)
    split = choice.randint(1, min(2, len(levels)))
    rows = levels[:split]
    columns = levels[split:]
    values = choice.sample([*MEASURES], 2)
    at = [choice.choice(MEMBERS[level]) for level in columns[: choice.randint(0, 2)]]
    by = choice.choice([*values, *values, *MEASURES, None])
    filtered = choice.sample(["shop", "channel", "year"], choice.randint(0, 2))
    return {
        "rows": rows,
        "columns": columns,
        "values": values,
        "where": {level: choice.sample(MEMBERS[level], choice.randint(1, 2)) for level in filtered},
        "period": choice.choice([None, None, {"range": choice.choice([*PERIODS])}]),
        "branch": None if BRANCH in levels else choice.choice([None, "lean", "online"]),
        "sort": {"by": by, "at": at if by else [], "descending": choice.random() < 0.8},
        "top": choice.randint(2, 3),
    }


class Oracle:
    """The top list of a layout, from SQL."""

    def __init__(self, copy: DuckDBPyConnection, layout: Mapping[str, Any]) -> None:
        self.copy = copy
        self.layout = layout
        self.sort = layout["sort"]
        self.measure = self.sort["by"] if self.sort["by"] in layout["values"] else layout["values"][0]
        self.wanted = dict(zip(layout["columns"], self.sort["at"], strict=False))
        self.has_branches = BRANCH in layout["rows"] + layout["columns"]

    def select(self, selected: str, members: Mapping[str, object], rest: str = "") -> list[Any]:
        filters = [*self.layout["where"].items(), *((level, [member]) for level, member in members.items())]
        if not self.has_branches:
            filters.append((BRANCH, [self.layout["branch"] or "master"]))
        conditions = [f'"{level}" IN ?' for level, _ in filters]
        if self.layout["period"]:
            conditions.append(PERIODS[self.layout["period"]["range"]])
        statement = f"SELECT {selected} FROM sales WHERE {' AND '.join(conditions or ['true'])} {rest}"
        return self.copy.execute(statement, [kept for _, kept in filters]).fetchall()

    def find_column(self) -> dict[str, object]:
        """Return the members of the sorted column, or those of the nearest total above it that has rows."""
        column = dict(self.wanted)
        while column and not self.select("1", column, "LIMIT 1"):
            column.popitem()
        return column

    def list_numbers(self, path: tuple[object, ...], column: Mapping[str, object]) -> dict[object, int]:
        """Return the number of each member below a row. Master stands in for the total of the branches."""
        level = self.layout["rows"][len(path)]
        members = {**column, **dict(zip(self.layout["rows"], path, strict=False))}
        if self.has_branches and level != BRANCH:
            members.setdefault(BRANCH, "master")
        is_counted = level == BRANCH and not members and self.measure == "orders"  # also a branch without rows
        zeros: dict[object, int] = dict.fromkeys(MEMBERS[BRANCH], 0) if is_counted else {}
        return zeros | dict(self.select(f'"{level}", {MEASURES[self.measure]}', members, "GROUP BY 1"))

    def list_members(self, path: tuple[object, ...]) -> list[Any]:
        level = self.layout["rows"][len(path)]
        if level == BRANCH and not path:  # each branch has a total, also without rows
            return MEMBERS[BRANCH]
        members = dict(zip(self.layout["rows"], path, strict=False))
        found = self.select(f'DISTINCT "{level}"', members)
        return sorted((member for (member,) in found), key=lambda member: (member != "master", member))

    def check_group(self, path: tuple[object, ...], shown: list[object]) -> None:
        members = self.list_members(path)
        top = self.layout["top"]
        if self.sort["by"] is None:
            assert shown == (members[::-1] if self.sort["descending"] else members)[:top], path
            return
        column = self.find_column()
        numbers = self.list_numbers(path, column)
        totals = self.list_numbers(path, {level: column[level] for level in column.keys() & {BRANCH}})
        sign = -1 if self.sort["descending"] else 1

        def rank(member: object) -> list[tuple[bool, int]]:
            return [(member not in known, sign * known.get(member, 0)) for known in (numbers, totals)]

        assert [*map(rank, shown)] == sorted(map(rank, members))[:top], path


@pytest.mark.parametrize("seed", [0, *(pytest.param(seed, marks=pytest.mark.acceptance) for seed in range(1, 9))])
def test_a_top_list_and_its_data_link_have_the_members_that_sql_ranks_first(
    js: Evaluate, copy: DuckDBPyConnection, url: str, seed: int
) -> None:
    choice = random.Random(seed)
    failures = []
    with httpx.Client(base_url=url, headers={"Accept": "text/csv"}, timeout=60) as client:
        for _ in range(60):
            layout = make_layout(choice)
            try:
                check_layout(js, copy, client, layout)
            except AssertionError as error:
                failures.append(f"{layout}: {error}")
    assert not failures, "\n".join(failures)


def check_layout(js: Evaluate, copy: DuckDBPyConnection, client: httpx.Client, layout: Mapping[str, Any]) -> None:
    found = js(TOP, layout=layout)
    oracle = Oracle(copy, layout)
    groups = defaultdict[tuple[object, ...], list[object]](list, {(): []})
    for *path, member in found["paths"]:
        groups[*path].append(member)
    for path, shown in groups.items():
        oracle.check_group(path, shown)
    if found["paths"] and layout["sort"]["by"]:
        is_absent = oracle.find_column() != oracle.wanted or oracle.measure != layout["sort"]["by"]
        assert ("there are no numbers" in found["note"]) == is_absent
    if isinstance(found["link"], str):
        assert BRANCH in layout["rows"] + layout["columns"], found["link"]
        return
    response = client.post("/cubes/sales/query", json=found["link"])
    assert response.is_success, response.text
    depth = len(layout["rows"])
    linked = {tuple(row[:depth]) for row in [*csv.reader(response.text.splitlines())][1:]}
    leaves = [path for path in found["paths"] if len(path) == depth]
    with_rows = [path for path in leaves if oracle.select("1", dict(zip(layout["rows"], path, strict=True)), "LIMIT 1")]
    assert {tuple(map(str, path)) for path in with_rows} <= linked <= {tuple(map(str, path)) for path in leaves}


@pytest.mark.parametrize(
    ("layout", "note"),
    [
        (
            {"columns": ["channel"], "at": ["fair"], "where": {"shop": "west"}},
            "Ranked by amount (Total), because there are no numbers for amount (fair).",
        ),
        ({"columns": [BRANCH], "at": []}, "Ranked by amount (master), because Branch has no total."),
        (
            {"columns": [BRANCH, "channel"], "at": ["online", "fair"]},
            "Ranked by amount (online), because there are no numbers for amount (online, fair).",
        ),
        ({"columns": ["channel"], "at": ["fair"]}, ""),
    ],
)
def test_a_top_list_says_why_another_column_ranks_it(js: Evaluate, layout: dict[str, Any], note: str) -> None:
    sort = {"by": "amount", "at": layout["at"], "descending": True}
    assert js(TOP, layout={"rows": ["item"], "values": ["amount"], "top": 3, "sort": sort, **layout})["note"] == note


def test_rows_that_a_scenario_leaves_alone_are_ranked_by_their_own_number(
    js: Evaluate, copy: DuckDBPyConnection
) -> None:
    difference = 'amount~from:{"@branch":"master"}'
    sort = {"by": difference, "at": ["lean"], "descending": True}
    layout = {"rows": ["item"], "columns": [BRANCH], "values": ["amount", difference], "top": 3, "sort": sort}
    best = copy.sql("SELECT item FROM sales WHERE \"@branch\" = 'lean' GROUP BY 1 ORDER BY sum(amount) DESC LIMIT 3")
    assert js(TOP, layout=layout)["paths"] == [[*row] for row in best.fetchall()]


def read_link(url: str, link: Mapping[str, Any], depth: int) -> set[tuple[object, ...]]:
    response = httpx.post(f"{url}/cubes/sales/query", json=link, timeout=60)
    assert response.is_success, response.text
    return {tuple(row[:depth]) for row in response.json()["rows"]}


def sort_by(value: str | None, *at: object, descending: bool = True) -> dict[str, object]:
    return {"sort": {"by": value, "at": at, "descending": descending}}


@pytest.mark.parametrize(
    "layout",
    [
        {"columns": ["channel"]},
        {"columns": ["year", "month"], **sort_by("amount", 2026)},
        {"columns": ["channel"], **sort_by(None)},
        {"columns": ["channel"], "values": ["amount~total"], **sort_by("amount~total", "web")},
        {"columns": ["channel"], "rows": ["shop", "item"], **sort_by("amount", "fair"), "top": 4},
        {"rows": ["item", "shop"]},
        {"rows": ["item", "shop"], "having": {"amount": {"above": 20_000}}},
        {"rows": ["shop", "item"], "opened": [[], ["east"]]},
        {"rows": ["item", "shop"], "depth": 1, "columns": ["channel"]},
    ],
    ids=str,
)
def test_a_data_link_ranks_the_rows_that_it_finds_later(js: Evaluate, url: str, layout: dict[str, Any]) -> None:
    layout = {"rows": ["item"], "values": ["amount"], "top": 2, **sort_by("amount"), **layout}
    depth = layout.get("depth", len(layout["rows"]))
    earlier = js(TOP, layout=layout | {"branch": "lean"})
    later = js(TOP, layout=layout)
    assert earlier["paths"] != later["paths"]
    shown = {tuple(path) for path in later["paths"] if len(path) == depth}
    assert read_link(url, earlier["link"] | {"branch": "master"}, depth) == shown


@pytest.mark.parametrize("columns", [[], ["channel"]])
def test_a_data_link_stays_a_top_list_when_more_members_come(js: Evaluate, url: str, columns: list[str]) -> None:
    layout = {"rows": ["item"], "columns": columns, "values": ["amount"], "top": 11, "branch": "lean"}
    found = js(TOP, layout=layout | sort_by("amount"))
    assert len(found["paths"]) == 10
    assert len(read_link(url, found["link"] | {"branch": "master"}, 1)) == 11


@pytest.mark.parametrize(
    ("layout", "cause"),
    [
        ({"columns": [BRANCH]}, "another branch"),
        ({"rows": ["item", BRANCH], "top": 3}, "another branch"),
        ({"rows": ["month", "year"], "columns": ["shop"]}, "year before month"),
        ({"columns": ["channel"], "having": {"amount": {"above": 1}}}, "filter by amount"),
        ({"period": {"range": "this year", "compare": "previous"}, **sort_by("amount~delta:previous")}, "comparison"),
    ],
)
def test_a_top_list_that_no_query_can_rank_has_no_data_link(js: Evaluate, layout: dict[str, Any], cause: str) -> None:
    link = js(TOP, layout={"rows": ["item"], "values": ["amount"], "top": 2, **sort_by("amount"), **layout})["link"]
    assert isinstance(link, str)
    assert cause in link
