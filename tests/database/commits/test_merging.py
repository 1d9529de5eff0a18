"""A commit of many small changes has the result of these changes one by one, with few statements."""

from collections import Counter
from datetime import UTC, date, datetime, time
from decimal import Decimal
from itertools import islice
from math import inf, nan
from random import Random

import pyarrow as pa
import pytest

from app_framework.database import Condition, Database, Delete, Insert, InvalidRowsError, Table
from app_framework.database.engine.duckdb import Cursor
from app_framework.olap import delete_where
from tests.examples import sample

COLUMNS = {"id": "bigint", "day": "date", "tag": "text", "amount": "decimal(9,2)"}
TABLES = [
    Table("plans", columns=COLUMNS, key=("id",)),
    Table("days", columns=COLUMNS, key=("day", "id")),
    Table("events", columns=COLUMNS),
]
DAYS = ["2025-01-01", "2025-01-02"]


def open_database(**options):
    return Database.open(tables=TABLES, inline=True, **options)


def read_rows(database, table, branch="master"):
    def read(cursor):
        return database.read(
            cursor, lambda view: cursor.rows(f"FROM {view.sources.get(table) or table}"), branch=branch
        )

    return Counter(database.submit_job(read).result())


def draw_row(draw, id_):
    return {"id": id_, "day": draw.choice(DAYS), "tag": draw.choice(["x", "y", None]), "amount": draw.randrange(3)}


def draw_change(draw, table):
    if draw.random() < 0.6:
        return Insert(table.name, [draw_row(draw, id_) for id_ in draw.sample(range(12), draw.randrange(4))])
    filters = [
        {"id": draw.randrange(12)},
        {"id": [draw.randrange(12), None, 2**70], "day": draw.choice(DAYS)},
        {"id": draw.sample(range(12), 2), "day": DAYS},
        {"id": []},
        {"tag": draw.choice(["x", None]), "amount": {"from": 2}},
    ]
    if draw.random() < 0.03:
        return Delete(table.name, Condition("amount > (SELECT avg(amount) FROM events)"))
    return delete_where(table, {} if draw.random() < 0.03 else draw.choice(filters))


@pytest.mark.parametrize("branch", ["master", "frozen", "following"])
@pytest.mark.parametrize(
    "seed",
    [pytest.param(0, marks=pytest.mark.slow), *(pytest.param(seed, marks=pytest.mark.soak) for seed in range(1, 6))],
)
def test_merged_changes_have_the_counts_and_the_rows_of_single_ones(seed, branch):
    draw = Random(f"{seed} {branch}")
    with open_database() as merged, open_database() as single:

        def fill_master():
            rows = [draw_row(draw, id_) for id_ in draw.sample(range(12), 9)]
            for database in (merged, single):
                database.commit([Insert(table.name, rows) for table in TABLES])

        fill_master()
        for database in (merged, single):
            database.create_branch("frozen").result()
            database.create_branch("following", follow=True).result()
        for _ in range(2):
            changes = [draw_change(draw, draw.choice([*merged.tables.values()])) for _ in range(50)]
            counts = tuple(single.commit([change], branch=branch).rows[0] for change in changes)
            assert merged.commit(changes, branch=branch).rows == counts
            for _ in range(2):  # a following branch also hides keys that master gets later
                for table in TABLES:
                    assert read_rows(merged, table.name, branch) == read_rows(single, table.name, branch)
                fill_master()


