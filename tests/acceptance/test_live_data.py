"""Generated histories of live data: every acknowledged row is there once, and every result equals plain SQL.

A history mixes concurrent writers and readers, bad rows, deletions, checkpoints, branches, changed columns, a full disk
and `kill -9`. The reference is a table of DuckDB alone that receives the acknowledged writes in the order of their
versions.
"""

from __future__ import annotations

import itertools
import random
import re
import resource
import sys
import threading
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import duckdb
import httpx
import pytest

from app_framework._internal.files.disk import size_of
from tests.acceptance.processes import DEADLINE_S, running

LOADED = 260_000
"""Enough rows for several row groups, which a checkpoint merges after a large deletion."""
WRITERS = 8
LAUNCHER = f"""#!{sys.executable}
from importlib.metadata import entry_points
from app_framework.database.commits import checkpoints, key_index
checkpoints.TRANSACTIONS_MAX, key_index.SCANNED_ROWS_MAX = 13, 60
raise SystemExit(entry_points(group="console_scripts")["af"].load()())
"""
MODEL = """
app: {name: live}
logging: {level: {root: critical}}
management: {endpoints: {web: {exposure: {include: "*"}}}}
database:
  path: live.duckdb
  tables:
    sales: {columns: {id: text, shop: int, mark: bigint, weight: double, %(columns)s}, key: id}
    shops: {columns: {shop: int, region: int}, key: shop}
    notes: {columns: {mark: bigint}}
  references: [sales.shop -> shops.shop]
schemas:
  Live:
    base: sales
    cubes:
      live:
        aggregates: [[region, shop]]
        dimensions: {Shop: [shops.region, shop], Sale: [id], Mark: [mark]}
        measures:
          lines: {count: "*"}
          marks: {sum: mark}
          units: {sum: %(newest)s}
          kilos: {sum: weight}
          mean: {avg: qty}
          most: {max: qty}
"""
MEASURES = {"lines": "count(*)", "marks": "sum(mark)", "kilos": "sum(weight)", "mean": "avg(qty)", "most": "max(qty)"}
QUERIES: list[dict[str, Any]] = [
    {"levels": [], "measures": ["lines", "marks"]},
    {"levels": ["region"], "measures": ["units", "mean"]},
    {"levels": ["shop"], "measures": ["kilos"]},
    {"levels": ["shop"], "measures": ["most", "lines"]},
]
WRITTEN_ROWS = {"levels": ["id"], "measures": ["marks", "lines"], "where": {"mark": {"from": 1}}}


@pytest.mark.acceptance
@pytest.mark.skipif(sys.platform != "linux", reason="only Linux can limit the files of another process")
@pytest.mark.parametrize("seed", [pytest.param(0, marks=pytest.mark.durability), *range(1, 6)])
def test_every_acknowledged_row_is_there_once_and_every_result_equals_plain_sql(seed: int, tmp_path: Path) -> None:
    with closing(History(tmp_path, random.Random(seed))) as history:
        history.load()
        steps: list[Callable[[], object]] = [
            history.write_concurrently, history.delete_many, history.change_other_tables, history.change_branch,
            history.fast_forward, history.change_columns, history.fill_disk, history.kill,
        ]  # fmt: skip
        for step in history.chance.sample(steps * 2, 2 * len(steps)):
            print(step.__name__)
            step()
            history.check()
        assert history.has_read_aggregates


@dataclass
class Write:
    """A request that replaces or deletes the rows of some keys."""

    keys: list[Any]
    rows: list[dict[str, object]] = field(default_factory=list)
    table: str = "sales"
    column: str = "id"
    is_bad: bool = False
    status: int = 0  # 0 while there is no response
    version: int = 0
    count: int = 0


