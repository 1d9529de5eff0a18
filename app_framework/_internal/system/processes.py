"""Child processes that end with this process, even if it is killed."""

from __future__ import annotations

import asyncio
import os
import signal
import subprocess
import sys
import threading
from collections.abc import Sequence
from concurrent.futures import Future
from contextlib import ExitStack
from pathlib import Path
from typing import Any

if sys.platform == "win32":
    from app_framework._internal.system import windows

CAN_RELOAD = hasattr(signal, "SIGHUP")
"""Whether a child can be asked to read its configuration again."""

_SHELL = Path("/bin/sh")
_SHELL_GUARD = "trap '' HUP; read _; kill -TERM 0"
_PYTHON_GUARD = "import os, signal as s; s.signal(s.SIGHUP, s.SIG_IGN); os.read(0, 1); os.kill(0, s.SIGTERM)"
_guards: set[subprocess.Popen[bytes]] = set()


class ChildProcess(subprocess.Popen[bytes]):
    """A process that ends with this one. Ctrl+C does not reach it, so that this one can stop it in order.

    On Unix, it is in the process group of a *guard*, which reads a pipe from this process. When the pipe closes, the
    guard sends SIGTERM to its group. On Windows, it is in a job object.

    Args:
        command: the program and its arguments.
        locks: locked files, which stay locked until the process has ended.
        options: further arguments of `Popen`.
    """

    def __init__(self, command: Sequence[str], *, locks: Sequence[int] = (), **options: Any) -> None:
        with ExitStack() as held:
            if sys.platform == "win32":
                for lock in locks:
                    held.callback(os.close, os.dup(lock))
                options["creationflags"] = subprocess.CREATE_NEW_PROCESS_GROUP
            else:
                options |= {"process_group": _start_guard(held), "pass_fds": locks}
            super().__init__(command, stdin=subprocess.DEVNULL, **options)
            held.callback(self.kill)
            if sys.platform == "win32":
                held.enter_context(windows.tie_process(self.pid))
            self._end: Future[int] = Future()
            self._end.set_running_or_notify_cancel()  # so that a waiter cannot cancel it for the others
            threading.Thread(target=self._watch, args=(held.pop_all(),), name="child process", daemon=True).start()

    async def wait_for_exit(self) -> int:
        """Return the exit code when the process has ended, on the event loop of any thread."""
        return self.wait() if self.poll() is not None else await asyncio.wrap_future(self._end)

    def request_stop(self) -> None:
        """Ask the process to stop. On Windows that needs a console; without one, the process is killed."""
        if sys.platform == "win32":
            try:
                self.send_signal(signal.CTRL_BREAK_EVENT)
            except OSError:
                self.kill()
        else:
            self.terminate()

    def request_reload(self) -> None:
        """Ask the process to read its configuration again."""
        self._send_unix_signal("SIGHUP", "reloaded")

    def pause(self) -> None:
        """Give the process no time until `resume`."""
        self._send_unix_signal("SIGSTOP", "paused")

    def resume(self) -> None:
        """Let a paused process continue."""
        self._send_unix_signal("SIGCONT", "resumed")

    def _send_unix_signal(self, name: str, effect: str) -> None:
        if not hasattr(signal, name):
            raise NotImplementedError(f"a process cannot be {effect} on Windows, which has no {name}. Use WSL for this")
        self.send_signal(getattr(signal, name))

    def _watch(self, held: ExitStack) -> None:
        with held:
            code = self.wait()
        self._end.set_result(code)


def is_running(pid: int) -> bool:
    """Return whether a process of this user exists."""
    if sys.platform == "win32":  # there, the signal 0 is Ctrl+C
        return windows.is_running(pid)
    else:
        try:
            os.kill(pid, 0)
        except OSError:
            return False
        return True


def _start_guard(held: ExitStack) -> int:
    """Start a guard, and return its process group. A shell survives `killall python`, but some images have none."""
    command = [str(_SHELL), "-c", _SHELL_GUARD] if _SHELL.exists() else [sys.executable, "-ISc", _PYTHON_GUARD]
    nowhere = subprocess.DEVNULL
    guard = subprocess.Popen(command, bufsize=0, stdin=subprocess.PIPE, stdout=nowhere, stderr=nowhere, process_group=0)  # noqa: S603
    _guards.add(held.enter_context(guard))
    held.callback(_guards.discard, guard)
    held.callback(guard.kill)
    return guard.pid


def _close_inherited_pipes() -> None:
    """Keep a fork, such as a worker of `multiprocessing`, from holding the pipes open after its parent has ended."""
    for guard in _guards:
        assert guard.stdin is not None
        guard.stdin.close()


if sys.platform != "win32":
    os.register_at_fork(after_in_child=_close_inherited_pipes)
