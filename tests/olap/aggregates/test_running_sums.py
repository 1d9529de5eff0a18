"""A repeated query over sums of arrays reads only the rows since its last result, and is as exact as the rows."""

from asyncio import run
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from math import fsum, inf, nan
from random import Random

import numpy as np
import pytest

from app_framework.database import Condition, Database, DatabaseLimits, Delete, Insert, Table
from app_framework.database.versions import snapshot
from app_framework.olap import Cube, CubeDefinition, CubeQuery
from app_framework.olap.aggregates import running_sums, store
from app_framework.security.cube_rules import ReadablePart
from tests.examples import sample

TABLES = [
    Table("trades", key=["id"], columns={"id": "int", "desk": "text", "ccy": "int", "pnl": "double[]", "tag": "text"}),
    Table("rates", key=["ccy"], columns={"ccy": "int", "rate": "double"}),
]
MEASURES = {"pnl": {"sum": "pnl"}, "euros": {"sum": "pnl * rates.rate"}, "trades": {"count": "*"}}
RUNNING = "with running sums"


class Desks:
    """A cube with an aggregate, and the same trades in a dictionary."""

    def __init__(self, database, trades, dimensions):
        self.database = database
        self.trades = {}
        self.set_rate(2.0)
        self.put(*trades)
        definition = CubeDefinition.of(
            "risk", base="trades", dimensions=dimensions, measures=MEASURES, aggregates="none"
        )
        self.cube = Cube.of(definition, database)
        self.cube.aggregates.build(self.cube.aggregates.shape(level.name for level in self.cube.model.levels)).result()

    def put(self, *trades):
        self.database.commit([Insert("trades", trades)])
        self.trades |= {trade["id"]: trade for trade in trades}

    def delete(self, number):
        self.database.commit([Delete("trades", Condition("id = ?", [number]))])
        self.trades.pop(number, None)

    def set_rate(self, rate):
        self.database.commit([Insert("rates", [{"ccy": 0, "rate": rate}])])

    def read(self, measure="pnl", **more):
        return self.cube.query_sync(CubeQuery([measure], **more)).rows[0][0]

    def explain(self, measure="pnl", **more):
        return run(self.cube.explain(CubeQuery([measure], **more)))["plan"]


@contextmanager
def open_desks(*trades, **dimensions):
    references = ["trades.ccy -> rates.ccy"]
    with Database.open(tables=TABLES, references=references, limits=DatabaseLimits(versions_kept=500)) as database:
        yield Desks(database, trades, {"Desk": ["desk"], "Currency": ["ccy"], **dimensions})


def make_trade(number, pnl, desk="a", tag="1"):
    return {"id": number, "desk": desk, "ccy": 0, "pnl": pnl, "tag": tag}


@pytest.fixture(autouse=True)
def without_updates(monkeypatch):
    """An update in the background would leave nothing to add."""
    monkeypatch.setattr(store.AggregateStore, "_advance_soon", lambda self: None)


def test_a_query_reads_only_the_changes_since_its_last_result(monkeypatch):
    monkeypatch.setattr(running_sums, "CHANGED_ROWS_MAX", 2)
    with open_desks(*(make_trade(number, [1.0, 2.0]) for number in range(4))) as desks:
        for number in range(3):
            desks.put(make_trade(number, [2.0, 0.0]))
            assert desks.read() == [5.0 + number, 6.0 - 2 * number]
            assert RUNNING in desks.explain()


def draw_trade(chance, number):
    pnl = [chance.gauss(0, 100) for _ in range(3)]
    if chance.random() < 0.06:
        pnl[0] = chance.choice([nan, inf, -inf, None, 1e18, 1e308])
    return make_trade(number, None if chance.random() < 0.02 else pnl, chance.choice(["a", "b", "it's", None]))


def add_up(arrays):
    columns = zip(*filter(None, arrays), strict=True)
    known = ([value for value in column if value is not None] for column in columns)
    return [sum(values) if values else None for values in known] or None


@pytest.mark.slow
@pytest.mark.parametrize("seed", sample(1, [0, 1, 2]))
def test_generated_changes_give_the_sums_of_the_rows(seed):
    chance = Random(seed)
    running = 0
    with open_desks(*(make_trade(number, [1.0, 2.0, 3.0]) for number in range(6))) as desks:
        for _ in range(40):
            if chance.random() < 0.2:
                desks.delete(chance.randrange(8))
            else:
                desks.put(*(draw_trade(chance, number) for number in chance.sample(range(8), chance.randint(1, 2))))
            query = CubeQuery(["pnl", "euros", "trades"], ["desk"])
            found = {desk: row for desk, *row in desks.cube.query_sync(query).rows}
            assert found.keys() == {trade["desk"] for trade in desks.trades.values()}
            for desk, (pnl, euros, count) in found.items():
                arrays = [trade["pnl"] for trade in desks.trades.values() if trade["desk"] == desk]
                doubled = [array and [value and 2 * value for value in array] for array in arrays]
                assert (pnl, euros, count) == (approximate(add_up(arrays)), approximate(add_up(doubled)), len(arrays))
            running += RUNNING in run(desks.cube.explain(query))["plan"]
    assert running > 5


def approximate(sums):
    return sums and [total and pytest.approx(total, rel=1e-12, abs=1e-10, nan_ok=True) for total in sums]


