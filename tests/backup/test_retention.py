"""Which backups count and which expire: with wrong clocks, several installations and earlier releases."""

from __future__ import annotations

import json
import random
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from pathlib import Path
from zoneinfo import ZoneInfo

import pytest

from app_framework.backup import BackupContent
from app_framework.backup.choice import choose_installation
from app_framework.backup.errors import UnclearInstallationError
from app_framework.backup.installation import Installation
from app_framework.backup.labels import TIME, Label
from app_framework.backup.repository import Backup, BackupRepository
from app_framework.backup.retention import Retention
from app_framework.backup.storage import open_storage

START = datetime(2026, 1, 1, tzinfo=UTC)
HOUR, DAY = timedelta(hours=1), timedelta(days=1)
ITEM = "databases", "Spade"
LOST, NEW = Installation("lost"), Installation("new")


def add(labels: list[Label], time: datetime, retention: Retention, period: timedelta, *, is_full: bool = True) -> Label:
    """Add a backup to a history, and remove the expired ones."""
    labels.append(new := Label(f"{time.strftime(TIME)[:-3]}Z-full", "" if is_full else labels[-1].id))
    for each in retention.find_expired(labels, lambda moment: moment + period - (moment - START) % period):
        labels.remove(each)
    return new


@pytest.mark.slow
def test_backups_thin_out_with_age() -> None:
    labels: list[Label] = []
    for number in range(4 * 151 + 1):
        add(labels, START + number * 6 * HOUR, Retention(DAY, 4 * DAY, 22 * DAY, 100 * DAY), 6 * HOUR)
    assert [each.id[5:13] for each in labels] == [
        *("03-01T00", "04-01T00", "05-01T00", "05-11T00", "05-18T00", "05-25T00", "05-29T00", "05-30T00"),
        *("05-31T00", "05-31T06", "05-31T12", "05-31T18", "06-01T00"),
    ]


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(10))
def test_no_clock_expires_a_backup_early_or_keeps_it_for_ever(seed: int) -> None:
    rng, offset = random.Random(seed), timedelta()
    labels: list[Label] = []
    made: list[Label] = []
    for hour in range(150):
        if rng.random() < 0.1 or hour >= 100:
            offset = rng.choice([0, 9, -9, 8760, -8760]) * HOUR * (hour < 100)
        time = START + hour * (HOUR + timedelta(milliseconds=1)) + offset
        made.append(add(labels, time, Retention(12 * HOUR), HOUR, is_full=hour % 4 == 0))
        assert set(made[-13:]) <= set(labels)
        assert {each.base for each in labels} <= {"", *(each.id for each in labels)}
    assert labels == made[-14:]


@pytest.mark.promise
@pytest.mark.parametrize("period", ["daily", "weekly", "monthly"])
@pytest.mark.parametrize(("zone", "midnight"), [("Asia/Tokyo", "05-31T15"), ("America/New_York", "06-01T04")])
def test_days_weeks_and_months_begin_at_midnight_in_the_zone(period: str, zone: str, midnight: str) -> None:
    """The first of June is a Monday."""
    labels: list[Label] = []
    retention = Retention(HOUR, **{period: 60 * DAY}, zone=ZoneInfo(zone))
    for hour in range(21):
        add(labels, datetime(2026, 5, 31, 12, tzinfo=UTC) + hour * HOUR, retention, HOUR)
    assert [label.id[5:13] for label in labels] == ["05-31T12", midnight, "06-01T07", "06-01T08"]


def make_labels(*offsets: timedelta) -> list[Label]:
    return [Label(f"{(START + offset).strftime(TIME)[:-3]}Z-full") for offset in offsets]


def list_retained(retention: Retention, labels: list[Label]) -> list[int]:
    """Return the places of the backups that remain under an hourly schedule."""
    expired = retention.find_expired(labels, lambda moment: moment + HOUR)
    return [place for place, label in enumerate(labels) if label not in expired]


@pytest.mark.promise
@pytest.mark.parametrize(
    ("hours", "retained"),
    [
        ([0, 1, 2, 3, 4, 5], [2, 3, 4, 5]),
        ([0, 1, 2, 3, 9000], [0, 1, 2, 3, 4]),
        ([0, 1, 2, 3, 4, 5, 6, 7, 0.5], [0, 1, 2, 3, 4, 5, 6, 7, 8]),
    ],
    ids=["steady", "outage", "clock set back"],
)
def test_every_time_within_keep_can_be_restored(hours: list[float], retained: list[int]) -> None:
    labels = make_labels(*(hour * HOUR for hour in hours))
    assert list_retained(Retention(3 * HOUR), labels) == retained


