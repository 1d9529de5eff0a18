"""Recovery from total loss: a node with an empty data folder restores its data during the start.

1. Before anything is stored, the node chooses the backups, and notes that in ``restore.json``.
2. The files of the analytic database and of SQLite databases are written before they are opened.
3. The founder of the cluster restores the shared data. The cluster is founded with a record that says so, on which
   the other nodes wait. A cluster that was founded in another way has no such record, and gets nothing.
4. ``restore.json`` is removed. Until then, every start continues the restore.
"""

from __future__ import annotations

import asyncio
import json
import logging
import tempfile
from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import ExitStack, asynccontextmanager
from dataclasses import asdict, dataclass, field, replace
from pathlib import Path
from typing import override

from app_framework._internal.files.disk import replace_file
from app_framework._internal.files.recovery import ClusterInstallation, PendingRestore
from app_framework._internal.system.durability import sync
from app_framework.backup.choice import choose_installation
from app_framework.backup.deletions import explain_deletion
from app_framework.backup.errors import RecoveryError
from app_framework.backup.history import find_gaps
from app_framework.backup.installation import Installation, create_id
from app_framework.backup.node import NodeBackups
from app_framework.backup.repository import NODES, REPLICATED, Backup, BackupRepository, total, write_file
from app_framework.backup.source import INSTALLATION_FILE, RESTORE_FILE, is_file_kind
from app_framework.backup.storage import check_reachable, open_storage
from app_framework.errors import ServiceUnavailableError, UserError

_logger = logging.getLogger(__name__)

STORED = (INSTALLATION_FILE, "cluster/node.json", "documents", "tables")
"""The signs that a node has used a data folder. Logs, configuration and `lost+found` are none."""
POLL_S = 0.2
RETRY_S = 1.0
ATTEMPTS_MAX = 60
REPORT_S = 10.0

_BEGIN_AGAIN = (
    "To begin again, start all nodes with --restore-from and empty data folders, which drops what was written since."
)


@dataclass(slots=True)
class RestoreState:
    """The content of ``restore.json``."""

    source: str  # the id of the installation whose backups are restored
    fingerprint: str  # the fingerprint of these backups
    target: str  # the id of the new installation, if this node founds it
    begun: list[str] = field(default_factory=list)  # the items that had no content when their restore began


def prepare_recovery(folder: Path, node: str, address: str, installation: str) -> Recovery | None:
    """Begin or continue the restore of a node; None if its data folder is in use.

    Args:
        folder: the data folder.
        node: the name of the node.
        address: the folder or bucket with the backups.
        installation: the id of the installation to restore; empty if the address has to identify it.

    Raises:
        UserError: the address is unreachable, empty or ambiguous. Nothing was stored.
    """
    file = folder / RESTORE_FILE
    state = _read_state(file)
    if state is None and any((folder / name).exists() for name in STORED):
        _logger.info("nothing is restored, because the data folder %s is not empty", folder)
        return None
    if not address:
        raise RecoveryError(f"The restore into {folder} is not finished.", "Start with --restore-from again.")
    if state is not None and installation not in ("", state.source):
        raise RecoveryError(f"{folder} has a part of installation {state.source}, not of {installation}.", _BEGIN_AGAIN)
    check_reachable(address)
    repository = BackupRepository(open_storage(address))
    chosen = choose_installation(repository, state.source if state else installation)
    repository = repository.select(chosen.lineage)
    names = []
    for item in repository.names():
        if deletion := explain_deletion(repository, item):
            _logger.warning("%s", deletion)
        else:
            names.append(item)
    backups = [repository.find(kind, name) for kind, name in names if not is_file_kind(kind) or name == node]
    nodes = [name for kind, name in names if kind == NODES]
    verb = "continuing to restore" if state else "restoring"
    _logger.info("%s installation %s from %s", verb, chosen.id, repository.storage.address)
    if nodes and node not in nodes:
        _logger.warning("there is no backup of an analytic database of node %r, only of %s", node, ", ".join(nodes))
    state = state or RestoreState(chosen.id, chosen.fingerprint, create_id())
    return Recovery(file, state, repository, backups)


