"""An application under another ASGI server and with its own log handler, against plain FastAPI with the same two."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator, Sequence
from functools import partial

from benchmarks.comparison import Case
from benchmarks.machine import read_processor_time_s
from benchmarks.processes import Served, python, served
from benchmarks.wire import KeepAlive

SETTINGS = ("APP_SERVER_ACCESSLOG=false", "APP_SHOP_KEY=a-secret-that-the-log-has-to-mask-0123456789")
# The name, the title and the path of each case, and the requests of a sample.
WORK = (
    *(
        (f"hosted-{count}", f"Response with {count:,} rows under uvicorn", f"/articles/{count}", 100)
        for count in (100, 1_000)
    ),
    *(
        (f"own-log-{count}", f"{count:,} log lines through a handler of the application", f"/log/{count}", 1)
        for count in (1_000, 10_000)
    ),
)


@contextlib.contextmanager
def compare_hosted() -> Iterator[Sequence[Case]]:
    """Yield the comparisons of the processor time of two servers."""
    with _serve("create_application") as ours, _serve("create_plain") as plain:
        cases = []
        for name, title, path, requests in WORK:
            if _read_body(ours, path) != _read_body(plain, path):
                raise RuntimeError(f"{title}: the responses differ")
            references = {"FastAPI under uvicorn": partial(_time_request_ms, plain, path, requests)}
            own = partial(_time_request_ms, ours, path, requests)
            cases.append(Case(name, f"{title}, processor time", own, references))
        yield cases


def _serve(factory: str) -> contextlib.AbstractContextManager[Served]:
    options = ["--factory", "--port={port}", "--no-access-log", "--loop=asyncio"]
    command = python("-m", "uvicorn", f"benchmarks.subjects.hosted:{factory}", *options)
    return served(["env", *SETTINGS, *command], "/articles/1")


def _read_body(server: Served, path: str) -> bytes:
    with KeepAlive(server.port) as connection:
        return connection.get(path).body


def _time_request_ms(server: Served, path: str, requests: int) -> float:
    with KeepAlive(server.port) as connection:
        before_s = read_processor_time_s(server.pid)
        for _ in range(requests):
            connection.get(path)
        return (read_processor_time_s(server.pid) - before_s) * 1000 / requests
