"""An installation with only one starter, made without a package index."""

from __future__ import annotations

import sysconfig
import tomllib
import venv
from pathlib import Path

from benchmarks.processes import ROOT


def install_starter(name: str, folder: Path) -> str:
    """Create a virtual environment with one starter and links to the installed libraries, and return its Python."""
    venv.create(folder, symlinks=True)
    libraries = Path(sysconfig.get_path("purelib", "venv", {"base": str(folder)}))
    for entry in Path(sysconfig.get_path("purelib")).iterdir():
        # Code in `.pth` files would lengthen every start, and so improve the ratio of two.
        if not entry.name.startswith("app_framework_starter_") and entry.suffix != ".pth":
            (libraries / entry.name).symlink_to(entry)
    (libraries / "app_framework.pth").write_text(str(ROOT), encoding="utf-8")
    announce_starter(ROOT / "starters" / name, libraries)
    return str(folder / "bin" / "python")


def announce_starter(source: Path, libraries: Path) -> None:
    """Write the metadata by which a node finds the starter of a source folder among some libraries."""
    project = tomllib.loads((source / "pyproject.toml").read_text(encoding="utf-8"))["project"]
    starter = libraries / f"{project['name'].replace('-', '_')}-{project['version']}.dist-info"
    starter.mkdir()
    metadata = f"Metadata-Version: 2.1\nName: {project['name']}\nVersion: {project['version']}\n"
    (starter / "METADATA").write_text(metadata, encoding="utf-8")
    with (starter / "entry_points.txt").open("w", encoding="utf-8") as file:
        for group, points in project.get("entry-points", {}).items():
            print(f"[{group}]", *(f"{key} = {target}" for key, target in points.items()), sep="\n", file=file)
