"""A feed or a backup that moves to another replica notices numbers that a restored node has used twice."""

from __future__ import annotations

from contextlib import closing
from pathlib import Path

import pytest

from app_framework.documents.errors import OutdatedReplicaError
from app_framework.documents.model.change_vector import EMPTY, ChangeVector
from app_framework.documents.model.restarts import NO_RESTARTS
from app_framework.documents.storage.database_file import DatabaseFile, Page

RESTARTED = NO_RESTARTS.add("C-k9", after=4, now_ms=1_000)
STATES = {"before": (4, NO_RESTARTS), "lost": (7, NO_RESTARTS), "new": (6, RESTARTED)}


@pytest.mark.parametrize("first", STATES)
@pytest.mark.parametrize("second", STATES)
def test_a_reader_begins_again_only_between_two_histories(tmp_path: Path, first: str, second: str) -> None:
    def read(log: str, state: str, cursors: dict[str, int], seen: ChangeVector) -> tuple[dict[str, int], ChangeVector]:
        end, restarts = STATES[state]
        with closing(DatabaseFile.create(tmp_path / f"{log}.db", log=log)) as file:
            with file.transaction():
                file.apply(Page("C-k9", end, EMPTY.advance("C-k9", end), (), restarts))
            with file.changes(cursors, seen) as page:
                return page.advance(cursors), seen.merge(page.seen)

    position = read("A-x1", first, {}, EMPTY)
    if {first, second} == {"lost", "new"}:
        with pytest.raises(OutdatedReplicaError):
            read("B-y2", second, *position)
    else:
        assert read("B-y2", second, *position)[1]["C-k9"] == max(STATES[first][0], STATES[second][0])
