"""Creation of a new application or starter from the files in `templates`.

The names of templates end in ``.template``, so that no tool treats them as the final files. ``dot-`` stands for the dot
of a hidden file.
"""

from __future__ import annotations

import json
import keyword
import sys
from collections.abc import Iterable, Iterator
from importlib.resources import files
from importlib.resources.abc import Traversable
from importlib.util import find_spec
from pathlib import Path, PurePosixPath
from string import Template
from typing import Literal

from app_framework import __version__
from app_framework._internal.installation import STARTER
from app_framework._internal.text.yaml_text import scalar
from app_framework.cli.wheels import write_wheels

Kind = Literal["cubes", "sql-cubes", "sql-web", "web", "starter"]

_SUFFIX = ".template"
_TEST_STARTER = f"{STARTER}test"
_TEST_LIBRARIES = ("httpx>=0.28", "pytest>=8.3")
_FOLDERS: dict[Kind, tuple[str, ...]] = {
    "cubes": ("project", "cubes"),
    "sql-cubes": ("project", "sql", "sql_cubes"),
    "sql-web": ("project", "sql", "sql_web"),
    "web": ("project", "web"),
    "starter": ("starter",),
}
"""The folders of templates for each kind of project."""

_RESERVED = ("build", "config", "data", "dist", "env", "main", "migrations", "tests", "venv", "wheels")
"""Names that a project, or its `.dockerignore`, uses for something else."""

_ABOUT_CUBE = """
The cube `orders` has them two seconds later at most:

```sh
af query orders --by item --measure pieces
```
"""
_ABOUT_REQUIREMENTS = """\
# app-framework as it was installed when this project was made. No package index has it, so its wheels are here.
# After an upgrade, copy this file, the wheels and their paths in pyproject.toml from a new project: af new
"""


def write_project(folder: Path, name: str, kind: Kind = "cubes", added: Iterable[str] = ()) -> Iterator[Path]:
    """Write the files of a project into a folder that is empty or does not exist.

    Args:
        folder: the folder of the project.
        name: the name of the project and of its application or starter.
        kind: an application with cubes or with only HTTP, each also with a relational database, or a starter.
        added: the starters that it requires beside the installed ones.

    Yields:
        The path of each file.
    """
    values = {
        "name": name,
        "scalar": scalar(name),
        "title": name.replace("-", " ").capitalize(),
        "range": _make_compatible_requirement(__version__),
        "module": _name_package(name, kind),
        "about_cube": _ABOUT_CUBE if kind == "sql-cubes" else "",
    }
    wheels = write_wheels(folder / "wheels", starters=kind != "starter", added=added)
    paths = {wheel.name.partition("-")[0].replace("_", "-"): wheel.relative_to(folder).as_posix() for wheel in wheels}
    for_nodes = [package for package in paths if package != _TEST_STARTER]
    for_tests = [package for package in paths if package == _TEST_STARTER]
    values |= {
        "framework": json.dumps(for_nodes),
        "dev": json.dumps([*for_tests, *_TEST_LIBRARIES]),
        "test_libraries": json.dumps(_TEST_LIBRARIES),
        "framework_paths": _write_sources(for_nodes, paths),
        "dev_paths": _write_sources(for_tests, paths),
    }
    requirements = "".join(f"./{paths[package]}\n" for package in for_nodes)
    (folder / "requirements.txt").write_text(_ABOUT_REQUIREMENTS + requirements, encoding="utf-8", newline="\n")
    yield from (folder / "requirements.txt", *wheels)
    for templates in _FOLDERS[kind]:
        for place, template in _templates(files("app_framework.cli") / "templates" / templates, PurePosixPath()):
            path = folder / str(place).replace("module/", f"{values['module']}/")
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_text(
                Template(template.read_text(encoding="utf-8")).substitute(values), encoding="utf-8", newline="\n"
            )
            yield path


def _name_package(name: str, kind: Kind) -> str:
    """Return the name of a project's package. It is no keyword, and hides no library and no other folder."""
    package = name.replace("-", "_")
    if kind == "starter":
        return f"{package}_starter"
    is_library = package in sys.stdlib_module_names or getattr(find_spec(package), "origin", None) is not None
    return f"{package}_app" if is_library or keyword.iskeyword(package) or package in _RESERVED else package


def _write_sources(names: list[str], paths: dict[str, str]) -> str:
    """Return the lines of TOML that tell uv or Poetry where the wheels are."""
    return "".join(f'{name} = {{ path = "{paths[name]}" }}\n' for name in names)


def _templates(folder: Traversable, above: PurePosixPath) -> Iterator[tuple[PurePosixPath, Traversable]]:
    """Yield each template with the path of its file."""
    for entry in sorted(folder.iterdir(), key=lambda path: path.name):
        if entry.is_dir():
            yield from _templates(entry, above / entry.name)
        elif entry.name.endswith(_SUFFIX):
            name = entry.name.removesuffix(_SUFFIX)
            yield above / (f".{name.removeprefix('dot-')}" if name.startswith("dot-") else name), entry


def _make_compatible_requirement(version: str) -> str:
    """Return the requirement that accepts this version and all later ones that keep what it offers.

    >>> _make_compatible_requirement("0.1.3")
    '>=0.1,<1'
    """
    major, minor, *_ = version.split(".")
    return f">={major}.{minor},<{int(major) + 1}"
