"""The columns that a table has under other names than its files, or in addition to theirs."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, field

from app_framework.database.files.errors import FileRefusedError
from app_framework.database.model.schema import Table


@dataclass(frozen=True, slots=True)
class ColumnNaming:
    """The names that the declaration of a table gives to columns."""

    file_column: str = ""  # the column with the file of each row; empty for none
    renamed: Mapping[str, str] = field(default_factory=dict)  # the previous name of each column, by its new name

    @classmethod
    def of(cls, table: Table) -> ColumnNaming:
        """Return the names that a table declares."""
        return cls(table.source.file_column if table.source else "", table.renamed_columns)

    def align_files(self, headers: Sequence[Collection[str]]) -> list[dict[str, str]]:
        """Return for each file the new names of the columns that other files have under these names.

        >>> ColumnNaming(renamed={"area": "region"}).align_files([["Region"], ["area"], ["area", "region"]])
        [{'Region': 'area'}, {}, {}]
        """
        present = {name.casefold() for header in headers for name in header}
        mixed = {new: old for new, old in self.renamed.items() if new.casefold() in present}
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


def find_new_names(columns: Iterable[str], renamed: Mapping[str, str]) -> dict[str, str]:
    """Return the new names of the columns that a file has only under their previous ones."""
    own = {name.casefold(): name for name in columns}
    return {
        own[old.casefold()]: new for new, old in renamed.items() if old.casefold() in own and new.casefold() not in own
    }
