"""The file in which the corrections of opened data last until the same files are opened again."""

from __future__ import annotations

import json
from collections.abc import Iterable, Mapping
from pathlib import Path
from typing import Any

from app_framework._internal.files.disk import replace_file
from app_framework.errors import UserError

EntryKey = tuple[str, ...]
"""The kind of an entry and the names of what it is about, such as ``("type", "sales", "zip")``."""
Entries = Mapping[EntryKey, Any]


class ModelFileError(UserError):
    """Raised when the file cannot be read or written."""

    code = "INVALID_REQUEST"


class ModelFile:
    """Independent entries in a JSON file. A change leaves the others alone, also those that no longer fit the data."""

    def __init__(self, path: Path) -> None:
        self.path = path

    def read(self) -> dict[EntryKey, Any]:
        """Return the entries. A file that does not exist has none.

        Raises:
            ModelFileError: it cannot be read.
        """
        try:
            entries = {tuple(entry["key"]): entry["value"] for entry in json.loads(self.path.read_bytes())}
        except FileNotFoundError, NotADirectoryError:
            return {}
        except OSError as error:
            raise ModelFileError(f"the corrections in {self.path} cannot be read: {error.strerror}") from None
        except ValueError, TypeError, KeyError:
            raise ModelFileError(f"the file of corrections, {self.path}, is damaged") from None
        if not all(key and all(isinstance(part, str) for part in key) for key in entries):
            raise ModelFileError(f"the file of corrections, {self.path}, is damaged")
        return entries

    def update(self, changed: Entries, removed: Iterable[EntryKey] = ()) -> None:
        """Change some entries, durably. The file is read again, because another process may have the same files open.

        Raises:
            ModelFileError: it cannot be read or written.
        """
        entries = self.read() | dict(changed)
        for key in removed:
            entries.pop(key, None)
        lines = ",\n".join(json.dumps({"key": key, "value": value}) for key, value in entries.items())
        try:
            self.path.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
            replace_file(self.path, f"[\n{lines}\n]\n".encode())
        except OSError as error:
            raise ModelFileError(f"{self.path} cannot be written: {error.strerror}") from None
