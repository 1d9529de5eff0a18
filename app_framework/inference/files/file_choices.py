"""The settings that a user gives for some of the files that are opened."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from fnmatch import fnmatchcase
from pathlib import Path

from app_framework.files.formats import FORMATS, FileFormat
from app_framework.files.renamed_columns import (
    RenamedColumns,
    collect_renames,
    list_renames,
)
from app_framework.files.settings import RECOGNISED, FileSettings


@dataclass(frozen=True, slots=True)
class FileChoice:
    """Settings and types of columns for some files."""

    files: str = ""  # the name or the path of a file, or a pattern; empty for all files
    settings: FileSettings = RECOGNISED
    columns: Mapping[str, str] = field(default_factory=dict)
    renamed: RenamedColumns = field(default_factory=dict)
    trimmed: Mapping[str, bool] = field(default_factory=dict)  # by column

    def concerns(self, file: str) -> bool:
        """Return whether the choice is meant for a file."""
        path = Path(file)
        names = (file, path.name, str(path.absolute()))
        is_named = self.files in names or Path(self.files).absolute() == path.absolute()
        return not self.files or is_named or any(fnmatchcase(name, self.files) for name in names)


def choice_for(files: Sequence[str], choices: Iterable[FileChoice]) -> FileChoice:
    """Return all choices for the files of one table. Those that name a file take precedence, then later ones."""
    settings = RECOGNISED
    columns = dict[str, str]()
    renames = []
    trimmed = dict[str, bool]()
    for choice in sorted(choices, key=lambda choice: bool(choice.files)):
        if any(map(choice.concerns, files)):
            settings = choice.settings.over(settings)
            columns = columns | dict(choice.columns)
            renames += list_renames(choice.renamed)
            trimmed |= choice.trimmed
    return FileChoice("", settings, columns, collect_renames(renames), trimmed)


def settings_for(written: FileFormat, given: FileSettings, others: Iterable[FileFormat] = ()) -> FileSettings:
    """Return the settings with which files are opened: all that can be converted safely is converted.

    Args:
        written: the format of the files.
        given: the user's settings.
        others: the formats of other files. Settings that only those can follow are left out.
    """
    own = FORMATS[written].settings
    foreign = {name for other in others for name in FORMATS[other].settings} - own
    # With `null_words`, NaN is a missing value, too, and not a number that spoils every sum.
    usual = FileSettings(convert_texts=True, flatten=True, null_words=True).chosen()
    chosen = {name: value for name, value in given.chosen().items() if name not in foreign}
    return replace(RECOGNISED, **{name: value for name, value in usual.items() if name in own} | chosen)
