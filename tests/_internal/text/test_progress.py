"""A line that shows progress: on terminals only, and never between other lines."""

from __future__ import annotations

import io
import logging
import sys
import time

import pytest

from app_framework._internal.text import progress
from app_framework.boot.management.logs import _ConsoleHandler
from tests._internal.text.terminal import Terminal


def terminal_of(monkeypatch: pytest.MonkeyPatch) -> Terminal:
    """Return a terminal in the place of standard error, which pytest replaces between a fixture and its test."""
    found = Terminal()
    monkeypatch.setattr(sys, "stderr", found)
    monkeypatch.setattr(progress, "FIRST_S", 0.001)
    monkeypatch.setattr(progress, "INTERVAL_S", 0.001)
    monkeypatch.setenv("COLUMNS", "40")
    return found


def until(terminal: Terminal, text: str) -> None:
    end_s = time.monotonic() + 30
    while text not in terminal.screen[-1]:
        assert time.monotonic() < end_s, terminal.screen
        time.sleep(0.001)


def test_a_long_task_shows_a_line_that_disappears(monkeypatch: pytest.MonkeyPatch) -> None:
    terminal = terminal_of(monkeypatch)
    with progress.progress("Reading \x1b[31mdata.csv"):
        until(terminal, "Reading ?[31mdata.csv, 0 s")
    assert terminal.screen == [""]


def test_a_log_record_takes_the_place_of_the_line(monkeypatch: pytest.MonkeyPatch) -> None:
    """The line then continues below it, and is no wider than the terminal."""

    class SlowMessage:
        def __str__(self) -> str:
            time.sleep(50 * progress.INTERVAL_S)  # the line is due again meanwhile
            return "a record"

    terminal = terminal_of(monkeypatch)
    with progress.progress("x" * 100):
        until(terminal, "x" * 39)
        _ConsoleHandler().emit(logging.LogRecord("a", logging.INFO, "", 0, SlowMessage(), None, None))
        until(terminal, "x" * 39)
    assert terminal.screen == ["a record", ""]


def test_files_and_other_programs_get_nothing(monkeypatch: pytest.MonkeyPatch) -> None:
    written = io.StringIO()
    monkeypatch.setattr(sys, "stderr", written)
    with progress.progress("Reading"), progress.hide_progress():
        pass
    assert written.getvalue() == ""
