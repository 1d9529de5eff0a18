"""`af new NAME`: a new project that runs and has passing tests."""

from __future__ import annotations

import importlib.metadata
import re
import unicodedata
from pathlib import Path
from typing import TYPE_CHECKING

import click

from app_framework._internal.installation import ENTRY_POINT_GROUP
from app_framework._internal.system.terminal import quote_argument
from app_framework.cli.failures import CommandError, NotPreparedError
from app_framework.cli.output import DEBUG, say

if TYPE_CHECKING:
    from app_framework.cli.project import Kind

_NAME = re.compile(r"[a-z][a-z0-9]*(-[a-z0-9]+)*")
_NAME_LENGTH_MAX = 64
_SECTIONS_OF_EVERY_NODE = ("app", "debug", "info", "logging", "management", "scheduling")
_WORDS_OF_YAML = ("false", "null", "true")
_NEEDED_STARTERS = {"sql-web": ("sql",), "sql-cubes": ("olap", "sql", "web")}
"""The starters that a project with a relational database requires, whether or not they are installed."""


@click.command("new")
@click.argument("name")
@click.option("--starter", is_flag=True, help="Create a starter instead of an application.")
@click.option("--sql", is_flag=True, help="Create an application with a relational database.")
@DEBUG
def command(name: str, starter: bool, sql: bool) -> None:
    """Create a project.

    The folder NAME gets an application.yml with a cube over a small CSV file, a package with a component and a route,
    tests, and a Dockerfile. Without the starter for cubes, it gets no cube. With --sql, the rows of the cube are in
    a relational database, and the project has a model and its migration.
    """
    from app_framework.cli.project import write_project

    if starter and sql:
        raise click.UsageError("A starter has no database of its own: omit --sql.")
    _check_name(name)
    folder = Path(name)
    _check_empty(folder)
    if starter:
        name = name.removesuffix("-starter")
        _check_section(name)
    installed = _list_installed()
    kind: Kind = "starter" if starter else _choose_kind(sql, installed)
    added = [needed for needed in _NEEDED_STARTERS.get(kind, ()) if needed not in installed]
    for path in write_project(folder, name, kind, added):
        click.echo(path.as_posix())
    if added:
        say(f"requirements.txt adds the starters that are not installed yet: {', '.join(added)}.")
    elif not starter:
        _write_schema(folder)
    run = "" if starter else "  af run --reload --profile dev\n"
    say(
        f"\nNext:\n\n  cd {quote_argument(folder)}\n"
        f'  pip install -r requirements.txt -e ".[dev]"\n{run}  python -m pytest\n'
    )


def _list_installed() -> set[str]:
    """Return the ids of the installed auto-configurations."""
    from app_framework.boot.starters import StarterError, discover_starters

    try:
        return {configuration.id for configuration in discover_starters().auto_configurations}
    except StarterError:  # it is reported when the project is complete
        return {point.name for point in importlib.metadata.entry_points(group=ENTRY_POINT_GROUP)}


def _choose_kind(sql: bool, installed: set[str]) -> Kind:
    """Return what the installed starters can run."""
    if "web" in installed and "olap" not in installed:
        return "sql-web" if sql else "web"
    return "sql-cubes" if sql else "cubes"


def _check_name(name: str) -> None:
    if _NAME.fullmatch(name) and len(name) <= _NAME_LENGTH_MAX:
        return
    suggestion = _make_slug(name)
    raise CommandError(
        f"'{name}' is not a valid project name: use lowercase letters, digits and single hyphens, start with a "
        f"letter, and use at most {_NAME_LENGTH_MAX} characters.",
        f"Did you mean: {suggestion}" if suggestion else "Choose a name such as sales or flight-ops.",
    )


def _check_section(name: str) -> None:
    """Refuse a starter whose section of application.yml, or whose auto-configuration, would be one of ours."""
    from app_framework.boot.config.missing_starters import KNOWN_STARTERS

    if name in {"engines", "web", *KNOWN_STARTERS, *_SECTIONS_OF_EVERY_NODE, *_WORDS_OF_YAML}:
        text = f"'{name}' is already a section of application.yml, so a starter cannot use it."
        raise CommandError(text, f"Choose another name, such as my-{name}.")


def _check_empty(folder: Path) -> None:
    if folder.is_dir() and not any(folder.iterdir()):
        return
    if folder.exists() or folder.is_symlink():
        kind = "is not empty" if folder.is_dir() else "exists and is not a folder"
        raise CommandError(f"{folder} {kind}; nothing was written.", "Choose another name, or remove it first.")


def _make_slug(name: str) -> str:
    """Return a similar valid name, or an empty text if there is none."""
    plain = unicodedata.normalize("NFKD", re.sub(r"(?<=[a-z0-9])(?=[A-Z])", "-", name)).encode("ascii", "ignore")
    words = re.findall(r"[a-z0-9]+", plain.decode().lower())
    return re.sub(r"^[0-9-]+", "", "-".join(words))[:_NAME_LENGTH_MAX].rstrip("-")


def _write_schema(folder: Path) -> None:
    """Write the schema for editors. A broken starter is ignored here, because the project is complete without it."""
    from app_framework.cli.schema_file import DEFAULT_PLACE, write_schema
    from app_framework.cli.selection import Selection

    try:
        write_schema(Selection(config=folder / "application.yml").environment(), folder / DEFAULT_PLACE)
    except NotPreparedError as error:
        say(f"The project is complete, but it will not run yet: {error.description}\nSee: af doctor")