class Recovery(PendingRestore):
    """The restore of one node.

    Args:
        file: the file for the state.
        state: the state.
        repository: the backups of the chosen installation.
        backups: the newest backup of each item, without the analytic databases of other nodes.
    """

    def __init__(
        self, file: Path, state: RestoreState, repository: BackupRepository, backups: Sequence[Backup]
    ) -> None:
        self.backups = backups
        self._file = file
        self._state = state
        self._repository = repository
        # The files that nobody has opened yet.
        self._files = {backup.kind: backup for backup in backups if is_file_kind(backup.kind)}
        self._restoring_file = asyncio.Lock()  # databases open at the same time, and share the file with the state
        self._gaps: list[str] = []
        self._installation = Installation(state.target, state.fingerprint)
        self._temporary = ExitStack()

    def save(self) -> None:
        """Store the state durably."""
        self._file.parent.mkdir(parents=True, exist_ok=True)
        replace_file(self._file, json.dumps(asdict(self._state)).encode())

    def close(self) -> None:
        """Remove the temporary files, after the analytic database was closed."""
        self._temporary.close()

    @property
    @override
    def founding_record(self) -> bytes:
        return replace(self._installation, is_restoring=True).to_bytes()

    @override
    async def restore_database(self, path: str | Path, make_way: Callable[[], None]) -> str | Path:
        if path == ":memory:":
            if NODES not in self._files or not self._files[NODES].facts.get("tables"):
                self._files.pop(NODES, None)
                return path
            _logger.warning("the tables are in memory, so the restored ones last only until the node stops")
            path = Path(self._temporary.enter_context(tempfile.TemporaryDirectory()), "restored.duckdb")
        elif NODES in self._files and not self._has_begun(self._files[NODES]):
            await asyncio.to_thread(make_way)
        await self.restore_file(NODES, Path(path))
        return path

    @override
    async def restore_file(self, kind: str, path: Path) -> str:
        backup = self._files.pop(kind, None)
        if backup is None:
            self.note_gap(f"{path} is not restored, because this node has no backup of the kind {kind!r}")
            return ""
        async with self._restoring_file:
            if not await asyncio.to_thread(path.exists):
                await asyncio.to_thread(self._note_begin, backup)
                async with _logging_progress(f"restoring {backup.path} into {path}"):
                    await asyncio.to_thread(write_file, self._repository, backup, path)
            elif not self._has_begun(backup):
                self.note_gap(f"{backup.path} is not restored, because {path} exists, and is never overwritten")
                return ""
        return str(backup.position.get("id", ""))

    @override
    def note_gap(self, gap: str) -> None:
        self._gaps.append(gap)

    async def run(self, node: NodeBackups, cluster: ClusterInstallation | None, report: Callable[[str], None]) -> None:
        """Restore everything but the analytic database, or wait until the founder has done so.

        Args:
            node: the sources of this node.
            cluster: the record of the cluster; None on a node without one.
            report: receives the progress, in words that anybody may read.
        """
        for kind, backup in self._files.items():
            setting = "database.path" if kind == NODES else "such a SQLite database"
            self.note_gap(f"{backup.path} is not restored, because this node does not open {setting}")
        self._gaps += await asyncio.to_thread(find_gaps, self._repository)
        if cluster is not None:
            await _wait_until(lambda: cluster.is_joined, "waiting for the cluster, to restore its data", report)
        is_founder = cluster is None or cluster.read() == self.founding_record
        if is_founder:
            await asyncio.to_thread(node.installation.remember, self._installation)
        else:
            assert cluster is not None
            await wait_for_founder(cluster, report)
            await node.installation.find()
            _logger.info("this node gets the shared data from its cluster, not from the backups")
        wanted = [backup for backup in self.backups if self._is_wanted(backup, node, is_founder=is_founder)]
        for number, backup in enumerate(wanted, 1):
            report(f"restoring backup {number} of {len(wanted)}")
            async with _logging_progress(f"restoring {backup.path} ({number} of {len(wanted)})"):
                await self._restore_with_retries(backup, node, is_in_cluster=cluster is not None)
        if is_founder and cluster is not None:
            await cluster.write(self._installation.to_bytes())
        await asyncio.to_thread(self._finish)
        if self._gaps:
            _logger.warning("the restore has ended, but is incomplete: %s", "; ".join(self._gaps))
        else:
            _logger.info("the restore is complete")

    def _is_wanted(self, backup: Backup, node: NodeBackups, *, is_founder: bool) -> bool:
        if is_file_kind(backup.kind):
            return False
        if (source := node.sources.get(backup.kind)) is not None:
            return backup.name == node.node if source.is_per_node else is_founder
        if is_founder and backup.kind in REPLICATED:
            raise RecoveryError(
                f"Node {node.node!r} cannot restore {backup.kind}/{backup.name}.",
                "Install the starter `documents` on this node, and start it again.",
            )
        if is_founder:
            self.note_gap(f"{backup.path} is not restored, because no starter of this node stores it")
        return False

    async def _restore_with_retries(self, backup: Backup, node: NodeBackups, *, is_in_cluster: bool) -> None:
        """Restore an item, while nodes join the cluster and create what their configuration declares."""
        for attempt in range(1, ATTEMPTS_MAX + 1):
            try:
                await self._restore(backup, node, is_in_cluster=is_in_cluster)
            except (ServiceUnavailableError, UserError) as error:
                if isinstance(error, UserError) and error.code != "ALREADY_EXISTS":
                    raise
                if attempt == ATTEMPTS_MAX:
                    action = "Fix the problem and start the node again. The restore continues."
                    raise RecoveryError(f"{backup.path} cannot be restored: {error}", action) from None
                _logger.info("%s is not restored yet: %s", backup.path, error)
                await asyncio.sleep(RETRY_S)
            else:
                return

    async def _restore(self, backup: Backup, node: NodeBackups, *, is_in_cluster: bool) -> None:
        kind = backup.kind
        name = backup.name
        if await node.is_free(kind, name):
            await asyncio.to_thread(self._note_begin, backup)
            chain = await asyncio.to_thread(self._repository.chain, backup)
            with node.spool(2 * total(chain)) as folder:
                files = await asyncio.to_thread(self._repository.copy_files, chain, folder)
                facts = {**backup.facts, "isRecovery": True} if kind in REPLICATED else backup.facts
                notes = await node.restore(kind, name, files, facts)
        elif self._has_begun(backup):  # an earlier start has restored it
            notes = []
        elif kind in REPLICATED:
            raise RecoveryError(f"{kind}/{name} was written before it was restored.", _BEGIN_AGAIN)
        else:  # a starter may keep its data outside of the data folder
            self.note_gap(f"{backup.path} is not restored, because {kind}/{name} has content")
            notes = []
        if is_in_cluster:
            notes = await node.sources[kind].expect_nodes(name, backup.facts, notes)
        for note in notes:
            _logger.warning("%s", note)

    def _has_begun(self, backup: Backup) -> bool:
        return f"{backup.kind}/{backup.name}" in self._state.begun

    def _note_begin(self, backup: Backup) -> None:
        if not self._has_begun(backup):
            self._state.begun.append(f"{backup.kind}/{backup.name}")
            self.save()

    def _finish(self) -> None:
        self._file.unlink()
        sync(self._file.parent)


