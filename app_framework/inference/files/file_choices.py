"""The settings that a user gives for some of the files that are opened."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from fnmatch import fnmatchcase
from pathlib import Path

from app_framework.database.files.errors import FileRefusedError
from app_framework.database.files.formats import FORMATS, FileFormat
from app_framework.database.files.settings import RECOGNISED, FileSettings


@dataclass(frozen=True, slots=True)
class FileChoice:
    """Settings and types of columns for some files."""

    files: str = ""  # the name or the path of a file, or a pattern; empty for all files
    settings: FileSettings = RECOGNISED
    columns: Mapping[str, str] = field(default_factory=dict)
    renamed: Mapping[str, str] = field(default_factory=dict)  # the previous name of each column, by its new name

    def concerns(self, file: str) -> bool:
        """Return whether the choice is meant for a file."""
        path = Path(file)
        names = (file, path.name, str(path.absolute()))
        is_named = self.files in names or Path(self.files).absolute() == path.absolute()
        return not self.files or is_named or any(fnmatchcase(name, self.files) for name in names)


def choice_for(files: Sequence[str], choices: Iterable[FileChoice]) -> FileChoice:
    """Return all choices for the files of one table. Those that name a file take precedence, then later ones.

    Raises:
        FileRefusedError: they give a column two previous names.
    """
    settings = RECOGNISED
    columns = dict[str, str]()
    renamed = dict[str, str]()
    for choice in sorted(choices, key=lambda choice: bool(choice.files)):
        if any(map(choice.concerns, files)):
            settings = choice.settings.over(settings)
            columns = columns | dict(choice.columns)
            for new, old in choice.renamed.items():
                if renamed.setdefault(new, old) != old:
                    reason = f"column {new!r} can have one `renamed-from`, but has {renamed[new]!r} and {old!r}"
                    raise FileRefusedError(reason, advice=f"Rename {old!r} in the header of its files")
    return FileChoice("", settings, columns, renamed)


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
