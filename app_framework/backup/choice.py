"""The choice between the installations that have backups at one address."""

from __future__ import annotations

import hashlib
from collections.abc import Callable, Collection, Sequence
from dataclasses import dataclass, field
from datetime import datetime

from app_framework.backup.errors import UnclearInstallationError, UnknownBackupError
from app_framework.backup.labels import Label
from app_framework.backup.repository import BackupItem, BackupRepository

ITEMS_SHOWN_MAX = 5
COUNTS = ("documents", "entries", "rows")
"""The facts by which people distinguish an empty installation from the one that was lost."""


@dataclass(eq=False, slots=True)
class InstallationBackups:
    """The backups of one installation."""

    id: str
    labels: dict[BackupItem, list[Label]] = field(default_factory=dict)
    # The installation from which this one was restored, if it has made no backup since then.
    predecessor: InstallationBackups | None = None

    @property
    def fingerprint(self) -> str:
        """The id with a digest, which every further backup changes."""
        newest = sorted((item, labels[-1].id) for item, labels in self.labels.items())
        return f"{self.id}:{hashlib.sha256(repr(newest).encode()).hexdigest()[:16]}"

    @property
    def lineage(self) -> list[str]:
        """The ids of this installation and its predecessors, whose backups it continues."""
        return [self.id, *(self.predecessor.lineage if self.predecessor else ())]

    def has_backups(self, items: Collection[BackupItem] | None, until: datetime | None) -> bool:
        """Return whether one of some items, or any item, has a backup up to a time."""
        wanted = (labels for item, labels in self.labels.items() if items is None or item in items)
        return any(until is None or label.time <= until for labels in wanted for label in labels)


def list_installations(repository: BackupRepository) -> list[InstallationBackups]:
    """Return the installations that have complete backups in a repository."""
    found: dict[str, InstallationBackups] = {}
    origins: dict[str, str] = {}
    for item in repository.names():
        for label in repository.list_labels(*item):
            installation = found.setdefault(label.installation, InstallationBackups(label.installation))
            installation.labels.setdefault(item, []).append(label)
            if label.restored_from:
                origins[label.installation] = label.restored_from
    by_fingerprint = {candidate.fingerprint: candidate for candidate in found.values()}
    for id_, origin in origins.items():
        found[id_].predecessor = by_fingerprint.get(origin)
    return list(found.values())


def choose_installation(
    repository: BackupRepository,
    wanted: str | None,
    *,
    items: Collection[BackupItem] | None = None,
    until: datetime | None = None,
    find_running: Callable[[], str] = lambda: "",
) -> InstallationBackups:
    """Return the installation from which to restore.

    Args:
        repository: all backups at the address.
        wanted: the id that the user has given, if any.
        items: the items to restore; None for all.
        until: the time to restore; None for the newest state.
        find_running: returns the id of an installation that is known to run, so that no other one has replaced it.

    Raises:
        UnknownBackupError: there is no backup, or no such installation.
        UnclearInstallationError: several installations are possible.
    """
    address = repository.storage.address
    found = list_installations(repository)
    if not found:
        raise UnknownBackupError(
            f"There is no complete backup at {address}. Check the address, and that its disk is mounted"
        )
    if wanted:
        for installation in found:
            if installation.id == wanted:
                return installation
        raise UnknownBackupError(
            f"{address} has no backups of installation {wanted!r}, only of these:\n{_describe(repository, found)}"
        )
    possible = [installation for installation in found if installation.has_backups(items, until)] or found
    if replaced := {id_ for installation in possible for id_ in installation.lineage[1:]}:
        replaced.discard(find_running())
    possible = [installation for installation in possible if installation.id not in replaced]
    if len(possible) > 1:
        raise UnclearInstallationError(address, _describe(repository, possible))
    return possible[0]


def _describe(repository: BackupRepository, installations: Sequence[InstallationBackups]) -> str:
    """Return a line for each installation, with the times and the content of its backups."""
    lines = []
    for installation in installations:
        first = min(labels[0].time for labels in installation.labels.values())
        last = max(labels[-1].time for labels in installation.labels.values())
        contents = []
        for item in list(installation.labels)[:ITEMS_SHOWN_MAX]:
            newest = repository.select([installation.id]).newest(*item)
            counts = [f" ({newest.facts[name]} {name})" for name in COUNTS if newest and name in newest.facts]
            contents.append("/".join(item) + "".join(counts))
        if more := len(installation.labels) - len(contents):
            contents.append(f"{more} more")
        lines.append(f"  {installation.id}  {first:%Y-%m-%d %H:%M} to {last:%Y-%m-%d %H:%M} UTC: {', '.join(contents)}")
    return "\n".join(lines)
