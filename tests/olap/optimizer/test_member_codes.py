"""Texts that are grouped by codes keep their members, whatever happens to the rows."""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import Iterator
from pathlib import Path
from random import Random
from typing import Any

import pyarrow as pa
import pyarrow.parquet as pq
import pytest

from app_framework.database import Condition, Database, DatabaseLimits, Delete, Insert, ModelError, Source, Table
from app_framework.database.engine.duckdb import Cursor
from app_framework.database.versions import snapshot
from app_framework.olap import Cube, CubeDefinition, CubeQuery, Rewrites
from app_framework.olap.optimizer.statistics import STALE_USES_MAX
from app_framework.olap.partial.executor import PartialExecutor
from app_framework.security.cube_rules import ReadablePart
from tests.database.checkpoints import submit_checkpoint
from tests.olap.partial.splitting import SplitCube

CODES, NEVER = Rewrites({"member-codes": "always"}, "never"), Rewrites(default="never")
TABLES = [
    Table("sales", columns={"id": "integer", "channel": "text", "shop": "integer"}, key="id"),
    Table("shops", columns={"id": "integer", "city": "text", "#CODE 0": "text"}, key="id"),
]
REFERENCES = ["sales.shop -> shops.id"]
SALES = CubeDefinition.of(
    "sales",
    base="sales",
    dimensions={"Channel": ["channel"], "City": ["shops.city"], "Own": {"levels": {"own": 'shops."#CODE 0"'}}},
    measures={"lines": {"count": "*"}, "part": {"share": "lines", "hierarchy": "City"}},
    aggregates="none",
)
PRINTABLE = [
    "",
    " ",
    "web ",
    "WEB",
    "NULL",
    "it's",
    'a "b',
    "back\\",
    "?",
    "$1",
    "{0}",
    "--",
    "/*",
    "é",
    "e\u0301",
    "0",
]
UNPRINTABLE = ["two\nlines", "tab\t", "no\N{NO-BREAK SPACE}break", "nul\0"]


def sell(number: int, channel: str | None, shop: int = 0) -> Insert:
    return Insert("sales", [{"id": number, "channel": channel, "shop": shop}])


def open_shop(number: int, city: str | None) -> Insert:
    return Insert("shops", [{"id": number, "city": city, "#CODE 0": f"own {number % 2}"}])


@pytest.fixture
def database() -> Iterator[Database]:
    with Database.open(tables=TABLES, references=REFERENCES, limits=DatabaseLimits(versions_kept=50)) as opened:
        opened.commit([open_shop(0, "Graz"), sell(0, "web"), sell(1, "store"), sell(2, None, shop=99)])
        yield opened


def check(cube: Cube, *, rule: Any = None, **more: Any) -> str:
    """Compare a result with that of a cube without rewrites, and return the levels that had codes."""
    query = CubeQuery(["lines", "part"], ["channel", "city", "own"], totals="all", **more)
    plain = Cube.of(SALES, cube.database, rewrites=NEVER)
    if rule is not None:
        cube, plain = (each.readable(ReadablePart(rows=(rule,))) for each in (cube, plain))
    assert cube.query_sync(query).rows == plain.query_sync(query).rows
    step = asyncio.run(cube.explain(query))["plan"].partition("member-codes: ")[2].partition("\n")[0]
    return " ".join(name.rpartition(".")[2] for name in step.split(", "))


@pytest.mark.slow
def test_awkward_texts_keep_their_members(database: Database) -> None:
    cube = Cube.of(SALES, database, rewrites=CODES)
    assert check(cube) == "channel city own"
    for number, text in enumerate(PRINTABLE, 10):
        database.commit([open_shop(number, text), sell(number, text, shop=number)])
    assert check(cube, where={"channel": {"not": ["store"]}}) == "channel city own"


@pytest.mark.slow
@pytest.mark.parametrize("texts", [*([text] for text in UNPRINTABLE), ["x" * 9000], [f"c{n}" for n in range(256)]])
def test_a_column_has_no_codes_while_its_texts_do_not_fit_into_a_statement(database: Database, texts: Any) -> None:
    cube = Cube.of(SALES, database, rewrites=CODES)
    check(cube)
    database.commit([Insert("sales", [{"id": n, "channel": text} for n, text in enumerate(texts, 10)])])
    assert check(cube) == "city own"
    database.commit([Delete("sales", Condition("id >= 10"))])
    for _ in range(STALE_USES_MAX):
        cube.query_sync(CubeQuery(["lines"], ["channel"]))
    assert check(cube) == "channel city own"


