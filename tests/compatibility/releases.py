"""The recorded releases. Each has a folder that is named after its version."""

from __future__ import annotations

from pathlib import Path

from packaging.version import Version

RELEASES = sorted(
    (archive.parent for archive in Path(__file__).parent.glob("*/one.tar.xz")),
    key=lambda folder: Version(folder.name),
    reverse=True,
)
"""The newest is the first. Two commits were released as 0.1.0, and the later one has the folder `0.1.0.post1`."""


def list_releases(first: str = "0", last: str | None = None) -> list[Path]:
    """Return the folders of the releases from one version to another, both included. The newest is the first."""
    since = [folder for folder in RELEASES if Version(folder.name) >= Version(first)]
    return [folder for folder in since if last is None or Version(folder.name) <= Version(last)]
