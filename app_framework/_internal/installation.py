"""Finds out how app-framework was installed, and shows users how to install more of it from the same place.

No package index has app-framework. By name alone, pip would find nothing there, or a package of somebody else.
"""

from __future__ import annotations

import json
import re
from importlib.metadata import Distribution, PackageNotFoundError, distribution
from pathlib import Path
from typing import Any
from urllib.parse import unquote, urlsplit

from app_framework._internal.system.files import read_url_path
from app_framework._internal.system.terminal import join_command

FRAMEWORK = "app-framework"
STARTER = "app-framework-starter-"
"""The beginning of the names of our starters."""
MESSAGING = f"{STARTER}messaging"

ENTRY_POINT_GROUP = "app_framework.auto_configuration"
"""The group of the entry points with which starters announce auto-configurations."""

COMMANDS_GROUP = "app_framework.commands"
"""The group of the entry points with which starters add commands to `af`."""

FOLDER_OF_WHEELS = "FOLDER_OF_WHEELS"
"""Stands for the folder with the wheels of a release, if pip has no record of it."""

_NAME = re.compile(r"[\w.-]*\w")
_EXTRAS = re.compile(r"\[.+?]")


def install_command(requirement: str, *options: str) -> str:
    """Return the command that installs a distribution.

    Args:
        requirement: such as ``duckdb>=2``. One of ours is only named, because it gets the version of the framework.
        options: options of ``pip install``.
    """
    found = _NAME.match(requirement)
    name = found[0] if found else requirement
    is_ours = name == FRAMEWORK or name.startswith(STARTER)
    places = _locate_own_packages(name) if is_ours else _place(source_of(name)) or [requirement]
    if name == FRAMEWORK and (extras := _EXTRAS.search(requirement)):
        place = places.pop()
        places.append(f"{name}{extras[0]} @ {place}" if "://" in place else place + extras[0])
    return join_command(["pip", "install", *options, *places])


def source_of(installed: str | Distribution) -> dict[str, Any]:
    """Return what pip recorded about the source of a distribution (PEP 610).

    It is empty for a distribution that pip found by name, and for one that is not installed.
    """
    try:
        found = distribution(installed) if isinstance(installed, str) else installed
    except PackageNotFoundError:
        return {}
    source: dict[str, Any] = json.loads(found.read_text("direct_url.json") or "{}")
    return source


def _locate_own_packages(name: str) -> list[str]:
    """Return the arguments for the framework, and for one of its starters, from where the framework came."""
    from app_framework import __version__

    clone = Path(__file__).parents[2]
    source = source_of(FRAMEWORK)
    if not source and (clone / "starters").is_dir():  # the framework runs from its folder, without being installed
        source = {"url": clone.as_uri(), "dir_info": {}}
    below = f"starters/{name.removeprefix(STARTER)}" if name != FRAMEWORK else ""
    if "vcs_info" in source or ("dir_info" in source and (_path(source) / below / "pyproject.toml").is_file()):
        return [*_place(source), *(_place(source, below) if below else ())]
    # Paths, because pip looks for a name on the index too, even with --find-links. A starter names the framework.
    wheels = [
        f"{package.replace('-', '_')}-{__version__}-py3-none-any.whl" for package in dict.fromkeys((FRAMEWORK, name))
    ]
    folder = _path(source).parent
    is_known = "archive_info" in source and all((folder / wheel).is_file() for wheel in wheels)
    return [str((folder if is_known else Path(FOLDER_OF_WHEELS)) / wheel) for wheel in wheels]


def _place(source: dict[str, Any], below: str = "") -> list[str]:
    """Return the arguments for a recorded source, or for a folder below it."""
    if vcs := source.get("vcs_info"):
        below = below or source.get("subdirectory", "")
        revision = vcs.get("requested_revision") or vcs["commit_id"]
        return [f"{vcs['vcs']}+{source['url']}@{revision}" + (f"#subdirectory={below}" if below else "")]
    if source.get("url", "").startswith("file:"):
        editable = ["-e"] if source.get("dir_info", {}).get("editable") else []
        return [*editable, str(_path(source) / below)]
    return [source["url"]] if source else []


def _path(source: dict[str, Any]) -> Path:
    return read_url_path(unquote(urlsplit(source.get("url", "")).path))
