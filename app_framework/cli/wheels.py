"""Writes the installed app-framework and starters as wheels, for machines that cannot reach where they came from."""

from __future__ import annotations

import base64
import csv
import hashlib
import importlib.metadata
import io
import zipfile
from collections.abc import Iterable, Iterator
from os import PathLike
from pathlib import Path
from typing import override

import app_framework
from app_framework._internal.installation import ENTRY_POINT_GROUP, FRAMEWORK, STARTER

_METADATA = ("METADATA", "entry_points.txt", "licenses/LICENSE")
_WHEEL = "Wheel-Version: 1.0\nGenerator: app-framework\nRoot-Is-Purelib: true\nTag: py3-none-any\n"


def write_wheels(folder: Path, *, starters: bool = True, added: Iterable[str] = ()) -> list[Path]:
    """Write the installed framework as a wheel, and each installed starter.

    Args:
        folder: the folder for the wheels.
        starters: whether to write the installed starters.
        added: starters that are not installed, such as ``sql``. Each is named like its package and its extra.
    """
    found = {
        name: distribution
        for distribution in reversed(list(importlib.metadata.distributions()))
        # An interrupted uninstallation leaves a folder without a name.
        if (name := distribution.metadata["Name"] or "") == FRAMEWORK or (starters and name.startswith(STARTER))
    }
    found |= {STARTER + name: _AddedStarter(name, found[FRAMEWORK].version) for name in added}
    folder.mkdir(parents=True, exist_ok=True)
    return [_write_wheel(found[name], folder) for name in sorted(found)]


class _AddedStarter(importlib.metadata.Distribution):
    """A starter that is not installed. Its code is in the framework, so its metadata is all that it needs."""

    def __init__(self, name: str, version: str) -> None:
        switched_on = f"app_framework.{name}.autoconfigure:{name.title()}AutoConfiguration"
        self._files = {
            "METADATA": f"Metadata-Version: 2.1\nName: {STARTER}{name}\nVersion: {version}\n"
            f"Requires-Dist: {FRAMEWORK}[{name}]=={version}\n",
            "entry_points.txt": f"[{ENTRY_POINT_GROUP}]\n{name} = {switched_on}\n",
        }

    @override
    def read_text(self, filename: str) -> str | None:
        return self._files.get(filename)

    @override
    def locate_file(self, path: str | PathLike[str]) -> Path:
        return Path(path)


def _write_wheel(distribution: importlib.metadata.Distribution, folder: Path) -> Path:
    """Write a wheel of an installed distribution, which may be an editable one."""
    name = f"{distribution.metadata['Name'].replace('-', '_')}-{distribution.version}"
    record = io.StringIO()
    rows = csv.writer(record, lineterminator="\n")
    path = folder / f"{name}-py3-none-any.whl"
    with zipfile.ZipFile(path, "w", zipfile.ZIP_DEFLATED) as wheel:
        for place, content in _read_contents(distribution, f"{name}.dist-info"):
            digest = base64.urlsafe_b64encode(hashlib.sha256(content).digest()).rstrip(b"=").decode()
            rows.writerow([place, f"sha256={digest}", len(content)])
            wheel.writestr(place, content)
        rows.writerow([f"{name}.dist-info/RECORD", "", ""])
        wheel.writestr(f"{name}.dist-info/RECORD", record.getvalue())
    return path


def _read_contents(distribution: importlib.metadata.Distribution, information: str) -> Iterator[tuple[str, bytes]]:
    """Yield the path and content of each file. Starters have no code."""
    package = Path(app_framework.__file__).parent
    if distribution.metadata["Name"] == FRAMEWORK:
        for file in sorted(package.rglob("*")):
            if file.is_file() and "__pycache__" not in file.parts:
                yield file.relative_to(package.parent).as_posix(), file.read_bytes()
    for name in _METADATA:
        if text := distribution.read_text(name):
            yield f"{information}/{name}", text.encode()
    yield f"{information}/WHEEL", _WHEEL.encode()