class Reference:
    """The rows with the versions that have them. The branch is a second table of sales."""

    def __init__(self) -> None:
        self.connection = duckdb.connect(config={"threads": 1})
        versions = "0::bigint AS since, NULL::bigint AS until"
        self.run(
            "CREATE TABLE sales AS SELECT 'k' || i AS id, (hash(i) % 12)::int AS shop, -i AS mark,"
            f" i % 97 / 7 AS weight, i % 50 AS qty, {versions} FROM range({LOADED}) AS numbers(i);"
            f"CREATE TABLE shops AS SELECT range AS shop, range % 3 AS region, {versions} FROM range(10);"
            f"CREATE TABLE notes AS SELECT 0 AS mark, {versions}; CREATE TABLE plan AS FROM sales LIMIT 0"
        )

    def run(self, sql: str, *values: object) -> list[Any]:
        return self.connection.execute(sql, values).fetchall()

    def apply(self, write: Write, table: str = "") -> int:
        """Make a write in its version, and return the number of rows that its response should name."""
        table, among = table or write.table, f"{write.column} IN (SELECT unnest(?))"
        ((removed,),) = self.run(
            f"UPDATE {table} SET until = ? WHERE until IS NULL AND {among}", write.version, write.keys
        )
        if write.rows:
            rows = [{**row, "since": write.version} for row in write.rows]
            self.run(f"INSERT INTO {table} BY NAME SELECT unnest(?, recursive := true)", rows)
        return len(write.rows) or int(removed)

    def answer(self, query: dict[str, Any], version: int, base: int, units: str) -> list[Any]:
        """Run a query. `base` is the version of the shops, which the branch never changes."""
        measures = {**MEASURES, "units": f"sum({units})"}
        select = ", ".join([*query["levels"], *(measures[name] for name in query["measures"])])
        at = "WHERE since <= {0} AND coalesce(until > {0}, true)".format
        rows = f"(FROM {query.get('branch', 'sales')} {at(version)}) LEFT JOIN (FROM shops {at(base)}) USING (shop)"
        return self.run(
            f"SELECT {select} FROM {rows} WHERE mark > 0 OR {'where' not in query} GROUP BY ALL ORDER BY ALL"
        )


