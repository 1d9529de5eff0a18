"""Daily log files on a clock that jumps."""

from __future__ import annotations

import logging
from contextlib import closing
from datetime import UTC, datetime
from pathlib import Path

import time_machine

from app_framework.boot.management.logs import _DailyFile


def test_a_wrong_year_deletes_no_file_and_does_not_end_the_rotation(tmp_path: Path) -> None:
    with (
        time_machine.travel(datetime(2001, 3, 1, tzinfo=UTC), tick=False) as clock,
        closing(_DailyFile(tmp_path / "audit.log", days=30)) as handler,
    ):
        for year, day in ((2001, 1), (2002, 1), (2001, 2), (2001, 3)):
            clock.move_to(datetime(year, 3, day, 12, tzinfo=UTC))
            handler.emit(logging.makeLogRecord({"msg": f"{year}-{day}"}))
    found = [each.read_text().split() for each in sorted(tmp_path.iterdir())]
    assert found == [["2001-3"], ["2001-1"], ["2002-1", "2001-2"]]


def test_a_day_that_comes_twice_keeps_its_lines(tmp_path: Path) -> None:
    with (
        time_machine.travel(datetime(2001, 3, 1, tzinfo=UTC), tick=False) as clock,
        closing(_DailyFile(tmp_path / "audit.log", days=30)) as handler,
    ):
        for number, day in enumerate((1, 9, 1, 2, 3)):
            clock.move_to(datetime(2001, 3, day, 12, tzinfo=UTC))
            handler.emit(logging.makeLogRecord({"msg": number}))
    assert [each.read_text().split() for each in sorted(tmp_path.iterdir())] == [["4"], ["0"], ["1", "2", "3"]]
