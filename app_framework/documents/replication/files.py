"""Files of the replicas that this node has.

The file of a replica is created, copied from another node, or made from an older copy of itself. The record of its
database names it by its log id, so a file that replaces another one first gets its id there.
"""

from __future__ import annotations

import asyncio
import json
import logging
from collections.abc import Awaitable, Callable
from contextlib import aclosing, suppress
from dataclasses import KW_ONLY, dataclass
from pathlib import Path

from app_framework._internal.files.damage import check_pages, find_damage, quarantine
from app_framework._internal.files.data_files import Evidence, delete_data
from app_framework.documents.errors import DatabaseUnavailableError, LostDatabaseError
from app_framework.documents.placement.record import DatabaseRecord, DatabaseReplica
from app_framework.documents.storage.database_file import DatabaseFile, check_content
from app_framework.errors import ServiceUnavailableError
from app_framework.messaging.errors import MessengerError, RemoteError
from app_framework.messaging.messenger import Messenger
from app_framework.storage.soundness import DamagedFileError, Soundness
from app_framework.storage.subjects import subject_of

_logger = logging.getLogger("app_framework.documents.replica_files")

COPY_TIMEOUT_S = 6 * 3600.0
COPY_IDLE_S = 60.0
RENAMED = ".renamed"
"""The ending of a file whose new log id the record does not have yet."""


@dataclass(eq=False, repr=False)
class ReplicaFiles:
    """Opens, makes and deletes the files of replicas."""

    node: str  # the name of this node
    folder: Path  # the folder of the databases
    messenger: Messenger | None  # communicates with other nodes; None on a node that is alone
    new_log: Callable[[], str]  # returns a new log id for a file of this node
    # Changes the record of a database, see `DocumentDatabases.change`.
    change: Callable[[str, Callable[[DatabaseRecord], DatabaseRecord]], Awaitable[DatabaseRecord]]
    _: KW_ONLY
    is_durable: bool  # see `DatabaseFile`

    def __post_init__(self) -> None:
        self._damage: dict[Path, str] = {}  # the findings, so that no damaged file is served or checked again

    async def open(self, record: DatabaseRecord, member: DatabaseReplica) -> DatabaseFile:
        """Return the file of a replica. If it does not exist, create it, or copy it from another node.

        Raises:
            DatabaseUnavailableError: the file is lost, or no node can send a copy now.
        """
        path = self.folder / record.folder / f"{member.log}.db"
        await asyncio.to_thread(_take_renamed, path)
        if path.exists():
            try:
                file = await self._open_sound(path)
            except DamagedFileError as error:
                raise await self._report_lost(record, path, error.damage) from None
            return await self._rename(record, member, file) if file.is_restored else file
        if member.exists:
            raise await self._report_lost(record, path, "is missing")
        if not record.is_founded and member == record.members[0]:
            return await asyncio.to_thread(DatabaseFile.create, path, log=member.log, is_durable=self.is_durable)
        return await self._copy(record, member, path)

    async def open_former(self, path: Path) -> DatabaseFile | None:
        """Return a file that its database does not have any more, to hand its changes over; None if it is unusable."""
        try:
            file = await self._open_sound(path)
        except DamagedFileError as error:
            with suppress(DamagedFileError):  # its newest changes may still be readable
                file = await self._open(path)
                file.soundness.damage = error.damage
                if not file.is_restored:
                    return file
                file.close()
            await self.quarantine_damaged(path)
            return None
        if not file.is_restored:
            return file
        # The other replicas would ignore changes whose numbers they know.
        renamed = await asyncio.to_thread(_copy_under_new_log, file, self.new_log(), is_durable=self.is_durable)
        return await self._replace(path, renamed)

    def note_damage(self, file: DatabaseFile) -> None:
        """Remember that a file turned out to be damaged while it was open."""
        self._damage[file.path] = file.soundness.damage

    async def quarantine_damaged(self, path: Path) -> None:
        """Quarantine a closed file, and delete its sentinel file and its indexes."""
        moved_to = await asyncio.to_thread(quarantine, path, self.folder)
        await asyncio.to_thread(delete_replica, path, Evidence("copied", path.stem))
        self._damage.pop(path, None)
        _logger.warning("the damaged file %s is kept as %s", path.name, moved_to)

    async def begin_again(self, name: str, former: str, why: str) -> bool:
        """Give this node a new file in the record, which is a copy. Return whether that was possible.

        Args:
            name: the name of the database.
            former: the log id of the present file.
            why: the reason, for people.
        """
        log = self.new_log()
        reason = f"{why}; it copies the documents again"
        record = await self.change(name, lambda newest: newest.copy_again(self.node, former, log, reason))
        return record.logs.get(self.node) == log

    async def _open_sound(self, path: Path) -> DatabaseFile:
        soundness = Soundness(path, check_content)
        try:
            soundness.report(self._damage.get(path, ""))
            await asyncio.to_thread(soundness.check_before_use)
            return await self._open(path)
        except DamagedFileError as error:
            self._damage[path] = error.damage
            raise

    async def _open(self, path: Path) -> DatabaseFile:
        return await asyncio.to_thread(DatabaseFile, path, is_durable=self.is_durable)

    async def _replace(self, former: Path, path: Path) -> DatabaseFile:
        """Open a renamed copy, and delete the file from which it was made."""
        await asyncio.to_thread(_take_renamed, path)
        await asyncio.to_thread(delete_replica, former, Evidence("copied", former.stem))
        return await self._open(path)

    async def _rename(self, record: DatabaseRecord, member: DatabaseReplica, former: DatabaseFile) -> DatabaseFile:
        """Go on with an older copy of the file of this node under a new log id, like with the copy of another one.

        Its next changes would have numbers that other replicas know already, and they would ignore them.
        """
        log = self.new_log()
        record = await self.change(record.name, lambda newest: newest)  # that of an earlier folder is an earlier one
        is_alone = not any(other.exists for other in record.members if other != member)
        path = await asyncio.to_thread(_copy_under_new_log, former, log, is_durable=self.is_durable, is_alone=is_alone)
        reason = "an older copy of its file was restored; it catches up"
        record = await self.change(record.name, lambda newest: newest.rename_file(self.node, member.log, log, reason))
        if record.logs.get(self.node) != log:
            raise DatabaseUnavailableError(record.name, "its record has changed meanwhile")
        _logger.warning("the file %s was an older copy; database %r goes on as %s", former.path, record.name, path.name)
        return await self._replace(former.path, path)

    async def _report_lost(self, record: DatabaseRecord, path: Path, damage: str) -> DatabaseUnavailableError:
        """Begin a new copy instead of a lost file, if another node has the documents."""
        if not any(member.exists and member.node != self.node for member in record.members):
            return LostDatabaseError(
                record.name,
                f"its only file {path} {damage}. Save what is left of it, and delete the database with "
                f"'DELETE /databases/{record.name}?confirm={record.name}'. Then restore it from a backup with "
                f"'af restore --database {record.name}', or create it again to begin empty. A backup lacks"
                " later changes",
            )
        why = "its file was damaged" if path in self._damage else "its file was lost"
        try:
            await self.begin_again(record.name, path.stem, why)
        except ServiceUnavailableError:
            return DatabaseUnavailableError(record.name, f"its file {path} {damage}; a new copy needs a majority")
        _logger.warning("the file %s %s; database %r is copied from another node", path, damage, record.name)
        return DatabaseUnavailableError(record.name, f"its file {path} {damage}, and it is copied again")

    async def _copy(self, record: DatabaseRecord, member: DatabaseReplica, path: Path) -> DatabaseFile:
        """Copy the file of another replica."""
        others = [other.node for other in record.members if other.node != self.node and other.exists]
        if self.messenger is None or not others:
            raise DatabaseUnavailableError(record.name, "the node that has the first copy has not made it yet")
        path.parent.mkdir(parents=True, exist_ok=True)
        arriving = path.with_suffix(".copy")
        request = json.dumps({"id": record.id, "node": self.node, "log": member.log}).encode()
        failure: object = None
        for other in others:
            try:
                stream = self.messenger.stream(
                    subject_of(other, "copy"), request, timeout_s=COPY_TIMEOUT_S, idle_s=COPY_IDLE_S
                )
                with arriving.open("wb") as file:
                    async with aclosing(stream) as chunks:
                        async for chunk in chunks:
                            await asyncio.to_thread(file.write, chunk)
            except (MessengerError, RemoteError) as error:
                failure = error
            else:
                if damage := await asyncio.to_thread(find_damage, arriving, check_pages, check_content):
                    failure = f"the copy from {other} {damage}"
                    _logger.warning("database %r is not copied from %s, whose file %s", record.name, other, damage)
                    continue
                copy = await asyncio.to_thread(
                    DatabaseFile.adopt, arriving, path, log=member.log, is_durable=self.is_durable
                )
                _logger.info("database %r was copied from %s", record.name, other)
                return copy
        raise DatabaseUnavailableError(record.name, f"no copy of it can be made now: {failure}", tuple(others))