@pytest.mark.parametrize(("table", "branch"), [("plans", "master"), ("events", "master"), ("days", "frozen")])
@pytest.mark.parametrize(
    "seed",
    [pytest.param(0, marks=pytest.mark.slow), *(pytest.param(seed, marks=pytest.mark.soak) for seed in range(1, 6))],
)
def test_merged_changes_to_the_target_of_a_reference_are_refused_like_single_ones(seed, table, branch):
    draw = Random(f"{seed} {table}")
    tables = [*TABLES, Table("facts", columns=COLUMNS)]
    options = {"tables": tables, "references": [f"facts.(tag, amount) -> {table}.(tag, amount)"], "inline": True}
    with Database.open(**options) as merged, Database.open(**options) as single:
        for database in (merged, single):
            database.create_branch("frozen").result()
        for _ in range(2):
            accepted = []
            counts = []
            while len(accepted) < 12:
                change = draw_change(draw, merged.tables[table])
                outcome = try_commit(single, [change], branch)
                if isinstance(outcome, str):  # also if a later delete would end the collision
                    deletes = [delete_where(merged.tables[table], {})] * 9
                    assert try_commit(merged, [*accepted, change, *deletes], branch) == outcome
                else:
                    accepted.append(change)
                    counts += outcome
            assert try_commit(merged, accepted, branch) == tuple(counts)
            assert read_rows(merged, table, branch) == read_rows(single, table, branch)


def try_commit(database, changes, branch):
    try:
        return database.commit(changes, branch=branch).rows
    except InvalidRowsError as error:
        return str(error)


@pytest.mark.slow
@pytest.mark.parametrize("kind", ["float", "double"])
def test_merged_float_keys_replace_the_rows_that_the_engine_takes_for_equal(kind):
    keys = [0.0, -0.0, 0.1, 0.10000000001, Decimal("0.1"), 1, 1.0, 1e-320, 1e30, inf, -inf, inf, nan, -nan]
    tables = [Table(name, columns={"id": kind, "place": "int"}, key=("id",)) for name in ("merged", "staged")]
    with Database.open(tables=tables, inline=True) as database:
        for order in (keys, keys[::-1]):
            rows = [{"id": key, "place": place} for place, key in enumerate(order)]
            database.commit([Insert("merged", [row]) for row in rows])
            for row in rows:
                database.commit([Insert("staged", iter([row]))])
            assert repr(database.query("FROM merged ORDER BY id")) == repr(database.query("FROM staged ORDER BY id"))
            for start in range(0, len(rows), 5):  # too few to be merged, so they are looked up as values
                database.commit([Insert("merged", [row]) for row in rows[start : start + 5]])
            assert repr(database.query("FROM merged ORDER BY id")) == repr(database.query("FROM staged ORDER BY id"))


@pytest.mark.slow
@pytest.mark.parametrize(
    ("wrap", "key_type", "references"),
    sample(
        2,
        [
            (list, "bigint", []),
            (iter, "bigint", []),
            (pa.Table.from_pylist, "bigint", []),
            (list, "double", ["events.tag -> plans.tag"]),
        ],
    ),
)
def test_the_number_of_statements_does_not_grow_with_the_changes(monkeypatch, wrap, key_type, references):
    statements = Counter()
    tables = [Table("plans", columns=COLUMNS | {"id": key_type}, key=("id",)), Table("events", columns=COLUMNS)]
    with Database.open(tables=tables, references=references, inline=True) as database:
        plans = database.tables["plans"]
        changes = []
        for id_ in range(100):
            changes += [Insert("plans", wrap([{"id": id_, "tag": f"tag {id_}"}])), delete_where(plans, {"id": id_ - 1})]
        for name in ("execute", "rows", "count", "append"):
            monkeypatch.setattr(Cursor, name, count_calls(getattr(Cursor, name), statements))
        assert database.commit(changes).rows == (1, 0, *[1] * 198)
        assert statements.total() < 100
        assert database.query("SELECT id FROM plans") == [(99,)]


def test_small_frames_are_merged_whatever_their_columns(monkeypatch):
    cells = {
        "timestamptz": pa.array([0], pa.timestamp("ns", "+02:00")),
        "time": pa.array([time(8, 30)], pa.time64("ns")),
        "TIME": pa.nulls(1),
        "float": pa.array([0.1], pa.float32()),
        "text": pa.array(["x"]).dictionary_encode(),
        "double[]": pa.array([[0.1, None]]),
    }
    names = [f"cell{place}" for place in range(len(cells))]
    frame = pa.table([*cells.values()], names)
    statements = Counter()
    with Database.open(tables=[Table("cells", columns=dict(zip(names, cells, strict=True)))], inline=True) as database:
        for name in ("execute", "rows", "count", "append"):
            monkeypatch.setattr(Cursor, name, count_calls(getattr(Cursor, name), statements))
        assert database.commit([Insert("cells", frame)] * 100).rows == (1,) * 100
        assert statements.total() < 100


