"""Settings of the Studio's pivot, in the section ``studio``, and of the files of a saved application."""

from __future__ import annotations

from typing import Annotated

from app_framework.boot import ConfigGlob, ConfigPath, ConfigProperties, DataSize, Duration, Field
from app_framework.boot.config.properties import Deprecated

_SHARED = "open pages are followers of queries like all others"
_GONE = "the browser itself lays tables out"


class StudioProperties(ConfigProperties, prefix="studio"):
    """The pivot in the browser."""

    max_cells: int = Field(
        default=1_000_000, ge=1, description="Maximum number of cells in a pivot table (rows times columns)."
    )
    max_columns: int = Field(
        default=500, ge=1, description="Maximum number of columns in a pivot table, including totals."
    )
    query_timeout: Duration | None = Field(
        default=None, description="Timeout for each query of a pivot table. Default: `database.query-timeout`."
    )
    views_file: ConfigPath | None = Field(
        default=None, description="JSON file that keeps saved views and dashboards, instead of the database `Studio`."
    )
    max_connections: Annotated[int | None, Deprecated("server.streams.max-connections", "0.1", reason=_SHARED)] = Field(
        default=None, ge=1, description="Most browser windows with a pivot at a time."
    )
    max_message_size: Annotated[DataSize | None, Deprecated(since="0.1", reason=_GONE)] = Field(
        default=None, description="Largest message of a browser."
    )
    workers: Annotated[int | None, Deprecated(since="0.1", reason=_GONE)] = Field(
        default=None, ge=1, le=256, description="Threads that lay pivots out."
    )


class OpenedProperties(ConfigProperties, prefix="opened"):
    """The files of an application that `af open` has saved. With this section, the pages of its cubes show warnings."""

    files: tuple[ConfigGlob, ...] = Field(
        default=(), description="Folders and patterns. A file in them that no table reads is named in a warning."
    )
    columns: dict[str, tuple[str, ...]] = Field(
        default_factory=dict,
        description="Columns of the files, by table. Such a table reads only the files of its patterns that fit them.",
    )
    conversions: dict[str, dict[str, str]] = Field(
        default_factory=dict,
        description="Expressions with which cubes convert columns, by table and column. A value for which one is null "
        "is named in a warning.",
    )
    accepted_warnings: tuple[str, ...] = Field(
        default=(),
        description="Ids or texts of harmless warnings. Each stays out of the banner until its facts change.",
    )
