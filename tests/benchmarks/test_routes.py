"""The benchmark of routes compares equal applications on the same event loop."""

import sys
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

import pytest

from benchmarks.applications import routes
from benchmarks.applications.instructions import has_valgrind
from benchmarks.processes import Served, served

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="only Linux shows the work of other processes")


@pytest.mark.processes
def test_both_sides_run_on_the_named_loop(loop_name: str, monkeypatch: pytest.MonkeyPatch) -> None:
    loads_uvloop = []

    @contextmanager
    def serve_and_inspect(command: Sequence[str], path: str) -> Iterator[Served]:
        with served(command, path) as server:
            loads_uvloop.append("/uvloop/" in Path(f"/proc/{server.pid}/maps").read_text())
            yield server

    monkeypatch.setattr(routes, "served", serve_and_inspect)
    monkeypatch.setattr(routes, "FRAMEWORKS", {"FastAPI": "fastapi"})
    monkeypatch.setattr(routes, "TIMED_EACH", 1)
    with routes.compare_with_frameworks(loop_name) as cases:
        assert [[*case.references] for case in cases] == [[f"FastAPI, both on {loop_name}"]] * 3
    assert loads_uvloop == [loop_name == "uvloop"] * 2


def test_a_missing_valgrind_is_named(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    monkeypatch.setenv("PATH", str(tmp_path))
    messages: list[str] = []
    assert not has_valgrind()
    assert routes.compare_instructions(1, messages.append) == []
    assert "needs valgrind" in messages[0]
