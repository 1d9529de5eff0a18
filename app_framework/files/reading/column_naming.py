"""The columns that a table has under other names than its files, or in addition to theirs."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Sequence
from dataclasses import dataclass, field

from app_framework.files.errors import FileRefusedError
from app_framework.files.renamed_columns import RenamedColumns, find_new_names, list_previous_names


@dataclass(frozen=True, slots=True)
class ColumnNaming:
    """The names that the declaration of a table gives to columns."""

    file_column: str = ""  # the column with the file of each row; empty for none
    renamed: RenamedColumns = field(default_factory=dict)

    def align_files(self, headers: Sequence[Collection[str]]) -> list[dict[str, str]]:
        """Return for each file the new names of the columns that the files have under several names.

        >>> ColumnNaming(renamed={"area": "region"}).align_files([["Region"], ["area"], ["area", "region"]])
        [{'Region': 'area'}, {}, {}]
        """
        present = {name.casefold() for header in headers for name in header}
        mixed = {}
        for new in self.renamed:
            previous = list_previous_names(self.renamed, new)
            if len(present.intersection(map(str.casefold, [new, *previous]))) > 1:
                mixed[new] = previous
        return [find_new_names(header, mixed) for header in headers]

    def check_file_column(self, columns: Iterable[str], file: str) -> None:
        """Check that the column for the names of files hides none of a file.

        Raises:
            FileRefusedError: the file has a column with that name.
        """
        if self.file_column and self.file_column.casefold() in map(str.casefold, columns):
            reason = f"it has a column {self.file_column!r} of its own"
            raise FileRefusedError(reason, file=file, advice="Give `file-column` another name")


AS_IN_FILES = ColumnNaming()