def count_calls(method, calls):
    def call(*arguments, **options):
        calls[method.__name__] += 1
        return method(*arguments, **options)

    return call


@pytest.mark.slow
def test_an_invalid_row_among_many_changes_is_named_by_its_place_in_its_insert():
    valid = [Insert("plans", [{"id": id_, "tag": f"tag {id_}"}]) for id_ in range(20)]
    with open_database(references=["events.tag -> plans.tag"]) as database:
        for row in ({"id": "x"}, {"id": 21, "tag": "tag 3"}):
            with pytest.raises(InvalidRowsError) as refusal:
                database.commit([*valid, Insert("plans", [{"id": 20}, row]), *valid])
            assert [problem.row for problem in refusal.value.problems] == [2]
        assert database.query("FROM plans") == []


def test_iterators_that_share_their_source_get_their_own_rows():
    source = ({"id": id_} for id_ in range(1_000))
    sizes = [("plans", 1)] * 8 + [("events", 300), ("plans", 2)]
    with open_database() as database:
        database.commit([Insert(table, islice(source, size)) for table, size in sizes])
        assert database.query("SELECT id FROM plans ORDER BY id") == [(id_,) for id_ in (*range(8), 308, 309)]


@pytest.mark.slow
@pytest.mark.parametrize(
    "kind",
    [
        *("int", "decimal(9,2)", "double", "float", "text", "boolean", "date", "time", "timestamp", "timestamptz"),
        *("int[]", "double[]", "float[]"),
    ],
)
def test_a_merged_frame_is_stored_or_refused_like_a_single_one(kind):
    def commit(changes):
        try:
            database.commit([delete_where(database.tables["cells"], {}), *changes])
        except InvalidRowsError as error:
            return str(error)
        return database.query("SELECT CAST(value AS VARCHAR) FROM cells")

    moment = datetime(2025, 1, 2, 3, 4, 5, 6)  # noqa: DTZ001
    numbers = [1, 2**31, 2**24 + 1, 1234567890123456800, 1.0, 0.1, 0.125, -0.0, 1e30, float("nan"), Decimal("1.500")]
    others = ["1", "2025-01-02", "", True, date(2025, 1, 2), moment, None]
    others += [moment.replace(tzinfo=UTC), moment.time()]
    arrays = [[], [None], [1, None], [2**31], [1234567890123456800], [0.1, -0.0, nan], [1e300], ["1"], [[1]]]
    columns = [pa.array([value]) for value in (*numbers, *others, *arrays)]
    for fine in (pa.timestamp("ns"), pa.timestamp("ns", "Europe/Berlin"), pa.time64("ns")):
        columns += [pa.array([1_000], fine), pa.array([1_001], fine)]
    columns += [
        pa.array([1_729_992_600], pa.timestamp("s", "Europe/Berlin")),  # the second 2:30 of its night
        pa.array([-(2**32)], pa.timestamp("s", "Europe/Amsterdam")),  # its offset has seconds
        pa.array([2**62], pa.timestamp("us", "UTC")),
        pa.array([86_400_000_000], pa.time64("us")),
        pa.array([0.1, nan, 2**24], pa.float32()),
        pa.array([[0.1]], pa.list_(pa.float32(), 1)),
        pa.array([[1], None], pa.large_list(pa.uint8())),
        pa.array(["a", None, "a"]).dictionary_encode(),
        pa.array([1, 1234567890123456800]).dictionary_encode(),
    ]
    frames = [pa.table({"value": column}) for column in columns] + [pa.table({"other": pa.array([], pa.int8())})]
    with Database.open(tables=[Table("cells", columns={"value": kind})], inline=True) as database:
        for frame in frames:
            insert = Insert("cells", frame)
            assert commit([insert, *[Insert("cells", [])] * 9]) == commit([insert]), frame
