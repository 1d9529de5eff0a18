"""The tables and cubes of an `application.yml`, for tests that open them themselves."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

from app_framework.boot import Environment
from app_framework.boot.starters import discover_starters
from app_framework.database.autoconfigure import DatabaseAutoConfiguration
from app_framework.database.errors import ModelError
from app_framework.database.model.schema import Reference, Table
from app_framework.database.properties import DatabaseProperties
from app_framework.olap.autoconfigure import OlapAutoConfiguration
from app_framework.olap.model.definition import CubeDefinition
from app_framework.olap.model.reader import read_model
from app_framework.olap.properties import OlapProperties
from app_framework.testing.application.runner import ContextRunner

_NO_FILE = "optional:no such file.yml"
"""Replaces the usual locations, so that a text is not mixed with the files of the current folder."""


@dataclass(frozen=True, slots=True)
class YamlModel:
    """The tables and cubes of a file."""

    tables: Sequence[Table]  # the tables of the section ``database``
    references: Sequence[str | Reference]  # the references between the tables
    cubes: Sequence[CubeDefinition]  # the cubes of the section ``schemas``
    environment: Environment  # all configured values


def read_yaml(
    source: str | Path, sections: Sequence[type] = (), properties: Mapping[str, object] | None = None
) -> YamlModel:
    """Return the model in a folder with an `application.yml`, in such a file, or in a text.

    Args:
        source: a path or the text. Paths in a text are relative to the current folder.
        sections: the classes of further sections that the file may contain, even without their starter.
        properties: settings that override the file.

    Raises:
        ConfigurationError, ModelError: if the file has errors; the exception lists all of them.
    """
    # The file may also contain sections of other installed starters, such as `server`. They are ignored here.
    owners: dict[type, None] = dict.fromkeys([DatabaseAutoConfiguration, OlapAutoConfiguration])
    owners |= dict.fromkeys(configuration.target for configuration in discover_starters().auto_configurations)
    runner = ContextRunner(owners, sections).properties(properties or {})
    if not isinstance(source, Path):
        runner = runner.yaml(source).directory(Path.cwd()).properties({"app.config.location": _NO_FILE})
    elif source.is_dir():
        runner = runner.directory(source)
    elif source.stem == "application":  # its folder `config` belongs to it
        runner = runner.directory(source.parent)
    else:
        runner = runner.directory(source.parent).properties({"app.config.location": [source.name]})
    environment = runner.prepare().environment
    database = environment.bind(DatabaseProperties)
    olap = environment.bind(OlapProperties)
    model = read_model(olap.schemas, olap.catalogs)
    if model.problems:
        raise ModelError(model.problems)
    return YamlModel(database.declared(), database.references, model.cubes, environment)
