"""Under a steady load on tables of a steady size, a real node needs no more disk, memory or time than before."""

import json
import os
import re
import shutil
import time
from contextlib import ExitStack, suppress
from dataclasses import dataclass
from pathlib import Path
from random import Random
from statistics import mean

import httpx
import pytest

from app_framework.cluster.store.jetstream import STREAM
from app_framework.distribution.log.compactor import COMPACT_ENTRIES
from tests.acceptance.cluster import cluster
from tests.distribution.log import committing
from tests.distribution.log.planning import configure, read_total, save, write

COMMITS = 10_000
SCENARIOS = 400
KEYS = 2_000
PERIODS = 5
"""Each has several checkpoints and compactions. The first two fill the caches and the outcomes of recent requests."""
GROWTH_MAX = {"disk": 1.1, "memory": 1.02, "time": 1.3}
"""From the mean of the third period to that of the last.

The same work takes half as much processor time again on a busy machine. So a node's time counts in multiples of the
client's, whose work is the same in each period.
"""
NATS_BLOCK_BYTES = 4 << 20
"""NATS frees the replaced records of the consensus store only in full blocks. One fills in about 5,000 commits."""
WARM_UP_ENTRIES = 50
"""The first period compacts this often. The appender's heaps take about 40 compactions to reach their full size."""
# DuckDB keeps a record of each freed buffer in one of several queues, and purges a queue only at 32,768 records. The
# slowest needs 40,000 commits to get there. A refused memory limit empties them, so that any other growth shows.
MAIN = """
import ctypes
import sys
from contextlib import closing, suppress
from uuid import uuid4

from pydantic_core import from_json

from app_framework.database import ResultTooLargeError
from app_framework.distribution.log import compactor, row_log
from app_framework.olap.http import answer_cache
from app_framework.tables import partition
from committing import Application, Autowired, Database, router

# The log retains outcomes and then their tombstones for five minutes each, which takes 1 MB for each commit per second.
# That share of the disk would grow whenever the machine becomes less busy.
row_log.RETAINED_S = partition.TOMBSTONE_RETENTION_S = 30.0

# The caches of parsed queries and of responses, and pydantic's 16,384 recent strings, would fill during the whole run.
# That looks like a leak of 9 kB for each scenario, and would hide one.
answer_cache.QUERIES_MAX = 20
for _ in range(100_000):
    from_json(f'"{uuid4().hex}"')

def release_free_pages():
    # glibc retains up to 10 MB of free pages until a library happens to trim its heap, maybe after 25,000 commits.
    # They pile up while DuckDB collects the names of its last 4,096 registered tables, which lie between them.
    if sys.platform == "linux" and hasattr(libc := ctypes.CDLL(None), "malloc_trim"):
        libc.malloc_trim(0)

@router.post("/purge")
def purge_and_count_spilled_bytes(database: Autowired[Database]) -> int:
    release_free_pages()
    with closing(database.engine.cursor()) as cursor:
        # An index cannot be evicted. Without one, DuckDB may accept the limit, and then runs no statement.
        cursor.execute("CREATE TEMPORARY TABLE pinned (id INTEGER PRIMARY KEY)")
        cursor.execute("INSERT INTO pinned VALUES (1)")
        with suppress(ResultTooLargeError):
            cursor.execute("SET GLOBAL memory_limit = '1kB'")
        return cursor.count("SELECT sum(temporary_storage_bytes) FROM duckdb_memory()")

@router.post("/compaction")
def set_compaction(entries: int) -> None:
    compactor.COMPACT_ENTRIES = entries

app = Application("plans", sources=[router])
"""


@dataclass(frozen=True)
class Sample:
    disk_bytes: int
    memory_bytes: float
    processor_s: float
    client_processor_s: float


def measure_disk_bytes(folder):
    """Return the size of a node's files, without the block that NATS is filling: it rises and falls too slowly."""
    sizes = {}
    for parent, _, names in os.walk(folder):  # unlike `rglob`, it skips a folder that the node has just removed
        for file in (Path(parent, name) for name in names):
            with suppress(FileNotFoundError):
                sizes[file] = file.stat().st_size
    blocks = {int(file.stem): size for file, size in sizes.items() if file.match(f"{STREAM}/msgs/*.blk")}
    return sum(sizes.values()) - (min(blocks[max(blocks)], NATS_BLOCK_BYTES) if blocks else 0)


