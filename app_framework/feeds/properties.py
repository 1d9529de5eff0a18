"""The configuration section ``feeds``."""

from __future__ import annotations

from datetime import timedelta
from typing import Literal

from pydantic import model_validator

from app_framework.boot import ConfigPath, ConfigProperties, DataSize, Duration, Field
from app_framework.boot.config.properties import format_size
from app_framework.database.incoming.row_formats import ROW_FORMATS
from app_framework.database.properties import FileProperties, RetentionPeriod
from app_framework.feeds import defaults
from app_framework.files.formats import FileFormat

_OF_DIRECTORIES = ("pattern", "order", "afterwards", "keep", "interval", "max_files", *FileProperties.model_fields)
_OF_SUBJECTS = ("messenger", "queue_group", "max_rows", "max_delay", "max_messages", "max_bytes")


class FeedProperties(FileProperties):
    """A feed of the files in a directory, or of the messages on a subject."""

    table: str = Field(description="Table to which the rows are added.")
    directory: ConfigPath | None = Field(
        default=None, description="Directory whose files are committed, each in one commit."
    )
    subject: str | None = Field(
        default=None,
        min_length=1,
        description="Subject whose messages are committed. `*` matches one word, `>` at the end matches the rest.",
    )
    format: FileFormat | None = Field(
        default=None,
        description="Format of files or messages. Default: for files by their suffix, for messages `json`.",
    )
    on_error: Literal["refuse", "reject"] = Field(
        default=defaults.ON_ERROR,
        description="How to handle an invalid row: reject the whole file or message, or skip only that row and store "
        "it with the rejected rows.",
    )
    commit_timeout: Duration = Field(
        default=timedelta(seconds=defaults.COMMIT_TIMEOUT_S),
        description="Timeout for one commit, including the time in the queue.",
    )
    pattern: str = Field(
        default=defaults.PATTERN,
        pattern=r"^[^/]+$",
        description="Pattern for file names, as in a shell: `*.csv`. It has no `/`.",
    )
    order: Literal["name", "time"] = Field(
        default=defaults.ORDER, description="Order of the files: by name, or the oldest first."
    )
    afterwards: Literal["move", "keep"] = Field(
        default=defaults.AFTERWARDS,
        description="Whether processed files are moved to the folders `done` and `failed`, or stay.",
    )
    keep: RetentionPeriod | None = Field(
        default=None,
        description="Period for which committed files stay in `done`, such as `last 30 days`. Default: forever.",
    )
    interval: Duration = Field(
        default=timedelta(seconds=defaults.INTERVAL_S),
        gt=timedelta(0),
        description="Interval at which the directory is read. A file is complete when it has not changed in between.",
    )
    max_files: int = Field(
        default=defaults.FILES_MAX,
        ge=1,
        description="Maximum number of files in the directory. With more, none is committed.",
    )
    messenger: str = Field(
        default="", description="Messenger to use, such as `in-memory` or `nats`. Default: that of the node."
    )
    queue_group: str = Field(
        default="", description="Queue group. Each message goes to only one of the feeds with the same group."
    )
    max_rows: int = Field(
        default=defaults.ROWS_MAX, ge=1, description="Approximate maximum number of rows in one commit."
    )
    max_delay: Duration = Field(
        default=timedelta(seconds=defaults.DELAY_MAX_S),
        description="How long a message waits for others, to be committed together.",
    )
    max_messages: int = Field(
        default=defaults.MESSAGES_MAX,
        ge=1,
        description="Maximum number of waiting messages. Additional ones are rejected or dropped.",
    )
    max_bytes: DataSize = Field(
        default=format_size(defaults.BYTES_MAX), description="Maximum size of all waiting messages."
    )

    @model_validator(mode="after")
    def _one_origin(self) -> FeedProperties:
        if (self.directory is None) == (self.subject is None):
            raise ValueError("must have exactly one of: directory, subject")
        foreign = _OF_SUBJECTS if self.directory is not None else _OF_DIRECTORIES
        if misplaced := [name.replace("_", "-") for name in foreign if name in self.model_fields_set]:
            kind = "subject" if self.directory is not None else "directory"
            raise ValueError(f"{', '.join(misplaced)}: only for a feed of a {kind}")
        if self.subject is not None and self.format not in (None, *ROW_FORMATS):
            raise ValueError(f"messages cannot be {self.format}; write {', '.join(ROW_FORMATS)}")
        if self.keep and self.afterwards == "keep":
            raise ValueError("keep limits the folder `done`, so it needs `afterwards: move`")
        return self


class FeedsProperties(ConfigProperties, prefix=""):
    """The feeds by name. A renamed feed still recognises the files that it has committed."""

    feeds: dict[str, FeedProperties] = Field(default_factory=dict, description="Feeds by name.")
