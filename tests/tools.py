"""Programs that some tests need, and that `make test` does without.

`SUITE_TOOLS=required` fails a test whose tool is missing, instead of skipping it. `SUITE_TOOLS=hidden` finds no servers
outside of PATH, so that a short PATH imitates a new machine.
"""

from __future__ import annotations

import os
import shutil

import pytest

MODE = os.environ.get("SUITE_TOOLS", "")
if MODE not in {"", "required", "hidden"}:
    raise pytest.UsageError(f"SUITE_TOOLS must be 'required' or 'hidden', not {MODE!r}")

SERVER_FOLDERS = [] if MODE == "hidden" else ["/usr/sbin"]
"""Debian installs servers outside of an ordinary user's PATH."""


def find_server(name: str) -> str | None:
    """Return the path of a server's program, or None if it is not installed."""
    return shutil.which(name, path=os.pathsep.join([*os.get_exec_path(), *SERVER_FOLDERS]))
