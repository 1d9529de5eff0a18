"""The starter `sql`, which the environment of the tests lacks."""

from __future__ import annotations

from pathlib import Path

from app_framework.boot.starters import discover_starters
from app_framework.sql.autoconfigure import SqlAutoConfiguration
from app_framework.testing import ContextRunner
from benchmarks.applications.installation import announce_starter


def add_sql_starter(runner: ContextRunner) -> ContextRunner:
    """Return a runner with the installed starters and this one."""
    installed = [each.target for each in discover_starters().auto_configurations]
    return runner.auto(*installed, SqlAutoConfiguration)


def install_sql_starter(folder: Path) -> dict[str, str]:
    """Return the environment variables with which a process finds this starter in a folder."""
    announce_starter(Path(__file__).parents[2] / "starters" / "sql", folder)
    return {"PYTHONPATH": str(folder)}
