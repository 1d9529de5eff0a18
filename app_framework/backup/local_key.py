"""The key by which `af backup` proves that it could read the data folder of a node without logins.

An application may protect its tables by routes of its own. Their backup must not be open to whoever reaches the port.
"""

from __future__ import annotations

import hashlib
import re
import secrets
from contextlib import suppress
from pathlib import Path

from app_framework._internal.files.disk import replace_file, size_of
from app_framework.errors import UserError

FILE = "af-backup.key"
KEY_BYTES = 32
_NAMED = re.compile(rf"as a user who may read (.+[/\\]{re.escape(FILE)})")


class LocalKeyError(UserError):
    """Raised when a request without a login lacks the key."""

    code = "FORBIDDEN"

    def __init__(self, path: Path) -> None:
        super().__init__(
            "without a login, the database of the application is backed up only on its machine. Configure "
            f"security.users or backup.to, or run 'af backup' as a user who may read {path}"
        )


def provide_key(folder: Path) -> Path:
    """Return the file with the key of a data folder, and create it if it is missing or damaged."""
    path = folder.absolute() / FILE
    if size_of(path) != KEY_BYTES or not any(path.read_bytes()):
        folder.mkdir(parents=True, exist_ok=True)
        replace_file(path, secrets.token_bytes(KEY_BYTES))
    return path


def require_proof(path: Path, proof: str) -> None:
    """Raise `LocalKeyError` unless a client has read the key in a file."""
    if not (proof.isascii() and secrets.compare_digest(proof, _hash_file(path))):
        raise LocalKeyError(path)


def find_proof(refusal: str) -> str:
    """Return the proof for the key that a refusal names; empty if it names none that this user can read."""
    return read_proof(found[1]) if (found := _NAMED.search(refusal)) else ""


def read_proof(file: str) -> str:
    """Return the proof for the key in a file that a node has named; empty if this user cannot read it."""
    if Path(file).name == FILE and not file.replace("\\", "/").startswith("//"):  # never a network share
        with suppress(OSError):
            return _hash_file(Path(file))
    return ""


def _hash_file(path: Path) -> str:
    return hashlib.sha256(path.read_bytes()).hexdigest()