def delete_replica(path: Path, evidence: Evidence) -> None:
    """Delete the file of a replica and everything that belongs to it, and its folder if it is empty then."""
    for file in path.parent.glob(f"{path.stem}*"):
        delete_data(file, evidence)
    with suppress(OSError):  # another replica of this node is there already
        path.parent.rmdir()


def _copy_under_new_log(former: DatabaseFile, log: str, *, is_durable: bool, is_alone: bool = False) -> Path:
    """Copy an older copy of a file under a new log id, and close it. Returns the path for `_take_renamed`."""
    path = former.path.with_name(f"{log}.db")
    known = former.end if former.unconfirmed is None else former.unconfirmed
    try:
        former.copy_to(path.with_suffix(".copy"))
    finally:
        former.close()
    copy = path.with_suffix(".copy")
    renamed = path.with_suffix(RENAMED)
    DatabaseFile.adopt(copy, renamed, log=log, is_durable=is_durable, known=known, is_alone=is_alone).close()
    return path


def _take_renamed(path: Path) -> None:
    """Finish the renaming of a file when the record has its new log id, and delete what was left of others."""
    for renamed in path.parent.glob(f"*{RENAMED}"):
        if renamed.stem == path.stem:
            renamed.replace(path)
        else:
            delete_replica(renamed, Evidence("copied", renamed.stem))  # its original stays until a copy is taken
