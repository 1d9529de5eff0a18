"""The backups of one item as the history of files: those of a lost file are not continued by its replacement."""

from __future__ import annotations

import tempfile
from collections import defaultdict
from collections.abc import Collection, Sequence
from datetime import datetime, timedelta
from pathlib import Path

from app_framework._internal.files.damage import check_pages, find_damage
from app_framework._internal.system.terminal import quote_argument
from app_framework.backup.choice import COUNTS
from app_framework.backup.errors import DamagedBackupError
from app_framework.backup.labels import ID, Label, time_of
from app_framework.backup.repository import NODES, Backup, BackupItem, BackupRepository
from app_framework.backup.retention import find_unneeded
from app_framework.backup.source import is_file_kind
from app_framework.backup.upgrades import list_file_ids


def group_former_files(labels: Sequence[Label]) -> dict[str, list[Label]]:
    """Return the backups of the files that the newest backup is not of, by file id. Disposable files are left out."""
    readable = [label for label in labels if not label.is_damaged]
    files = defaultdict(list)
    for file_id, label in zip(list_file_ids(readable), readable, strict=True):
        files[file_id].append(label)
    return {id_: own for id_, own in files.items() if own[-1] != readable[-1] and not own[-1].is_disposable}


def spare_last_backups(
    repository: BackupRepository, item: BackupItem, expired: Sequence[Label], deleted: Collection[str]
) -> list[Label]:
    """Return the expired backups without the last good one of each former file.

    Args:
        repository: the backups of the installation.
        item: the item.
        expired: the backups that are old enough.
        deleted: the ids of the files that a user has deleted.
    """
    labels = repository.list_labels(*item)
    retained = {label.id for label in labels} - {label.id for label in expired}
    former = [own for id_, own in group_former_files(labels).items() if id_ not in deleted]
    retained |= {own[-1].id for own in former}
    unneeded = {*find_unneeded(labels, retained)}
    for own in former:
        if not unneeded.isdisjoint(own):
            good = next((label for label in reversed(own) if not find_fault(repository, item, label.id)), None)
            spared = [good] if good else own
            retained.update(label.id for label in spared)
    return find_unneeded(labels, retained)


def find_fault(repository: BackupRepository, item: BackupItem, id_: str) -> str:
    """Read a backup and those on which it builds from the storage, and return their damage; empty without any."""
    try:
        if (backup := repository.read(*item, id_)) is None:
            return f"the backup {id_} is gone"
        with tempfile.TemporaryDirectory() as spool:
            for link in (link for link in repository.chain(backup) if link.sha256):
                with repository.open(link, Path(spool)) as path:
                    # Releases up to 0.5 copied the pages of document databases without reading them.
                    if link.kind == "databases" and (damage := find_damage(path, check_pages)):
                        raise DamagedBackupError(link.path, f"its file {damage}")
    except DamagedBackupError as error:
        return error.fact
    return ""


def describe_former_files(
    repository: BackupRepository, item: BackupItem, deleted: Collection[str] = (), until: datetime | None = None
) -> list[str]:
    """Return a sentence for each former file of an item, with the command that restores it."""
    ids = {*repository.ids(*item, until=until)}
    former = group_former_files([label for label in repository.list_labels(*item) if label.id in ids])
    last = (repository.read(*item, own[-1].id) for id_, own in former.items() if id_ not in deleted)
    return [
        f"{backup.path} is the last backup of a file that was replaced, and newer backups may lack its data. Restore "
        f"it with '{describe_restore(backup)} --at {backup.time + timedelta(microseconds=500):%Y-%m-%dT%H:%M:%S.%fZ}'"
        for backup in last
        if backup is not None and 0 not in map(backup.facts.get, COUNTS)
    ]


def describe_restore(backup: Backup) -> str:
    """Return the command that restores an item beside the present one."""
    if not is_file_kind(backup.kind):
        return f"af restore --database {quote_argument(backup.name)} --as NAME"
    database = "" if backup.kind == NODES else f" --database {quote_argument(backup.facts.get('database', 'NAME'))}"
    return f"af restore --node {quote_argument(backup.name)}{database} --into FILE"


def find_gaps(repository: BackupRepository, until: datetime | None = None) -> list[str]:
    """Return what a restore of everything lacks, as far as the backups show."""
    newest = {item: found for item in repository.names() if (found := repository.newest(*item, until=until))}
    lists = map(repository.read_contents, sorted(newest.values(), key=lambda backup: backup.id, reverse=True))
    contents = next((listed for listed in lists if listed is not None), [])
    gaps = [f"{'/'.join(item)} existed, but has no backup" for item in contents if item not in newest]
    for item, backup in newest.items():
        for id_ in filter(ID.match, repository.storage.folders("/".join(item))):
            is_wanted = id_ > backup.id and (until is None or time_of(id_) <= until)
            if is_wanted and repository.read_undamaged(*item, id_) is None:
                gaps.append(f"{'/'.join(item)}/{id_} has no readable manifest, so {backup.id} is the newest backup")
        if is_file_kind(backup.kind):
            gaps += describe_former_files(repository, item, until=until)
    return gaps
