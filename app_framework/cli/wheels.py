"""Writes the installed app-framework and starters as wheels, for machines that cannot reach where they came from."""

from __future__ import annotations

import base64
import csv
import hashlib
import importlib.metadata
import io
import zipfile
from collections.abc import Iterator
from pathlib import Path

import app_framework
from app_framework._internal.installation import FRAMEWORK, STARTER

_METADATA = ("METADATA", "entry_points.txt", "licenses/LICENSE")
_WHEEL = "Wheel-Version: 1.0\nGenerator: app-framework\nRoot-Is-Purelib: true\nTag: py3-none-any\n"


def write_wheels(folder: Path, *, starters: bool = True) -> list[Path]:
    """Write the installed framework as a wheel, and each installed starter."""
    found = {
        name: each
        for each in reversed(list(importlib.metadata.distributions()))
        # An interrupted uninstallation leaves a folder without a name.
        if (name := each.metadata["Name"] or "") == FRAMEWORK or (starters and name.startswith(STARTER))
    }
    folder.mkdir(parents=True, exist_ok=True)
    return [_write_wheel(found[name], folder) for name in sorted(found)]


def _write_wheel(distribution: importlib.metadata.Distribution, folder: Path) -> Path:
    """Write a wheel of an installed distribution, which may be an editable one."""
    name = f"{distribution.metadata['Name'].replace('-', '_')}-{distribution.version}"
    record = io.StringIO()
    rows = csv.writer(record, lineterminator="\n")
    path = folder / f"{name}-py3-none-any.whl"
    with zipfile.ZipFile(path, "w", zipfile.ZIP_DEFLATED) as wheel:
        for place, content in _contents(distribution, f"{name}.dist-info"):
            digest = base64.urlsafe_b64encode(hashlib.sha256(content).digest()).rstrip(b"=").decode()
            rows.writerow([place, f"sha256={digest}", len(content)])
            wheel.writestr(place, content)
        rows.writerow([f"{name}.dist-info/RECORD", "", ""])
        wheel.writestr(f"{name}.dist-info/RECORD", record.getvalue())
    return path


def _contents(distribution: importlib.metadata.Distribution, information: str) -> Iterator[tuple[str, bytes]]:
    """Yield the path and content of each file. Starters have no code."""
    package = Path(app_framework.__file__).parent
    for file in sorted(package.rglob("*")) if distribution.metadata["Name"] == FRAMEWORK else ():
        if file.is_file() and "__pycache__" not in file.parts:
            yield file.relative_to(package.parent).as_posix(), file.read_bytes()
    for name in _METADATA:
        if text := distribution.read_text(name):
            yield f"{information}/{name}", text.encode()
    yield f"{information}/WHEEL", _WHEEL.encode()
