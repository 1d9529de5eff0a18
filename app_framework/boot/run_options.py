"""The inputs of one run of an application."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import TYPE_CHECKING, Any

from app_framework.boot.units.registry import UnitRegistry

if TYPE_CHECKING:
    from app_framework.boot.inspection.own_code import Home
    from app_framework.boot.process_end import ProcessEnd


@dataclass(frozen=True, slots=True, repr=False)
class RunOptions:
    """All inputs of one run of an application. Nothing else of the process is read.

    Args:
        name: the application's name if the configuration has none.
        sources: the user's sources.
        directory: the folder whose `application.yml` is read.
        data_dir: the folder for the data if the configuration has none; None for one below `directory`.
        packaged: the folder of the application's module, whose configuration has the lowest precedence.
        config: a file or folder that replaces the default locations.
        profiles: active profiles, which override configured ones.
        environ: the environment variables.
        arguments: settings of the command line, ``--server.port=0``.
        properties: settings for tests, which override all others.
        inline: YAML text, for tests.
        overrides: instances by type or name that replace components.
        auto: auto-configuration classes that replace the installed ones; None for the installed ones.
        exclude: ids of auto-configurations to leave out.
        hidden_modules: modules to treat as not installed.
        manage_logging: whether this run sets up the process's logging.
        process_end: ends the process with the application; None if the process continues.
    """

    name: str = "application"
    sources: tuple[object, ...] = ()
    directory: Path = field(default_factory=Path.cwd)
    packaged: Path | None = None
    config: Path | None = None
    profiles: tuple[str, ...] = ()
    environ: Mapping[str, str] = field(default_factory=dict)
    arguments: tuple[str, ...] = ()
    properties: Mapping[str, object] = field(default_factory=dict)
    inline: str | None = None
    overrides: Mapping[Any, object] = field(default_factory=dict)
    auto: tuple[type, ...] | None = None
    exclude: tuple[str, ...] = ()
    hidden_modules: frozenset[str] = frozenset()
    manage_logging: bool = True
    process_end: ProcessEnd | None = None
    data_dir: Path | None = None
    units: UnitRegistry[Any] = field(default_factory=UnitRegistry, compare=False)
    home: Home | None = None  # the module of the `Application`, if the run is that of one
