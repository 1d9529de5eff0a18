"""PostgreSQL's own client."""

from __future__ import annotations

import os
import shutil
import subprocess

import pytest


def psql(url: str, *commands: str) -> str:
    if shutil.which("psql") is None:
        pytest.skip("needs psql: apt-get install postgresql-client")
    options = [word for command in commands for word in ("-c", command)]
    done = subprocess.run(
        ["psql", "-X", url, "-v", "VERBOSITY=verbose", *options],
        capture_output=True,
        text=True,
        env={**os.environ, "PGPASSWORD": "-", "PGTZ": "Europe/Vienna"},
        check=False,
        timeout=60,
    )
    return done.stdout + done.stderr
