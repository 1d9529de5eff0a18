"""Where threads inherit context variables, the thread of a pool does not keep the user who started it."""

from __future__ import annotations

import subprocess
import sys

import pytest

SCRIPT = """
from concurrent.futures import ThreadPoolExecutor
from contextvars import ContextVar, copy_context

from app_framework._internal.current_user import CURRENT_USER, acting_as

(other := ContextVar("other")).set("inherited")
with ThreadPoolExecutor(1) as pool:
    with acting_as("ana"):
        print(pool.submit(other.get).result(), CURRENT_USER.get())
    with acting_as("gus"):
        print(pool.submit(CURRENT_USER.get).result().name, pool.submit(copy_context().run, CURRENT_USER.get).result())
"""


@pytest.mark.processes
def test_a_thread_inherits_everything_but_the_user() -> None:
    command = [sys.executable, "-X", "thread_inherit_context=1", "-c", SCRIPT]
    assert subprocess.check_output(command, text=True).split() == ["inherited", "ana", "UNKNOWN", "gus"]
