"""The doubts about cells with the results of broken formulas. A spreadsheet program shows no sum of such a column."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence

from app_framework.files.errors import join_names
from app_framework.files.file_doubt import DoubtChoice, FileDoubt
from app_framework.files.settings import FileSettings


def list_known_words(settings: FileSettings) -> tuple[str, ...]:
    """Return the texts that the settings list as missing values."""
    words = settings.null_words if isinstance(settings.null_words, tuple) else ()
    return (*words, *settings.null_values)


def doubt_errors(
    errors: Mapping[str, Sequence[tuple[str, str]]], settings: FileSettings, file: str = ""
) -> Iterable[FileDoubt]:
    """Yield a doubt for each column with errors that no setting lists.

    Args:
        errors: by column, the place and the text of each error.
        settings: the user's settings.
        file: the name for messages, unless the places are files.
    """
    known = list_known_words(settings)
    listed = settings.null_words if isinstance(settings.null_words, tuple) else ()
    # A source has one list, so each doubt names the errors of all columns.
    words = [*dict.fromkeys([*listed, *(word for cells in errors.values() for _, word in cells if word not in known)])]
    choice = DoubtChoice("read errors as missing values", {"null-words": words})
    for column, cells in errors.items():
        if shown := [f"{word} in {place}" for place, word in cells if word not in known]:
            reason = f"it has errors instead of values: {join_names(shown)}"
            yield FileDoubt("error-cells", reason, (choice,), "Correct the formulas", file=file, column=column)
