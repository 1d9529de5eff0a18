"""Deletion of files with stored data, which needs evidence that nobody loses anything by it.

A name that is in use again, or a record that is missing, is not evidence: other nodes may have returned with earlier
disks. `tests/architecture/test_deletions.py` lists the places that delete other files, such as temporary ones.
"""

from __future__ import annotations

import logging
import re
import shutil
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path, PurePath
from typing import Literal

_logger = logging.getLogger("app_framework.storage.deletion")


@dataclass(frozen=True, slots=True)
class Evidence:
    """The reason why one item may be deleted. Create it where the reason is found, not where the file is."""

    reason: Literal[
        "deleted",  # a user has deleted or replaced it
        "retention",  # a configured retention has expired it
        "copied",  # another replica or file has all of its content
        "empty",  # no write to it was ever acknowledged
    ]
    id: str  # the id of the item, which is part of the names of its files

    def covers(self, path: PurePath) -> bool:
        """Return whether a file or folder belongs to the item.

        >>> [Evidence("deleted", id_).covers(PurePath("prices-3f2a.db")) for id_ in ("3f2a", "3f2", "")]
        [True, False, False]
        """
        return bool(self.id and re.search(rf"(?:^|-){re.escape(self.id)}(?:\Z|[.-])", path.name))


def delete_data(path: PurePath, evidence: Evidence | None, *, remove: Callable[[], object] | None = None) -> bool:
    """Delete a file or folder with stored data if the evidence covers it, and return whether it is gone.

    Args:
        path: the file or folder. It may be gone already.
        evidence: the reason; None if none was found.
        remove: deletes an item that needs more than the file system does, such as one in a bucket.
    """
    if evidence is None or not evidence.covers(path):
        _logger.warning("%s is retained, because no deletion of it is recorded", path)
        return False
    _logger.debug("%s is deleted (%s)", path, evidence.reason)
    with suppress(FileNotFoundError):
        if remove is not None:
            remove()
        elif (local := Path(path)).is_dir() and not local.is_symlink():
            shutil.rmtree(local)
        else:
            local.unlink()
    return True
