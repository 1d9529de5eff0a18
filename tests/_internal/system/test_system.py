"""What macOS and Windows need, as far as Unix can show it. `make test-windows` shows more."""

from __future__ import annotations

import asyncio
import errno
import fcntl
import os
import signal
import sqlite3
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from pathlib import Path
from unittest.mock import Mock

import pytest
from starlette.types import Scope

from app_framework._internal.files.disk import replace_file
from app_framework._internal.system import sockets
from app_framework._internal.system.durability import set_synchronous
from app_framework._internal.system.processes import ChildProcess, is_running
from app_framework.web.studio.assets import Assets

KILLED_PARENT = """
import os, pathlib, sys
from app_framework._internal.system import processes
processes._SHELL = pathlib.Path(sys.argv[1])
processes.ChildProcess(["sleep", "60"])
if os.fork() == 0:  # a worker that outlives its parent
    os.close(1)
    os.read(0, 1)
os.kill(os.getpid(), 9)
"""


@pytest.mark.slow
@pytest.mark.parametrize("shell", ["/bin/sh", "/missing"])
def test_a_child_ends_with_its_killed_parent(shell: str) -> None:
    """The output ends when the child, which has inherited it, does."""
    reading, writing = os.pipe()
    with os.fdopen(reading) as of_worker, os.fdopen(writing, "w"):
        command = [sys.executable, "-c", KILLED_PARENT, shell]
        done = subprocess.run(command, stdin=of_worker, stdout=subprocess.PIPE, timeout=30, check=False)
    assert done.returncode == -signal.SIGKILL


def test_a_child_outlives_the_thread_that_started_it_and_leaves_no_guard() -> None:
    with ThreadPoolExecutor() as pool:
        child = pool.submit(ChildProcess, ["sleep", "60"]).result()
    guard = os.getpgid(child.pid)

    async def kill() -> int:
        asyncio.get_running_loop().call_soon(child.kill)
        return await child.wait_for_exit()

    assert asyncio.run(kill()) == -signal.SIGKILL
    assert not is_running(guard)


def test_a_pause_is_refused_without_its_signal(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delattr(signal, "SIGSTOP")
    with ChildProcess(["true"]) as child, pytest.raises(NotImplementedError, match="cannot be paused on Windows"):
        child.pause()


def test_a_child_on_windows_is_recognized_by_its_token(monkeypatch: pytest.MonkeyPatch) -> None:
    program = """
import socket, sys
from app_framework._internal.system.sockets import connect_to_parent
sys.platform, port = "win32", int(sys.argv[1])
socket.create_connection(("127.0.0.1", port)).sendall(b"another program")
connect_to_parent(port).sendall(b"child")
"""
    monkeypatch.setattr(sockets, "sys", Mock(platform="win32"))
    monkeypatch.setattr(subprocess, "CREATE_NEW_PROCESS_GROUP", 0, raising=False)
    for code, expected in ((program + "import time; time.sleep(60)", b"child"), ("", b"")):
        child, connection = sockets.start_connected(lambda port, code=code: [sys.executable, "-c", code, str(port)])
        with child, connection:
            received = connection.recv(5)
            child.kill()
        assert received == expected


@pytest.fixture
def full_sync(monkeypatch: pytest.MonkeyPatch) -> Mock:
    monkeypatch.setattr(fcntl, "F_FULLFSYNC", 51, raising=False)
    monkeypatch.setattr(fcntl, "fcntl", call := Mock())
    return call


def test_a_file_and_its_folder_pass_the_cache_of_the_drive(full_sync: Mock, tmp_path: Path) -> None:
    replace_file(tmp_path / "file", b"new")
    assert [call.args[1] for call in full_sync.mock_calls] == [51, 51]


def test_fsync_replaces_an_unsupported_full_sync_but_no_failed_one(
    full_sync: Mock, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(os, "fsync", fsync := Mock())
    full_sync.side_effect = OSError(errno.ENOTSUP, "a network drive")
    replace_file(tmp_path / "file", b"old")
    assert fsync.call_count == 2
    full_sync.side_effect = OSError(errno.EIO, "a broken drive")
    with pytest.raises(OSError, match="broken"):
        replace_file(tmp_path / "file", b"new")
    assert (tmp_path / "file").read_bytes() == b"old"


def test_sqlite_passes_the_cache_of_the_drive() -> None:
    with closing(sqlite3.connect(":memory:")) as connection:
        set_synchronous(connection, "FULL")
        assert connection.execute("PRAGMA fullfsync").fetchone() == (1,)


def test_the_host_does_not_choose_the_media_type_of_a_script(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("starlette.responses.guess_type", lambda _: ("text/plain", None))
    (tmp_path / "own.js").touch()
    request: Scope = {"method": "GET", "headers": []}
    response = asyncio.run(Assets((tmp_path,)).get_response("own.js", request))
    assert response.headers["content-type"] == "text/javascript; charset=utf-8"