class History:
    """A node and its reference. Each step changes both."""

    def __init__(self, folder: Path, chance: random.Random) -> None:
        self.chance = chance
        self.has_read_aggregates = False
        self._folder = folder
        self._reference = Reference()
        self._life = ExitStack()
        self._columns = {"qty": "smallint"}
        self._marks = itertools.count(1)
        self._versions: list[int] = []  # those of master whose rows are known
        self._base = 0  # of the branch, if there is one
        (folder / "af").write_text(LAUNCHER)
        (folder / "af").chmod(0o755)

    def load(self) -> None:
        self._start()
        for table in ("shops", "sales"):
            file = self._folder / f"{table}.parquet"
            self._reference.run(f"COPY (SELECT * EXCLUDE (since, until) FROM {table}) TO '{file}'")
            headers = {"Content-Type": "application/vnd.apache.parquet"}
            loaded = self._client.post(f"/database/tables/{table}/rows", content=file.read_bytes(), headers=headers)
            self._versions = [loaded.json()["version"]]

    def close(self) -> None:
        self._life.close()
        self._reference.connection.close()

    def write_concurrently(self) -> None:
        assert {write.status for write in self._run_writers()} <= {200, 400}

    def delete_many(self) -> None:
        """Thin out all row groups while the index is in use, so that the next checkpoint moves rows."""
        for _ in range(3):
            self._commit(self._make_write(0))
        self._commit(Write(self.chance.sample(range(12), 2), column="shop"))
        self.write_concurrently()

    def change_other_tables(self) -> None:
        self._commit(Write([0], [{"mark": next(self._marks)}], "notes", "mark"))
        for shop in (self.chance.randrange(14), 100 + next(self._marks)):
            self.check()
            self._commit(Write([shop], [{"shop": shop, "region": self.chance.randrange(4)}], "shops", "shop"))

    def change_branch(self) -> list[Write]:
        if not self._base:
            self._base = self._client.post("/database/branches", json={"name": "plan"}).json()["base"]
            self._reference.run("CREATE OR REPLACE TABLE plan AS FROM sales")
        writes = [self._make_write(writer) for writer in range(4)]
        for write in writes:
            self._send(write, "plan")
            assert (write.status, write.count) == (200, self._reference.apply(write, "plan"))
        return writes

    def fast_forward(self) -> None:
        if self._base:
            self._client.delete("/database/branches/plan").raise_for_status()
            self._base = 0
        writes = self.change_branch()
        self._base = self._client.post("/database/branches/plan/fast-forward").json()["version"]
        self._versions.append(self._base)
        for write in writes:
            write.version = self._base
            self._reference.apply(write)

    def change_columns(self) -> None:
        name = f"extra{len(self._columns)}"
        self._columns |= {"qty": "int" if self._columns["qty"] == "smallint" else "bigint", name: "int"}
        self._reference.run(f"ALTER TABLE sales ADD {name} INT; ALTER TABLE plan ADD {name} INT")
        if self.chance.random() < 0.5:
            self._node.terminate()
            self._node.process.wait(DEADLINE_S)
        self._start()

    def fill_disk(self) -> None:
        """Leave room for a few commits in the log, and none for a checkpoint."""
        pid, unlimited = self._node.process.pid, resource.RLIM_INFINITY
        room = size_of(self._folder / "live.duckdb.wal") + self.chance.randrange(3_000, 20_000)
        resource.prlimit(pid, resource.RLIMIT_FSIZE, (room, unlimited))
        statuses: set[int] = set()
        for _ in range(5):
            if 503 not in statuses:
                statuses |= {write.status for write in self._run_writers()}
        resource.prlimit(pid, resource.RLIMIT_FSIZE, (unlimited, unlimited))
        assert statuses - {200, 400} == {503}

    def kill(self) -> None:
        """A write without a response is there completely or not at all. Writers share no key, so its keys tell."""
        self._commit(Write([0], [{"mark": 1}], "notes", "mark"))  # from now on, versions are consecutive
        writes = self._run_writers(killed_after=self.chance.randrange(10, 60))
        self._start()
        self._versions = [self._ask(QUERIES[0])["versions"]["live"]]
        assert self._versions[0] >= max(write.version for write in writes)
        for write in (each for each in writes if not each.status and not each.is_bad):
            found = self._ask({"levels": ["id"], "measures": ["marks"], "where": {"id": write.keys}})["rows"]
            if dict(found) == {row["id"]: row["mark"] for row in write.rows}:
                write.version = self._versions[0]
                self._reference.apply(write)

    def check(self) -> None:
        for query in (*QUERIES, WRITTEN_ROWS):
            answer = self._ask(query)
            assert answer["versions"]["live"] == self._versions[-1]
            self._compare(query, answer)
        older = {**self.chance.choice(QUERIES), "version": self.chance.choice(self._versions[-8:])}
        branch = [{**each, "branch": "plan"} for each in (*QUERIES[:2], WRITTEN_ROWS) if self._base]
        for query in (older, *branch):
            self._compare(query, self._ask(query))
        self.has_read_aggregates |= bool(re.search(r'"hits":[1-9]', self._client.get("/actuator/aggregates").text))

    def _start(self) -> None:
        self._life.close()
        (self._folder / ".app/ready.json").unlink(missing_ok=True)
        columns = ", ".join(f"{name}: {kind}" for name, kind in self._columns.items())
        (self._folder / "application.yml").write_text(MODEL % {"columns": columns, "newest": [*self._columns][-1]})
        self._node = self._life.enter_context(running(self._folder, program=self._folder / "af"))
        self._client = self._life.enter_context(httpx.Client(base_url=self._node.url, timeout=DEADLINE_S))

    def _make_write(self, writer: int, bad_share: float = 0) -> Write:
        """Return a write of keys that belong to a writer: often written ones, loaded ones and new ones."""
        chance = self.chance
        limits = chance.choices([3, (LOADED + 60_000) // WRITERS], k=chance.choice([1, 1, 2, 5]))
        keys = sorted({f"k{chance.randrange(limit) * WRITERS + writer}" for limit in limits})
        if chance.random() < 0.2:
            return Write(keys)
        largest = 100 if self._columns["qty"] == "smallint" else 100_000
        rows: list[dict[str, object]] = [
            {
                "id": key,
                "shop": chance.randrange(14),
                "mark": next(self._marks),
                "weight": chance.random() * (1e18 if chance.random() < 0.02 else 10),
                **{name: chance.randrange(largest) for name in self._columns},
            }
            for key in keys
        ]
        if chance.random() < bad_share:
            return Write(keys, [*rows, chance.choice([rows[0], {"qty": 1}, {"id": "x", "qty": "many"}])], is_bad=True)
        return Write(keys, rows)

    def _run_writers(self, killed_after: int | None = None) -> list[Write]:
        """Write and read at once, check the responses, and return the writes that were sent."""
        plans = [[self._make_write(n if killed_after else n % 2, 0.1) for _ in range(9)] for n in range(WRITERS)]
        sent: list[Write] = []
        answers: list[tuple[dict[str, Any], dict[str, Any]]] = []
        done, tolerated = threading.Event(), (httpx.TransportError,) if killed_after else ()

        def write_all(plan: Sequence[Write]) -> None:
            with suppress(*tolerated):
                for write in plan:
                    sent.append(write)
                    self._send(write)
                    if killed_after and len(sent) >= killed_after:
                        self._node.process.kill()

        def read_all() -> None:
            with suppress(*tolerated):
                while not done.is_set() and len(answers) < 40:
                    answers.extend((query, self._ask(query)) for query in QUERIES)

        with ThreadPoolExecutor(WRITERS + 1) as threads:
            reading = threads.submit(read_all)
            try:
                list(threads.map(write_all, plans))
            finally:
                done.set()
            reading.result()
        first = self._versions[-1]
        assert all(write.is_bad == (write.status == 400) for write in sent if write.status)
        for write in sorted(
            (each for each in sent if each.status == 200), key=lambda each: (each.version, -each.count)
        ):
            self._record(write)
        for query, answer in answers:
            # The rows of a version are unknown if the response to an earlier write was lost.
            if not killed_after or {*range(first, answer["versions"]["live"] + 1)} <= {*self._versions}:
                self._compare(query, answer)
        return sent

    def _commit(self, write: Write) -> None:
        self._send(write)
        assert write.status == 200
        self._record(write)

    def _record(self, write: Write) -> None:
        assert write.count == self._reference.apply(write), write
        if write.count:
            assert write.version > self._versions[-1]
            self._versions.append(write.version)

    def _send(self, write: Write, branch: str = "master") -> None:
        path = f"/database/tables/{write.table}/{'rows' if write.rows else 'delete'}?branch={branch}"
        answer = self._client.post(path, json=write.rows or {"where": {write.column: write.keys}})
        write.status = answer.status_code
        if answer.is_success:
            write.version, write.count = answer.json()["version"], answer.json()["rows"]

    def _ask(self, query: dict[str, Any]) -> dict[str, Any]:
        answer = self._client.post("/cubes/live/query", json=query)
        assert answer.is_success, answer.text
        return dict(answer.json())

    def _compare(self, query: dict[str, Any], answer: dict[str, Any]) -> None:
        version = answer["versions"]["live"]
        assert version == query.get("version", version)
        base = self._base if "branch" in query else version
        expected = self._reference.answer(query, version, base, [*self._columns][-1])
        close = [[pytest.approx(x, rel=1e-11) if isinstance(x, float) else x for x in row] for row in expected]
        assert answer["rows"] == close, (query, version)
