"""Age of a folder with database files, by which an earlier copy of the whole folder is recognised.

The sentinels beside the files return with a snapshot of a disk or a virtual machine. So a node also counts how old its
folder is, in the folder and in the consensus store. An earlier copy is younger than the store knows. The age grows at
each start and, while files change, a few times a minute, so writes do not pay for it.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path

from app_framework._internal.files.disk import replace_file
from app_framework.cluster.errors import ConflictError
from app_framework.cluster.store.interface import ConsensusStore
from app_framework.cluster.store.records import write_record
from app_framework.errors import ServiceUnavailableError

_logger = logging.getLogger(__name__)

PREFIX = "folders"
"""The prefix of the ages in the consensus store. The content of the folder and the node in hexadecimal follow."""
FILE = "age"
"""The file in the folder that has its age."""
GROWS_EVERY_S = 10.0
RETRY_S = 0.1
AHEAD_FILE = "ahead"
"""The file in the folder that remembers `FolderAge.is_ahead` for a while, because the node may be killed."""
AHEAD_S = 300.0
"""The time in which other nodes get what they lack."""


class FolderAge:
    """The age of a folder of a node.

    Args:
        node: the name of the node.
        folder: the folder.
        content: what is in it: ``databases`` or ``tables``.
        marks: the pattern of the sentinels beside its files; see `FileSentinel`.
        store: returns the consensus store.
    """

    def __init__(self, node: str, folder: Path, content: str, marks: str, store: Callable[[], ConsensusStore]) -> None:
        self.compared = asyncio.Event()
        """Set when the consensus store has reported whether the folder is an earlier copy."""
        self.is_ahead: bool | None = None
        """Whether the consensus store was an earlier copy itself at the start, so that it has lost cluster metadata."""
        self._folder = folder
        self._sentinels = marks
        self._key = f"{PREFIX}.{content}.{node.encode().hex()}"
        self._store = store

    async def run(self, state: Callable[[], object], replace: Callable[[], object]) -> None:
        """Compare the folder with the consensus store, and let it grow while its files change, until cancelled.

        Args:
            state: returns something that differs when files have changed.
            replace: called for an earlier copy. Files that are open already must be opened again as older copies.
        """
        former: object = None
        began_s = asyncio.get_running_loop().time()
        while True:
            present = state()
            delay_s = GROWS_EVERY_S
            if not self.compared.is_set() or present != former:
                try:
                    if await self._grow():
                        replace()
                    self.compared.set()
                    former = present
                except ServiceUnavailableError:
                    delay_s = RETRY_S
                except Exception:
                    _logger.exception("the age of %s cannot be compared, and it is tried again", self._folder)
            await asyncio.sleep(delay_s)
            if self.is_ahead and asyncio.get_running_loop().time() > began_s + AHEAD_S:
                (self._folder / AHEAD_FILE).unlink(missing_ok=True)

    async def _grow(self) -> bool:
        """Increase the age, and return whether the folder was an earlier copy.

        Then its files have no sentinels any more, so each one is an older copy of itself, also after a crash.
        """
        (entry,) = await self._store().read([self._key])
        known = int(entry.value) if entry is not None else 0
        age, is_earlier = await asyncio.to_thread(self._compare, known)
        if self.is_ahead is None:  # later, an unclear attempt to count can have the same effect
            self.is_ahead = age > known or (self._folder / AHEAD_FILE).exists()
        value = str(max(age, known) + 1).encode()
        with suppress(OSError, ConflictError):  # the disk is full; or an earlier attempt has counted after all
            if self.is_ahead:
                (self._folder / AHEAD_FILE).touch()
            # The folder comes first. After a crash between the two, it does not look like an earlier copy.
            await asyncio.to_thread(replace_file, self._folder / FILE, value)
            await write_record(self._store(), self._key, value, entry.revision if entry else 0)
        return is_earlier

    def _compare(self, known: int) -> tuple[int, bool]:
        path = self._folder / FILE
        try:
            age = int(path.read_bytes())
        except FileNotFoundError, ValueError:  # without proof of its age, the folder counts as an earlier copy
            age = 0
        sentinels = list(self._folder.glob(self._sentinels)) if age < known else []
        for sentinel in sentinels:
            sentinel.unlink(missing_ok=True)
        if sentinels:
            _logger.warning("%s is an earlier copy of itself, such as a snapshot of a disk", self._folder)
        return age, bool(sentinels)