def test_a_column_cannot_have_a_collation_that_would_hide_a_spelling() -> None:
    with pytest.raises(ModelError):
        Database.open(tables=[Table("sales", columns={"channel": "varchar collate nocase"})])


@pytest.mark.slow
@pytest.mark.parametrize("quiet_s", [0, 1e9], ids=["without a transaction", "in a transaction"])
@pytest.mark.parametrize("statement", ["SELECT DISTINCT", "TRY_CAST"])
def test_a_commit_between_the_statements_of_a_query_loses_no_member(
    database: Database, monkeypatch: pytest.MonkeyPatch, quiet_s: float, statement: str
) -> None:
    monkeypatch.setattr(snapshot, "QUIET_S", quiet_s)
    cube, before, read = Cube.of(SALES, database, rewrites=CODES), database.version, Cursor.rows
    changes = [[sell(0, "phone")]]

    def commit_first(cursor: Cursor, sql: str, *more: Any, **limits: Any) -> Any:
        if statement in sql and changes:
            database.commit(changes.pop())
        return read(cursor, sql, *more, **limits)

    monkeypatch.setattr(Cursor, "rows", commit_first)
    answer = cube.query_sync(CubeQuery(["lines"], ["channel"]))
    channel = "web" if answer.versions["local"] == before else "phone"
    assert (changes, Counter(answer.rows)) == ([], Counter([(channel, 1), ("store", 1), (None, 1)]))
    check(cube, version=before)
    assert check(cube) == "channel city own"


@pytest.mark.slow
def test_branches_and_older_versions_have_their_own_members(database: Database) -> None:
    cube, first = Cube.of(SALES, database, rewrites=CODES), database.version
    database.create_branch("frozen").result()
    database.create_branch("following", follow=True).result()
    for branch in ("frozen", "following"):
        database.commit([open_shop(1, branch), sell(10, branch, shop=1)], branch=branch)
    database.commit([sell(11, "later")])
    for state in ({"version": first}, {"branch": "frozen"}, {"branch": "following"}, {}):
        assert check(cube, **state) == "channel city own"
    database.commit([Delete("sales", Condition("channel = 'web'"))])
    unaware = Cube.of(SALES, database, rewrites=CODES)
    for state in ({"version": first}, {"branch": "frozen"}):
        assert check(unaware, **state) == "city own"


@pytest.mark.slow
@pytest.mark.parametrize("seed", [0, *(pytest.param(seed, marks=pytest.mark.soak) for seed in range(1, 40))])
def test_generated_histories_lose_no_member(database: Database, seed: int) -> None:
    draw, cubes = (
        Random(seed),
        [Cube.of(SALES, database, rewrites=each) for each in (CODES, Rewrites(default="always"))],
    )
    for step in range(16):
        branch, text = draw.choice(["master", "master", *database.branches]), draw.choice([f"t{step}", None])
        kind = draw.choices(["sell", "shop", "delete", "branch"], [5, 2, 1, 1])[0]
        if kind == "branch":
            database.create_branch(f"b{step}", draw.choice(database.versions[-3:])).result()
            database.create_branch(f"f{step}", follow=True).result()
        elif kind == "delete":
            database.commit([Delete("sales", Condition(f"id % 3 = {draw.randrange(3)}"))], branch=branch)
        else:
            number = draw.randrange(12)
            change = sell(number, text, draw.randrange(4)) if kind == "sell" else open_shop(number % 3, text)
            database.commit([change], branch=branch)
        states = [{}, {"version": draw.choice(database.versions)}, *({"branch": name} for name in database.branches)]
        check(draw.choice(cubes), rule=draw.choice([None, None, {"own": "own 0"}]), **draw.choice(states))


