"""The file with the JSON Schema of `application.yml` for editors."""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING

from app_framework._internal.files.private_folder import DATA_ROOT, create_private_folder
from app_framework.cli.output import as_json

if TYPE_CHECKING:
    from app_framework.boot import Environment

DEFAULT_PLACE = Path(DATA_ROOT, "application.schema.json")
"""The path of the schema in the first line of a generated `application.yml`, relative to that file."""


def schema_text(environment: Environment) -> str:
    """Return the schema of all settings of the installed starters and the application."""
    from app_framework.boot.config.schema import json_schema

    return as_json(json_schema(environment.models))


def write_schema(environment: Environment, path: Path) -> None:
    """Write the schema to a file, and create its folder if necessary."""
    if path.parent.name == DATA_ROOT:  # new projects keep their SQLite file there
        create_private_folder(path.parent)
    else:
        path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(schema_text(environment) + "\n", encoding="utf-8", newline="\n")
