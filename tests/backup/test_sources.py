"""The data of any component takes part in backups, through the public `BackupSource`."""

from datetime import timedelta
from zoneinfo import ZoneInfo

import pytest
from click.testing import CliRunner

from app_framework.backup import BackupContent, BackupSource
from app_framework.backup.retention import Retention
from app_framework.backup.schedule import BackupSchedule
from app_framework.cli.program import program
from app_framework.database.autoconfigure import DatabaseAutoConfiguration
from app_framework.testing import ContextRunner
from app_framework.web.autoconfigure import WebAutoConfiguration

WEB = ContextRunner(auto=[WebAutoConfiguration]).properties({"server.port": 0})


class Journals(BackupSource):
    """Texts that only grow."""

    kind = "journals"

    def __init__(self, texts=()):
        self.texts = dict(texts)

    async def list_names(self):
        return list(self.texts)

    async def write(self, name, position, path):
        text = self.texts[name]
        path.write_text(text[position["end"] if position else 0 :])
        return BackupContent({"end": len(text)}, {"letters": len(text)}, is_incremental=position is not None)

    async def can_restore(self, name):
        return name not in self.texts

    async def restore(self, name, files, facts):
        self.texts[name] = "".join(file.read_text() for file in files)

    @classmethod
    async def check(cls, name, files, facts):
        return ["it has a blot"] if any("#" in file.read_text() for file in files) else []


def call(command: str, node, *arguments):
    return CliRunner().invoke(program, [command, *map(str, arguments), "--url", node.addresses["http"]])


@pytest.mark.slow
def test_full_and_incremental_backups_are_checked_and_restored(tmp_path):
    old, new = Journals({"day book": "abc", "Überträge": "", "drafts": "x"}), Journals({"drafts": "kept"})
    (tmp_path / "photos" / "2026").mkdir(parents=True)
    with WEB.sources(old).run() as node:
        assert "3 letters" in call("backup", node, "--to", tmp_path).output
        old.texts["day book"] += "de"
        old.texts["drafts"] += "#"
        assert call("backup", node, "--to", tmp_path, "--incremental").exit_code == 0
        checked = call("backup", node, "check", tmp_path).output
    assert "incremental can be restored, 5 letters" in checked
    assert "journals/drafts: DAMAGED: it has a blot" in checked
    assert "photos" not in checked
    with WEB.sources(new).run() as node:
        assert "journals/drafts" in call("restore", node, tmp_path).output
    assert new.texts == {"day book": "abcde", "Überträge": "", "drafts": "kept"}


@pytest.mark.slow
@pytest.mark.parametrize("name", ["..", "a/b", "", "notes.unfinished"])
def test_a_name_that_is_not_one_folder_is_refused(tmp_path, name):
    with WEB.sources(Journals({name: "abc"})).run() as node:
        assert "is not a name for a backup" in call("backup", node, "--to", tmp_path / "to").output
    assert not (tmp_path / "to").exists()


def test_two_sources_of_one_kind_stop_the_start():
    class Diaries(Journals):
        pass

    assert "both back up the kind 'journals'" in WEB.sources(Journals(), Diaries()).fails().description


@pytest.mark.slow
def test_the_analytic_database_needs_no_documents(tmp_path):
    runner = ContextRunner(auto=[WebAutoConfiguration, DatabaseAutoConfiguration])
    with runner.properties({"server.port": 0, "database.tables.t.columns.x": "bigint"}).run() as node:
        assert call("backup", node, "--to", tmp_path).exit_code == 0
        assert "can be restored, 1 tables, 0 rows" in call("backup", node, "check", tmp_path).output


@pytest.mark.promise
def test_the_schedule_retains_backups_by_the_configured_periods_and_zone(tmp_path):
    periods = {"keep": "1d", "keep-daily": "2d", "keep-weekly": "3d", "keep-monthly": "4d"}
    settings = {"server.enabled": False, "backup": {"to": str(tmp_path), "zone": "Asia/Tokyo", **periods}}
    with WEB.sources(Journals()).properties(settings).run() as node:
        assert node[BackupSchedule]._retention == Retention(*map(timedelta, (1, 2, 3, 4)), ZoneInfo("Asia/Tokyo"))
