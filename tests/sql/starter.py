"""The starter `sql`, which the environment of the tests lacks."""

from __future__ import annotations

from app_framework.boot.starters import discover_starters
from app_framework.sql.autoconfigure import SqlAutoConfiguration
from app_framework.testing import ContextRunner


def add_sql_starter(runner: ContextRunner) -> ContextRunner:
    """Return a runner with the installed starters and this one."""
    installed = [each.target for each in discover_starters().auto_configurations]
    return runner.auto(*installed, SqlAutoConfiguration)
