"""The framework's own properties: the section ``app``, and ``debug``."""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING, Literal

from pydantic import field_validator

from app_framework._internal.files.private_folder import DATA_ROOT
from app_framework._internal.system.event_loops import import_uvloop
from app_framework.boot.config.properties import ConfigPath, ConfigProperties, Duration, Field

if TYPE_CHECKING:
    from app_framework._internal.files.inventory import Inventory


class ActivateProperties(ConfigProperties):
    """The conditions under which a document of a configuration file is used."""

    on_profile: str | list[str] | None = Field(
        default=None,
        description="Profile expression that must match for this document to be used, such as `prod & !eu`.",
    )


class ConfigDataProperties(ConfigProperties):
    """The locations of configuration files, and how strictly they are checked."""

    import_: str | list[str] = Field(
        default=[],
        description="Files (relative to this one), configtree: folders and env: variables to read after this document; "
        "with optional: in front they may be missing.",
    )
    location: str | list[str] = Field(
        default=[],
        description="Files and folders to read instead of `./`, `./config/` and `./config/*/`. Only for the "
        "command line and the environment.",
    )
    additional_location: str | list[str] = Field(
        default=[],
        description="Additional files and folders, read after the others. Only for the command line and the "
        "environment.",
    )
    activate: ActivateProperties = Field(
        default=ActivateProperties(), description="Conditions for using this document."
    )
    unknown: Literal["fail", "warn"] = Field(
        default="fail", description="How to handle an unknown key or section. One in `security` always fails."
    )


class ProfilesProperties(ConfigProperties):
    """The active profiles."""

    active: str | list[str] = Field(default=[], description="Profiles to activate; the last one wins.")
    include: str | list[str] = Field(default=[], description="Profiles to activate before the active ones.")
    default: str | list[str] = Field(default=["default"], description="Profiles to use if none is activated.")
    group: dict[str, str | list[str]] = Field(
        default={}, description="Additional profiles that a profile activates, by its name."
    )


class AutoConfigureProperties(ConfigProperties):
    """The selection of auto-configurations."""

    enabled: bool = Field(default=True, description="Whether installed starters configure themselves.")
    exclude: list[str] = Field(default=[], description="Ids of auto-configurations that are not used.")


class LifecycleProperties(ConfigProperties):
    """The time limits for starting and stopping."""

    start_timeout: Duration = Field(
        default="60s", description="Timeout for starting all components. The time to load tables does not count."
    )
    timeout_per_phase: Duration = Field(
        default="15s", description="Timeout for stopping one component, such as the web server."
    )
    stop_timeout: Duration = Field(
        default="5s",
        description="Timeout for closing one component. The total for all components is `timeout-per-phase` plus this.",
    )
    drain_delay: Duration = Field(
        default="0s",
        description="Time between refusing readiness and closing the port, so that load balancers notice.",
    )
    exit_timeout: Duration = Field(
        default="2s",
        description="How long to wait for threads that are still running after shutdown, before the process "
        "exits anyway.",
    )

    @property
    def stop_s(self) -> float:
        """The time from the beginning of a stop until all components are closed."""
        return (self.drain_delay + self.timeout_per_phase + self.stop_timeout).total_seconds()


class AppProperties(ConfigProperties, prefix="app"):
    """The application's name, version and other general settings."""

    name: str = Field(default="application", min_length=1, description="Name of the application.")
    version: str | None = Field(default=None, description="Version of the application.")
    data_dir: ConfigPath = Field(
        default_factory=lambda validated: Path(DATA_ROOT) / validated["name"],
        description="Folder for all data of this node. It is created with mode 700. Default: `.app/<name>`.",
    )
    begin_empty: str = Field(
        default="",
        description="Ids of lost files, separated by commas, without which the node may start. The refusal of a start "
        "names the id. It has no effect on a sound file, or on the file that replaces the lost one.",
    )
    env_file: str | list[str] = Field(
        default=[],
        description="Files with environment variables, such as .env; variables of the process take precedence. From "
        "the command line or the environment only.",
    )
    ignore_warnings: list[str] = Field(
        default=[],
        description="Warnings of the start about code and settings are not shown if they contain one of these texts, "
        "such as the name of a class, a package or a variable.",
    )
    profiles: ProfilesProperties = Field(default=ProfilesProperties(), description="Profiles.")
    config: ConfigDataProperties = Field(default=ConfigDataProperties(), description="Configuration files.")
    autoconfigure: AutoConfigureProperties = Field(default=AutoConfigureProperties(), description="Auto-configuration.")
    lifecycle: LifecycleProperties = Field(default=LifecycleProperties(), description="Start and stop.")
    event_loop: Literal["asyncio", "uvloop"] = Field(
        default="asyncio",
        description="Event loop of the application. `uvloop` serves requests faster. It needs the package uvloop, "
        "which does not run on Windows.",
    )

    @field_validator("event_loop")
    @classmethod
    def _check_event_loop(cls, name: str) -> str:
        if name == "uvloop":
            import_uvloop()
        return name

    def open_inventory(self) -> Inventory:
        """Return the record of the files in the data folder."""
        from app_framework._internal.files.inventory import Inventory  # it loads SQLite

        return Inventory(self.data_dir, self.begin_empty.replace(",", " ").split())


class RootProperties(ConfigProperties, prefix=""):
    """Switches that belong to no section."""

    debug: bool = Field(
        default=False, description="Whether a startup failure shows its traceback and the conditions report."
    )


OWN_MODELS: tuple[type[ConfigProperties], ...] = (AppProperties, RootProperties)