@pytest.mark.slow
@pytest.mark.parametrize("value", [1e18, 1e308, nan, inf, None])
def test_a_value_that_came_and_went_leaves_no_trace(value):
    with open_desks(make_trade(0, [0.1, 1.0]), make_trade(1, [0.2, 1.0])) as desks:
        desks.put(make_trade(2, [value, 1.0]))
        desks.read()
        desks.put(make_trade(2, [0.4, 1.0]))
        assert desks.read() == pytest.approx([0.7, 3.0], rel=1e-14)
        assert RUNNING in desks.explain()


def test_a_huge_value_that_the_aggregate_has_is_not_subtracted():
    with open_desks(make_trade(0, [0.1]), make_trade(1, [1e18])) as desks:
        desks.delete(1)
        assert desks.read() == [0.1]


@pytest.mark.slow
def test_rounding_errors_do_not_add_up():
    """Each value alone is too small to change the sum."""
    with open_desks(make_trade(0, [1.0])) as desks:
        for number in range(1, 41):
            desks.put(make_trade(number, [1e-16]))
            found = desks.read()
        assert found == [fsum([1.0, *[1e-16] * 40])]


@pytest.mark.slow
def test_an_older_version_and_a_branch_get_their_own_sums():
    with open_desks(make_trade(0, [1.0]), make_trade(1, [2.0])) as desks:
        desks.put(make_trade(0, [4.0]))
        older = desks.database.version
        desks.put(make_trade(0, [8.0]))
        desks.database.create_branch("what-if")
        desks.database.commit([Insert("trades", [make_trade(2, [16.0])])], branch="what-if")
        for _ in range(2):
            assert [desks.read(), desks.read(version=older), desks.read(branch="what-if")] == [[10.0], [6.0], [26.0]]


@pytest.mark.slow
def test_a_new_rate_applies_to_all_trades_and_leaves_other_sums_running():
    with open_desks(make_trade(0, [1.0]), make_trade(1, [2.0])) as desks:
        desks.put(make_trade(0, [4.0]))
        assert desks.read("euros") == [12.0]
        desks.set_rate(3.0)
        desks.put(make_trade(0, [8.0]))
        assert (desks.read("euros"), desks.read()) == ([30.0], [10.0])
        assert RUNNING in desks.explain()


@pytest.mark.parametrize("table", ["trades", "rates"])
def test_a_commit_during_a_read_without_a_transaction_is_not_counted_twice(monkeypatch, table):
    monkeypatch.setattr(snapshot, "QUIET_S", 0)
    fetch = running_sums._fetch_changes

    def commit_and_fetch(*arguments, **options):
        monkeypatch.setattr(running_sums, "_fetch_changes", fetch)
        desks.put(make_trade(0, [8.0])) if table == "trades" else desks.set_rate(3.0)
        return fetch(*arguments, **options)

    with open_desks(make_trade(0, [1.0]), make_trade(1, [2.0])) as desks:
        desks.put(make_trade(0, [4.0]))
        before = desks.database.version
        monkeypatch.setattr(running_sums, "_fetch_changes", commit_and_fetch)
        assert desks.read("euros") == ([20.0] if table == "trades" else [18.0])
        assert desks.read("euros", version=before) == [12.0]


@pytest.mark.slow
def test_readers_beside_a_writer_get_the_sums_of_their_versions(monkeypatch):
    monkeypatch.undo()
    monkeypatch.setattr(store, "RUNNING_CHANGES_MAX", 40)
    chance = Random(1)

    def write():
        for _ in range(50):
            number = chance.randrange(12)
            if chance.random() < 0.2 and number:
                desks.delete(number)
            else:
                desks.put(make_trade(number, [float(chance.randint(1, 99)), 1.0], chance.choice("ab")))
            expected[desks.database.version] = np.sum([trade["pnl"] for trade in desks.trades.values()], 0).tolist()

    def read():
        results = []
        while not results or not writing.done():
            results.append(desks.cube.query_sync(CubeQuery(["pnl"], ["desk"], totals="grand")))
        return results

    with open_desks(make_trade(0, [1.0, 1.0])) as desks, ThreadPoolExecutor(3) as pool:
        expected = {desks.database.version: [1.0, 1.0]}
        writing = pool.submit(write)
        results = [result for reading in [pool.submit(read), pool.submit(read)] for result in reading.result()]
        writing.result()
    assert [result.rows[-1][1] for result in results] == [expected[result.versions["local"]] for result in results]


def test_too_many_groups_are_not_kept(monkeypatch):
    monkeypatch.setattr(running_sums, "ELEMENTS_MAX", 4)
    with open_desks(make_trade(0, [1.0, 1.0])) as desks:
        for number, desk in enumerate("bc", 1):
            desks.put(make_trade(number, [1.0, 1.0], desk))
            assert (RUNNING in desks.explain(levels=["desk"])) == (desk == "b")


def test_a_row_whose_level_fails_does_not_fail_queries_that_leave_it_out():
    with open_desks(make_trade(0, [1.0]), Tag={"levels": {"number": "CAST(tag AS INTEGER)"}}) as desks:
        desks.put(make_trade(1, [2.0], "b", tag="none"))
        assert desks.cube.query_sync(CubeQuery(["pnl"], ["number"], where={"desk": "a"})).rows == [(1, [1.0])]


@pytest.mark.promise
def test_a_user_with_a_rule_sees_no_sums_of_others():
    with open_desks(make_trade(0, [1.0]), make_trade(1, [2.0], "secret")) as desks:
        desks.put(make_trade(1, [4711.0], "secret"), make_trade(2, [3.0]))
        own = desks.cube.readable(ReadablePart(({"desk": "a"},)))
        assert own.query_sync(CubeQuery(["pnl"])).rows == [([4.0],)]
        assert "4711" not in str(run(own.explain(CubeQuery(["pnl"]))).get("sql"))
