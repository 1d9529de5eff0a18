"""A node under load: readers who do not wait for each other while rows come in, and clients who are not patient."""

from __future__ import annotations

import asyncio
import contextlib
import json
import random
import re
import sys
import time
from collections import Counter
from pathlib import Path

import httpx
import pytest

from benchmarks.readers import BUCKETS, CELLS, Load, made
from tests.acceptance.processes import running

BASE_PER_CELL = 1_000
BATCH_PER_CELL = 80
ROWS_PER_S = 100_000
CAPACITY_S = 3.0
LOADED_S = 10.0

CLIENTS = 200
BRANCHES = 8
"""At a time: a database has no more than 16."""
RETRIES = 100
ROUNDS = 3
GROWTH_MAX = 1.15
"""How much more memory the last round may leave than the second; the first one uses everything for the first time."""


@pytest.mark.acceptance
def test_eight_readers_see_whole_versions_only_while_a_hundred_thousand_rows_per_second_come_in(tmp_path: Path) -> None:
    """Each result has the sums of its version, wherever it comes from: rows, aggregates, cached results.

    Nothing but 429 goes wrong, and what was acknowledged outlives a kill -9.
    """
    made(tmp_path, BASE_PER_CELL, "auto")
    # Nobody reads the node's output until its end; a line for each request would fill the pipe and stop it.
    with running(tmp_path, "--server.access-log=false", "--olap.aggregates.min-rows=0") as node:
        load = Load(int(node.url.rpartition(":")[2]), BASE_PER_CELL, BATCH_PER_CELL)
        rate = load.capacity(CAPACITY_S) / 2
        with load.writing(ROWS_PER_S / (BATCH_PER_CELL * CELLS)):
            answered = len(load.read(rate, LOADED_S))
    assert load.failed == []
    assert load.torn() == []
    assert answered + load.refused >= int(rate * LOADED_S)
    assert load.versions == sorted(set(load.versions))
    assert load.versions
    (tmp_path / ".app" / "ready.json").unlink()
    with running(tmp_path) as again:
        answer = again.query("load", measures=["lines", "quantity"], levels=["channel"]).json()
    assert answer["rows"] == load.expected(range(BUCKETS), commits=len(load.versions))


