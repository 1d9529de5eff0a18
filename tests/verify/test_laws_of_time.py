"""The five laws of time hold for generated queries, however a calendar is written."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing, contextmanager
from datetime import date, timedelta
from functools import cache
from pathlib import Path
from random import Random
from typing import Any

import pyarrow as pa
import pyarrow.parquet as pq
import pytest
import yaml

from app_framework.database.engine.engine_pool import EnginePool
from app_framework.olap import CellSet, CubeQuery, Manager
from app_framework.testing import ContextRunner, CubeTester, DistributionTestHelper, verify
from app_framework.verify import prove
from tests.engines.sample import AUTO
from tests.examples import examples, sample
from tests.verify.calendars import ALONG_TIME, BY_DATE, CALENDARS, DAYS, SPELLINGS, Spelling

pytestmark = pytest.mark.slow

QueryDocument = dict[str, Any]
Numbers = dict[frozenset[tuple[str, object]], tuple[object, ...]]
Cubes = Callable[[str], CubeTester]

PLAINEST = {"civil": "formatted dates", "fiscal": "a fiscal year with case", "weeks": "weeks by functions"}
OTHERS = [name for name in SPELLINGS if name not in PLAINEST.values()]
TABLES_FIRST = sorted(SPELLINGS, key=lambda name: name not in ("a fiscal table with names", "weeks in a table"))
LEVELS = ([], ["year"], ["year", "period"], ["year", "period"], ["year", "period", "date"], ["date"], ["weekday"])


@pytest.fixture(scope="module")
def cubes() -> Iterator[Cubes]:
    """The cube of each spelling, which is built when it is first asked for."""
    with ExitStack() as opened:
        yield cache(lambda name: opened.enter_context(SPELLINGS[name].open()))


def draw_questions(name: str, count: int, levels: list[str] | None = None) -> Iterator[QueryDocument]:
    """Yield queries with two measures along time, some levels, and filters on time and shops."""
    chance = Random(f"{name} {levels}")
    for _ in range(examples(count)):
        day = chance.choice(DAYS)
        year, period = CALENDARS[SPELLINGS[name].calendar](day)
        dates = {"from": f"{day}", "to": f"{day + timedelta(chance.randrange(70))}"}
        where = chance.choice(
            [{}, {}, {"year": year}, {"year": year, "period": period}, {"date": dates}, {"weekday": 2}]
        )
        shown = [*(levels or chance.choice(LEVELS)), *chance.choice([[], ["shop"]])]
        # Along periods, the days of the week and single dates are other levels, like shops.
        by_days = {"date", "weekday"} & {*shown, *where}
        measures = chance.sample([each for each in ALONG_TIME if not (by_days and each == "periods_to_date")], 2)
        yield {"measures": measures, "levels": shown, "where": where, "totals": chance.choice(["none", "grand"])}


def draw_with_relative_dates(name: str, count: int) -> Iterator[QueryDocument]:
    """Yield queries, and then some whose days are counted from the last sale."""
    yield from draw_questions(name, count)
    for words in ("last 3 months", *(["fiscal year to date"] if SPELLINGS[name].calendar != "civil" else [])):
        where = {"date": {"relative": f"{words} as of latest data"}}
        yield {"measures": ["units", "year_ago"], "levels": ["shop"], "where": where, "totals": "grand"}


def read_numbers(answer: CellSet, question: QueryDocument, without: str = "") -> Numbers:
    """Return the numbers of a result by the members of their cells."""
    levels = question["levels"]
    return {
        frozenset((level, row[i]) for i, level in enumerate(levels) if not bits >> i & 1 and level != without): tuple(
            row[len(levels) :]
        )
        for row, bits in zip(answer.rows, answer.grouping, strict=True)
    }


def ask(cube: Any, question: QueryDocument, without: str = "") -> Numbers:
    return read_numbers(cube.ask(CubeQuery.parse(question)).cells, question, without)


@pytest.mark.parametrize("name", sample(4, OTHERS))
def test_another_spelling_changes_no_number(cubes: Cubes, name: str) -> None:
    for question in draw_questions(name, 4):
        assert ask(cubes(name), question) == ask(cubes(PLAINEST[SPELLINGS[name].calendar]), question), question


@pytest.mark.parametrize("name", sample(2, TABLES_FIRST))
@pytest.mark.parametrize(("levels", "decided"), [(["date"], "weekday"), (["year", "date"], "period")], ids=str)
def test_a_level_that_the_others_decide_changes_no_number(
    cubes: Cubes, name: str, levels: list[str], decided: str
) -> None:
    for question in draw_questions(name, 2, levels):
        more = {**question, "levels": [*question["levels"], decided]}
        assert ask(cubes(name), more, without=decided) == ask(cubes(name), question), more


@pytest.mark.parametrize("name", sample(1, TABLES_FIRST))
def test_the_order_of_members_and_levels_changes_no_number(cubes: Cubes, name: str) -> None:
    with SPELLINGS[name].open(order={"descending": True}) as descending:
        for question in draw_questions(name, 5):
            if "date" in question["where"]:  # a range follows the order of its level
                question["where"] = {"date": [*question["where"]["date"].values()]}
            turned = {**question, "levels": question["levels"][::-1]}
            assert ask(descending, turned) == ask(cubes(name), question), question


@pytest.mark.parametrize("name", sample(2, TABLES_FIRST))
def test_a_cell_has_the_same_number_when_filters_select_it(cubes: Cubes, name: str) -> None:
    """The sales have no 29 February, the only day that a year earlier is not a single day."""
    chance = Random(name)
    for question in draw_questions(name, 4):
        cells = [*ask(cubes(name), question).items()]
        for cell, numbers in chance.sample(cells, min(len(cells), 1)):
            selected = {"measures": question["measures"], "levels": [], "where": {**question["where"], **dict(cell)}}
            assert ask(cubes(name), selected) == {frozenset(): numbers}, (question, cell)


@pytest.mark.parametrize("name", sample(1, TABLES_FIRST))
def test_aggregates_change_no_number(cubes: Cubes, name: str) -> None:
    with SPELLINGS[name].open() as aggregated:
        store = aggregated.cube.aggregates
        store.build(store.shape(["year", "period", "date", "weekday", "shop"])).result()
        for question in draw_with_relative_dates(name, 5):
            assert ask(aggregated, question) == ask(cubes(name), question), question


@pytest.mark.parametrize("name", sample(1, TABLES_FIRST))
def test_two_nodes_have_the_numbers_of_one_cube(cubes: Cubes, name: str, spare_engines: EnginePool) -> None:
    """Each shop has days on which only the other one sells."""
    with split_by_shop(SPELLINGS[name], spare_engines) as world:
        for question in draw_with_relative_dates(name, 5):
            assert ask(world, question) == ask(cubes(name), question), question


@pytest.mark.parametrize(
    "levels",
    [
        ["year(day)", "days.p", "days.day", "isodow(day)"],
        ["year(day)", "month(day)", "day", "isodow(days.day)"],
        ["days.y", "days.p", "days.day", "days.w"],
    ],
    ids=str,
)
def test_two_nodes_know_which_columns_have_the_same_day(levels: list[str], spare_engines: EnginePool) -> None:
    """Both sides of the reference have it. The Monday is a date of the calendar table too, but another one."""
    spelling = Spelling("civil", levels, BY_DATE, {"Weeks": {"levels": {"monday": "days.monday"}}})
    with spelling.open() as whole, split_by_shop(spelling, spare_engines) as world:
        for shown in ({"levels": ["shop"], "where": {"weekday": 2}}, {"levels": ["monday"]}):
            question = {"measures": ["stock", "last_year", "year_ago"], **shown}
            assert ask(world, question) == ask(whole, question), question


@contextmanager
def split_by_shop(spelling: Spelling, engines: EnginePool) -> Iterator[Any]:
    """Yield a query node over one data node for each shop."""
    model = spelling.write_model()
    with DistributionTestHelper(engines=engines) as distribution:
        for shop in "NS":
            sales = [row for row in model["rows"]["sales"] if row["shop"] == shop]
            distribution.data_node(shop.lower(), **{**model, "rows": {**model["rows"], "sales": sales}})
        yield distribution.query_node("world", {"app": ["shop"]})


@pytest.mark.parametrize("name", sample(0, [name for name in TABLES_FIRST if "days.y" in SPELLINGS[name].levels]))
def test_an_engine_has_the_numbers_of_one_cube(cubes: Cubes, name: str, tmp_path: Path) -> None:
    clickhouse_connect = pytest.importorskip("clickhouse_connect", reason="needs clickhouse-connect: make peers")
    pytest.importorskip("chdb", reason="needs chdb: make peers")
    model, address = SPELLINGS[name].write_model(), "chdb://memory"
    tables = {
        each: {"source": {"engine": f"warehouse/{each}"}, "key": model["keys"].get(each, [])} for each in model["rows"]
    }
    distinct = ("buyers_so_far", "week_ago")  # engines refuse distinct counts over other days
    measures = {each: body for each, body in model["measures"].items() if each not in distinct}
    cube = {"dimensions": model["dimensions"], "measures": measures}
    application = {
        "engines": {"warehouse": {"url": address}},
        "database": {"tables": tables, "references": model["references"]},
        "schemas": {"Shop": {"base": "sales", "cubes": {"sales": cube}}},
    }
    with closing(clickhouse_connect.get_client(dsn=address)) as client:
        for table, rows in model["rows"].items():
            pq.write_table(pa.Table.from_pylist(rows), file := tmp_path / f"{table}.parquet")
            client.command(
                f"CREATE OR REPLACE TABLE {table} ENGINE = MergeTree ORDER BY tuple() AS FROM file('{file}') SELECT *"
            )
        with ContextRunner(auto=AUTO).yaml(yaml.safe_dump(application, sort_keys=False)).run() as context:
            for question in draw_with_relative_dates(name, 5):
                question["measures"] = [each for each in question["measures"] if each in measures] or ["to_date"]
                answer = context[Manager].query_sync("sales", CubeQuery.parse(question))
                assert read_numbers(answer, question) == ask(cubes(name), question), question


def test_a_running_total_follows_time_and_not_the_names_of_periods(cubes: Cubes) -> None:
    totals = cubes("a fiscal table with names").query(["to_date"], ["period", "date"], {"year": "FY2022"}).rows
    in_time = [row[2] for row in sorted(totals, key=lambda row: str(row[1]))]
    assert in_time == sorted(in_time, key=lambda units: int(str(units)))


def test_the_closing_year_to_date_of_a_total_is_that_of_the_last_year(cubes: Cubes) -> None:
    define = {"at_end": {"closing": "to_date", "level": "date"}}
    question = {"measures": ["at_end"], "levels": ["year"], "totals": "grand", "define": define}
    *_, last_year, total = cubes("formatted dates").ask(CubeQuery.parse(question)).rows
    assert total[1] == last_year[1]


def test_a_running_total_along_weekdays_begins_on_monday(cubes: Cubes) -> None:
    """The first sale is on a Thursday."""
    question = {"measures": ["units", "so_far"], "levels": ["weekday"]}
    define = {"so_far": {"cumulative": "units", "level": "weekday"}}
    monday = cubes("weeks in a table").ask(CubeQuery.parse({**question, "define": define})).rows[0]
    assert monday[1] == monday[2]


@pytest.mark.parametrize("name", sample(1, TABLES_FIRST))
def test_a_verification_checks_every_measure_of_every_spelling(cubes: Cubes, name: str) -> None:
    report = verify(cubes(name), seconds=500, questions_max=examples(8))
    assert report.answers > examples(8) / 2
    assert not report.not_checked.keys() & {*ALONG_TIME}


def test_a_year_without_rows_has_the_balance_of_each_weekday(cubes: Cubes) -> None:
    """The calendar table reaches into 2023, and the sales end in 2022."""
    define = {"at_end": {"closing": "units", "level": "year"}, "before": {"opening": "units", "level": "year"}}
    answer = cubes("beside a second date").query(
        ["units", "at_end", "before"], ["year", "weekday"], define=define, all_members=["year"]
    )
    rows = {(year, weekday): values for year, weekday, *values in answer.rows}
    last = rows[2022, 3][0]
    assert last > 0
    assert rows[2023, 3] == [None, last, last]


def open_two_shops() -> CubeTester:
    days = [("2023-11-30", "a", 1), ("2024-02-15", "b", 8), ("2025-02-10", "b", 128)]
    return CubeTester.of(
        {"sales": [{"day": date.fromisoformat(day), "shop": shop, "amount": amount} for day, shop, amount in days]},
        dimensions={"Time": {"date": "day", "levels": ["year", "month", "date"]}, "Shop": ["shop"]},
        measures={"amount": {"sum": "amount"}, "recent": {"cumulative": "amount", "level": "month", "window": "P3M"}},
        derive=False,
    )


def test_a_proof_ends_a_running_total_with_the_cell_if_no_member_has_a_value() -> None:
    define = {"m": {"cumulative": "recent", "level": "shop"}}
    with open_two_shops() as tester:
        assert prove(tester.cube, CubeQuery(["m"], where={"shop": "a", "year": 2023}, define=define), {}).value == 1


@pytest.mark.parametrize(("day", "amount"), [("2024-12-10", None), ("2024-12-15", 8)])
def test_a_proof_does_not_take_a_day_for_its_whole_month(day: str, amount: int | None) -> None:
    define = {"m": {"date_shift": "amount", "level": "month", "by": {"month": 10}}}
    with open_two_shops() as tester:
        assert prove(tester.cube, CubeQuery(["m"], where={"date": day}, define=define), {}).value == amount