async def wait_for_founder(cluster: ClusterInstallation, report: Callable[[str], None]) -> None:
    """Wait while the founder of the cluster restores the shared data."""

    def is_restored() -> bool:
        record = cluster.read()
        return cluster.is_joined and not (record and Installation.parse(record).is_restoring)

    await _wait_until(is_restored, "waiting until the founder of the cluster has restored the shared data", report)


async def _wait_until(condition: Callable[[], bool], text: str, report: Callable[[str], None]) -> None:
    if not condition():
        report(text)
        async with _logging_progress(text):
            while not condition():  # noqa: ASYNC110 (it depends on another event loop)
                await asyncio.sleep(POLL_S)


@asynccontextmanager
async def _logging_progress(text: str) -> AsyncIterator[None]:
    """Log a step when it begins, and again while it lasts."""

    async def repeat() -> None:
        seconds = 0.0
        while True:
            await asyncio.sleep(REPORT_S)
            seconds += REPORT_S
            _logger.info("still %s, for %.0f s", text, seconds)

    _logger.info("%s", text)
    task = asyncio.create_task(repeat(), name="progress of the restore")
    try:
        yield
    finally:
        task.cancel()


def _read_state(file: Path) -> RestoreState | None:
    try:
        return RestoreState(**json.loads(file.read_bytes()))
    except FileNotFoundError:
        return None
    except ValueError, TypeError:
        raise RecoveryError(f"{file} is damaged.", _BEGIN_AGAIN) from None