class Impatience:
    """Clients who ask and go away, give a response no time, commit rows, and try things out in branches.

    Attributes:
        answers: how often each status came, by what was asked.
        wrong: the responses that nobody expects, in words.
    """

    def __init__(self, url: str) -> None:
        self.answers: Counter[tuple[str, int]] = Counter()
        self.wrong: set[str] = set()
        self._url = url
        self._branches = asyncio.Semaphore(BRANCHES)

    async def last(self, seconds: float) -> None:
        """Let all clients do what they do for so long, then finish."""
        until, self._branches = time.monotonic() + seconds, asyncio.Semaphore(BRANCHES)
        limits = httpx.Limits(max_connections=CLIENTS)
        async with httpx.AsyncClient(base_url=self._url, timeout=60, limits=limits) as http:
            await asyncio.gather(*(self._live(http, number, until) for number in range(CLIENTS)))

    async def _live(self, http: httpx.AsyncClient, number: int, until: float) -> None:
        dice = random.Random(number)
        acts = [self._ask, self._ask, self._ask_in_a_hurry, self._leave, self._commit, self._branch]
        while time.monotonic() < until:
            await asyncio.sleep(dice.random())
            await dice.choice(acts)(http, dice, number)

    async def _ask(self, http: httpx.AsyncClient, dice: random.Random, _: int) -> None:
        await self._send(http, "query", "/cubes/load/query", _question(dice))

    async def _ask_in_a_hurry(self, http: httpx.AsyncClient, dice: random.Random, _: int) -> None:
        await self._send(http, "hurry", "/cubes/load/query", {**_question(dice), "timeout": "1ms"})

    async def _leave(self, http: httpx.AsyncClient, dice: random.Random, _: int) -> None:
        """Ask, and hang up before the response can be there."""
        body = json.dumps(_question(dice))
        _reader, writer = await asyncio.open_connection(http.base_url.host, http.base_url.port)
        head = (
            f"POST /cubes/load/query HTTP/1.1\r\nHost: {http.base_url.netloc.decode()}\r\nContent-Length: {len(body)}"
        )
        writer.write(f"{head}\r\n\r\n{body}".encode())
        await writer.drain()
        await asyncio.sleep(dice.random() / 50)
        writer.close()
        with contextlib.suppress(OSError):
            await writer.wait_closed()

    async def _commit(self, http: httpx.AsyncClient, _: random.Random, number: int) -> None:
        """Put a row in and take it away again: what is there stays as much as it was."""
        rows = [{"bucket": 1_000 + number, "channel": "test", "quantity": 1, "price": 1.0}]
        await self._send(http, "commit", "/database/tables/sales/rows", rows)
        await self._send(http, "delete", "/database/tables/sales/delete", {"where": {"bucket": 1_000 + number}})

    async def _branch(self, http: httpx.AsyncClient, dice: random.Random, number: int) -> None:
        async with self._branches:
            await self._try_out(http, dice, f"client-{number}")

    async def _try_out(self, http: httpx.AsyncClient, dice: random.Random, name: str) -> None:
        if await self._send(http, "branch", "/database/branches", {"name": name}) == httpx.codes.OK:
            rows = [{"bucket": 1, "channel": "test", "quantity": 1, "price": 1.0}]
            await self._send(http, "branch", f"/database/tables/sales/rows?branch={name}", rows)
            await self._send(http, "branch", "/cubes/load/query", {**_question(dice), "branch": name})
            for _ in range(RETRIES):
                if await self._send(http, "branch", f"/database/branches/{name}", None) == httpx.codes.OK:
                    break
                await asyncio.sleep(0.1)

    async def _send(self, http: httpx.AsyncClient, kind: str, path: str, body: object) -> int:
        answer = await (http.delete(path) if body is None else http.post(path, json=body))
        self.answers[kind, answer.status_code] += 1
        if answer.status_code not in (200, 429, 504):
            self.wrong.add(f"{path}: {answer.status_code} {answer.text[:300]}")
        return answer.status_code


def _question(dice: random.Random) -> dict[str, object]:
    levels = dice.choice([[], ["channel"], ["bucket"], ["channel", "bucket"]])
    return {"measures": ["lines", "quantity"], "levels": levels, "where": {"bucket": {"from": dice.randrange(BUCKETS)}}}


def resident_mb(pid: int) -> float:
    """Return the memory that a process has of its own."""
    status = Path(f"/proc/{pid}/status").read_text()
    found = re.search(r"RssAnon:\s+(\d+) kB", status)
    assert found is not None
    return int(found[1]) / 1024


@pytest.mark.acceptance
@pytest.mark.skipif(sys.platform != "linux", reason="reads memory from /proc")
def test_two_hundred_impatient_clients_break_nothing(tmp_path: Path, pytestconfig: pytest.Config) -> None:
    """Clients that cannot be served get 429 or 504, and what they leave behind takes no memory."""
    made(tmp_path, BASE_PER_CELL, "auto")
    seconds, memory = pytestconfig.getoption("--impatient-seconds") / ROUNDS, []
    # A large cache fills for minutes, which would look like a leak.
    quiet = ["--server.access-log=false", "--logging.level.root=ERROR", "--server.answer-cache=2MB"]
    with running(tmp_path, *quiet) as node:
        clients = Impatience(node.url)
        for _ in range(ROUNDS):
            asyncio.run(clients.last(seconds))
            memory.append(resident_mb(node.process.pid))
        assert node.get("/actuator/health").json()["status"] == "UP"
        assert node.get("/database/branches").json()["branches"][1:] == []
    print(f"memory {[round(each) for each in memory]} MB, answers {dict(clients.answers)}")
    assert clients.wrong == set()
    assert {kind for kind, status in clients.answers if status == httpx.codes.OK} >= {"query", "commit", "branch"}
    assert memory[-1] <= memory[1] * GROWTH_MAX, memory