@pytest.mark.promise
@pytest.mark.parametrize(("period", "spacing"), [("daily", DAY), ("weekly", 7 * DAY), ("monthly", 31 * DAY)])
def test_a_long_gap_ages_thinned_out_backups_by_two_of_their_intervals(period: str, spacing: timedelta) -> None:
    before = (number * spacing for number in range(6))
    after = (1000 * DAY + hour * HOUR for hour in range(4))
    retention = Retention(2 * HOUR, **{period: 4 * spacing + 4 * HOUR})
    assert list_retained(retention, make_labels(*before, *after)) == [3, 4, 5, 6, 7, 8, 9]


@pytest.mark.promise
def test_a_gap_among_monthly_backups_is_not_measured_by_the_daily_ones() -> None:
    labels = make_labels(*(day * DAY for day in (0, 31, 62, 93, 94, 95, 96)), 96 * DAY + HOUR)
    assert list_retained(Retention(HOUR, daily=2 * DAY, monthly=70 * DAY), labels) == [1, 2, 3, 5, 6, 7]


@pytest.mark.promise
@pytest.mark.parametrize(("knows_base", "retained"), [(True, [0, 2, 3, 4]), (False, [1, 2, 3, 4])])
def test_a_damaged_backup_retains_its_base_or_else_the_one_before(knows_base: bool, retained: list[int]) -> None:
    labels = make_labels(*(hour * HOUR for hour in range(5)))
    labels[2] = replace(labels[2], is_damaged=True, base=labels[0].id if knows_base else "")
    labels[3] = replace(labels[3], base=labels[2].id)
    assert list_retained(Retention(HOUR), labels) == retained


@pytest.fixture
def repository(tmp_path: Path) -> BackupRepository:
    return BackupRepository(open_storage(str(tmp_path)))


def write(repository: BackupRepository, by: Installation | None, day: float, database: str = "") -> Backup:
    """Make a backup; without an installation, as release 0.4 does."""
    view = repository.open_for(by) if by else repository
    with view.writing(*ITEM, incremental=True, now=START + day * DAY) as new:
        new.file.write_text("content")
        return view.finish(new, BackupContent({"id": database}, {"documents": 1}, is_incremental=True))


@pytest.mark.parametrize("wrong_day", [365, -365])
@pytest.mark.parametrize("earlier", [None, LOST], ids=["unlabelled", "labelled"])
def test_the_last_backup_is_the_newest_after_a_wrong_clock(
    repository: BackupRepository, wrong_day: int, earlier: Installation | None
) -> None:
    made = [write(repository, earlier, day) for day in (0, 1, wrong_day)]
    assert repository.find(*ITEM) == made[-1]
    made.append(write(repository, Installation("lost", is_upgraded=True), 3))
    assert made[-1].time == START + 3 * DAY
    assert repository.chain(repository.find(*ITEM)) == made
    assert [repository.find(*ITEM, until=START + day * DAY) for day in (1, 4)] == [made[1], made[3]]


def test_a_new_installation_leaves_unlabelled_backups_alone(repository: BackupRepository) -> None:
    write(repository, None, 0, "first")
    assert not write(repository, NEW, 1, "second").base
    labels = repository.open_for(NEW).list_labels(*ITEM)
    assert Retention(HOUR).find_expired(labels, lambda last: last + DAY) == []
    with pytest.raises(UnclearInstallationError, match=r"(?s)unlabelled .* new "):
        choose_installation(repository, None)
    assert choose_installation(repository, None, until=START).id == "unlabelled"


def test_nodes_of_two_releases_share_one_history(repository: BackupRepository, tmp_path: Path) -> None:
    made = [write(repository, by, day, "same") for day, by in enumerate([None, LOST, None, LOST])]
    assert repository.select(choose_installation(repository, None).lineage).ids(*ITEM) == [each.id for each in made]
    manifest = json.loads((tmp_path / made[-1].path / "manifest.json").read_text())
    assert manifest.keys() == {"format", "base", "position", "facts", "size", "sha256", "by", "full"}  # those of 0.4


def test_a_restored_installation_replaces_only_a_source_that_has_ended(repository: BackupRepository) -> None:
    write(repository, LOST, 0)
    write(repository, Installation("new", choose_installation(repository, None).fingerprint), 1)
    assert choose_installation(repository, None).lineage == ["new", "lost"]
    with pytest.raises(UnclearInstallationError):
        choose_installation(repository, None, find_running=lambda: "lost")
    write(repository, LOST, 2)
    with pytest.raises(UnclearInstallationError):
        choose_installation(repository, None)


@pytest.mark.parametrize("text", ["", "[]", "7", '{"installation": 1}', '{"installation": "a"'])
def test_a_backup_with_a_damaged_label_can_be_chosen(repository: BackupRepository, tmp_path: Path, text: str) -> None:
    backup = write(repository, LOST, 0)
    (tmp_path / backup.path / "label.json").write_text(text)
    assert repository.select(choose_installation(repository, None).lineage).find(*ITEM) == backup