@pytest.mark.slow
def test_users_under_different_rules_see_only_their_members(
    database: Database, monkeypatch: pytest.MonkeyPatch
) -> None:
    cube = Cube.of(SALES, database, rewrites=CODES)
    database.commit([open_shop(1, "Linz"), sell(10, "secret", shop=1)])
    statements, read = list[str](), Cursor.rows
    monkeypatch.setattr(
        Cursor,
        "rows",
        lambda cursor, sql, *more, **limits: statements.append(sql) or read(cursor, sql, *more, **limits),
    )
    for rule in ({"city": "Graz"}, {"city": "Linz"}, {"channel": "store"}):
        assert check(cube, rule=rule) == ""  # the plan is hidden, and so is the list of texts
    assert any("TRY_CAST" in sql for sql in statements)


@pytest.mark.slow
def test_a_merged_branch_brings_its_members(database: Database) -> None:
    cube = Cube.of(SALES, database, rewrites=CODES)
    database.create_branch("draft").result()
    database.commit([open_shop(0, "Linz"), sell(10, "phone")], branch="draft")
    check(cube)
    database.fast_forward("draft").result()
    assert check(cube) == "channel city own"


@pytest.mark.slow
def test_versions_from_before_a_reload_keep_their_members(tmp_path: Path) -> None:
    tables = [Table("sales", Source.of(parquet=tmp_path / "sales.parquet", reload="on-start"), key="id"), TABLES[1]]
    for channel in ("old", "new"):
        pq.write_table(pa.table({"id": [1], "channel": [channel], "shop": [0]}), tmp_path / "sales.parquet")
        with Database.open(tmp_path / "shop.duckdb", tables=tables, references=REFERENCES) as database:
            cube, query = Cube.of(SALES, database, rewrites=CODES), CubeQuery(["lines"], ["channel"])
            assert (check(cube), cube.query_sync(query).rows) == ("channel", [(channel, 1)])
            for version in database.versions:
                check(cube, version=version)
            assert len(database.versions) == (1 if channel == "old" else 2)


@pytest.mark.slow
def test_each_data_cube_has_its_own_codes(database: Database) -> None:
    with (
        Database.open(tables=TABLES, references=REFERENCES) as first,
        Database.open(tables=TABLES, references=REFERENCES) as second,
        Database.open(tables=[]) as merging,
    ):
        first.commit([open_shop(0, "Graz"), sell(0, "web"), sell(2, None, shop=99)])
        second.commit([open_shop(0, "Graz"), sell(1, "store")])
        plain, nodes = Cube.of(SALES, database, rewrites=NEVER), [Cube.of(SALES, each) for each in (first, second)]
        split = SplitCube(plain, nodes, [first, second], merging, database)
        split.answerers = [PartialExecutor(node.model, node.database, rewrites=CODES) for node in nodes]
        query = CubeQuery(["lines"], ["channel", "city"], totals="all")
        for number, node in enumerate((first, second), 10):
            assert split.query(query).rows == plain.query_sync(query).rows
            for each in (node, database):
                each.commit([sell(number, f"channel {number}")])
        assert split.query(query).rows == plain.query_sync(query).rows


@pytest.mark.slow
def test_codes_apply_by_themselves_to_several_keys_of_compressed_rows(tmp_path: Path) -> None:
    numbers = range(130_000)
    columns = {"channel": [f"channel {n % 3}" for n in numbers], "size": [n % 4 for n in numbers], "id": numbers}
    pq.write_table(pa.table(columns), tmp_path / "sales.parquet")
    dimensions = {name.title(): [name] for name in columns}
    sales = CubeDefinition.of("sales", base="sales", dimensions=dimensions, measures={"lines": {"count": "*"}})
    tables = [Table("sales", Source.of(parquet=tmp_path / "sales.parquet"))]
    with Database.open(tables=tables, inline=True) as database:
        cube = Cube.of(sales, database, rewrites=Rewrites())

        def has_codes(*levels: str, **where: Any) -> bool:
            query = CubeQuery(["lines"], levels, where=where, limit=1)
            return "member-codes" in asyncio.run(cube.explain(query))["rewrites"]

        assert not has_codes("channel", "size")
        submit_checkpoint(database).result()
        assert has_codes("channel", "size")
        assert not any([has_codes("channel"), has_codes("channel", "id"), has_codes("channel", "size", size=1)])