def take_sample(node, http):
    def read_metric(name):
        return http.get(f"/actuator/metrics/{name}").json()["measurements"][0]["value"]

    disk_bytes = measure_disk_bytes(node.folder)
    memory_bytes = read_metric("process.memory.rss")
    with suppress(FileNotFoundError):  # Linux reclaims the pages of libraries over time, which would hide a leak
        status = Path(f"/proc/{json.loads((node.folder / 'ready.json').read_text())['pid']}/status").read_text()
        memory_bytes = 1024 * int(re.search(r"RssAnon:\s*(\d+)", status)[1])
    spilled_bytes = http.post("/purge").raise_for_status().json()
    return Sample(disk_bytes, memory_bytes + spilled_bytes, read_metric("process.cpu.time"), time.process_time())


def draw_commit(draw, branch):
    """Return a commit that leaves the number of rows as it is."""
    row = {"id": draw.randrange(KEYS), "tag": f"tag {draw.randrange(50)}", "amount": 1}
    changes = [{"table": "plans", "rows": [row]}]
    if draw.random() < 0.2:
        changes += [{"table": "events", "where": {"id": row["id"]}}, {"table": "events", "rows": [row]}]
    return {"changes": changes, "branch": branch}


def run_scenario(http, draw, number):
    """Make the commits of one scenario and those of master around it. Every other one follows master."""
    name = f"scenario-{number}"
    follows = number % 2 == 0
    http.post("/database/branches", json={"name": name, "follow": follows}).raise_for_status()
    for at in range(COMMITS // SCENARIOS):
        response = http.post("/commit", json=draw_commit(draw, name if at < 5 else "master"))
        assert response.is_success, f"{name}, after {response.elapsed}: {response.text}"
        if at == 4 and not follows:
            http.post(f"/database/branches/{name}/fast-forward", json={}).raise_for_status()
    assert read_total(http, branch=name) == read_total(http, "events") == KEYS
    http.delete(f"/database/branches/{name}").raise_for_status()


@pytest.mark.soak
@pytest.mark.parametrize("names", ["a", "abc"])
def test_disk_memory_and_the_time_of_a_commit_level_off(tmp_path, monkeypatch, names):
    monkeypatch.setenv("ARROW_DEFAULT_MEMORY_POOL", "system")  # its own allocator takes 2 MB at a time, which is 1 %
    settings = configure(names) | {"cluster": {"id": "plans"}}
    settings["server"] = {"answer-cache": "50kB"}
    settings["management"]["endpoints"] = {"web": {"exposure": {"include": "*"}}}
    with cluster(tmp_path) as nodes, ExitStack() as stack:
        clients = {}
        for name in names:
            (tmp_path / name).mkdir()
            save(tmp_path / name, settings)
            shutil.copy(committing.__file__, tmp_path / name)
            (tmp_path / name / "main.py").write_text(MAIN)
            peers = ("--peer", nodes["a"].url) if clients else ()
            node = nodes.start(name, "main:app", *peers).ready()
            clients[node] = stack.enter_context(httpx.Client(base_url=node.url, timeout=90, trust_env=False))
        http = clients[node]
        for table in ("plans", "events"):
            write(http, [{"id": id_, "amount": 1} for id_ in range(KEYS)], table)
        draw = Random(1)
        samples = {node: [] for node in clients}
        for number in range(SCENARIOS):
            if entries := {0: WARM_UP_ENTRIES, SCENARIOS // PERIODS: COMPACT_ENTRIES}.get(number):
                for client in clients.values():
                    client.post("/compaction", params={"entries": entries}).raise_for_status()
            run_scenario(http, draw, number)
            for node, client in clients.items():
                samples[node].append(take_sample(node, client))
    growing = []
    for node, own in samples.items():
        length = SCENARIOS // PERIODS
        periods = [own[start : start + length] for start in range(0, SCENARIOS, length)]
        disk_mb = [mean(sample.disk_bytes for sample in period) / 1e6 for period in periods]
        memory_mb = [mean(sample.memory_bytes for sample in period) / 1e6 for period in periods]
        commit_ms = [1e3 * PERIODS / COMMITS * (period[-1].processor_s - period[0].processor_s) for period in periods]
        client_s = [period[-1].client_processor_s - period[0].client_processor_s for period in periods]
        client_ms = [1e3 * PERIODS / COMMITS * seconds for seconds in client_s]
        relative_time = [of_node / of_client for of_node, of_client in zip(commit_ms, client_ms, strict=True)]
        figures = {"disk": disk_mb, "memory": memory_mb, "time": relative_time, "ms per commit": commit_ms}
        print(node.name, {what: [round(value, 1) for value in means] for what, means in figures.items()})
        growth = {what: means[-1] / means[2] for what, means in figures.items()}
        growing += [(node.name, what) for what, limit in GROWTH_MAX.items() if growth[what] > limit]
    assert not growing
