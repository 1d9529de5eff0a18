"""Lines of `af shell` that need no node."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest

from app_framework.cli.commands.shell import _reader
from app_framework.cli.connection import Connection
from app_framework.cli.failures import CommandError
from app_framework.cli.query_words import definitions
from app_framework.cli.shell.documents import query_of
from app_framework.cli.shell.entries import Entries
from app_framework.cli.shell.interpreter import Shell

TABLE: Any = None


def test_an_upper_and_a_lower_bound_go_together() -> None:
    assert query_of(["Users", "Age>=18", "Age<=20"])["where"] == {"Age": {"from": 18, "to": 20}}


@pytest.mark.parametrize("conditions", [["Age>=18", "Age=20"], ["Age=20", "Age!=18"], ["Age>=18", "Age!=20"]])
def test_conditions_that_cannot_be_combined_are_refused(conditions: list[str]) -> None:
    """They would have become another query."""
    with pytest.raises(CommandError, match="The conditions of 'Age' cannot be combined"):
        query_of(["Users", *conditions])


def test_a_second_definition_that_cannot_be_read_is_refused() -> None:
    with pytest.raises(CommandError, match="is not a measure"):
        definitions(["part={share: flights}", "part={share: "])


def test_a_number_with_two_signs_is_refused() -> None:
    with pytest.raises(CommandError, match="'--5' is not an integer"):
        list(Entries(TABLE).add(["stock", "--5"]))


def test_tags_without_a_key_are_refused() -> None:
    with pytest.raises(CommandError, match="'tag' takes a key"):
        list(Entries(TABLE).tag([]))


@pytest.mark.slow
def test_the_shell_works_without_a_file_for_its_history(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """As in a container whose user has no home folder."""
    (tmp_path / "file").touch()
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path / "file"))
    assert callable(_reader(Shell(Connection())))
