"""Files as the engine reads them: each row a row of texts."""

from __future__ import annotations

from codecs import BOM_UTF8
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path

from app_framework._internal.tabular.quoting import ROW_NUMBER, literal, literal_or_null, quote
from app_framework.files.file_names import FolderValues
from app_framework.files.parsing.csv_layout import VALUE_CHARS_MAX

SMALL_BYTES = 1 << 20
ROW = ROW_NUMBER
"""The number of a row among the rows of its file, from 1."""
FILE_NUMBER = "#file number"
"""The position of the file of a row among the files of its table, from 0."""


@dataclass(frozen=True, slots=True)
class TextFile:
    """A file in which every row has the same columns and every line the same end."""

    file: str  # the name for messages
    path: Path  # the file that the engine reads
    names: tuple[str, ...]  # its columns, in their order
    delimiter: str = ","  # the sign between values
    quote: str = '"'  # the sign around values; empty for none
    line_end: str = "\n"  # the end of every line
    has_header: bool = False  # whether the first line names the columns
    numbered: bool = False  # whether a column with the row's number stands before the others
    empty_texts: bool = False  # whether two quotes with nothing between them are an empty text, and not a missing value
    is_ragged: bool = False  # whether lines may lack columns at their end
    # Further columns, whose values are in the name of the file's folder.
    folder: FolderValues = field(default_factory=dict, hash=False)

    @property
    def columns(self) -> tuple[str, ...]:
        """All columns that its rows have."""
        return (*self.names, *self.folder)

    def rows(
        self,
        nulls: Sequence[str],
        *,
        numbered: bool = False,
        with_blank: bool = False,
        beside: Sequence[Path] = (),
        file_numbers: Sequence[int] = (),
    ) -> str:
        """Return a query for the rows as texts.

        Args:
            nulls: texts that mean a missing value, besides the empty text.
            numbered: whether to add the number of each row, as column `ROW`.
            with_blank: whether lines without any value are rows.
            beside: further files in the same format.
            file_numbers: the values of a column `FILE_NUMBER`, for this file and those beside it.
        """
        places = [f"c{place}" for place in range(len(self.names))]
        read = ([ROW] if self.numbered else []) + places
        line_end = {"\n": r"\n", "\r\n": r"\r\n"}[self.line_end]
        declared = ", ".join(f"{literal(name)}: 'VARCHAR'" for name in read)
        options = [
            f"[{', '.join(literal_path(path) for path in (self.path, *beside))}]",
            "auto_detect = false",
            f"columns = {{{declared}}}",
            f"delim = {literal(self.delimiter)}",
            f"quote = {literal(self.quote)}",
            f"escape = {literal(self.quote)}",
            f"header = {str(self.has_header).lower()}",
            f"new_line = {literal(line_end)}",
            f"nullstr = [{', '.join(map(literal, ('', *nulls)))}]",
            f"allow_quoted_nulls = {str(not self.empty_texts).lower()}",
            "hive_partitioning = false",
            # With longer lines, the engine writes tables in parts of unequal sizes, which it then has to write again. A
            # file that has such lines is converted to one whose rows are numbered.
            *([f"max_line_size = {VALUE_CHARS_MAX}", f"buffer_size = {2 * VALUE_CHARS_MAX}"] if self.numbered else []),
            *(["null_padding = true", "parallel = false"] if self.is_ragged else []),
        ]
        chosen = [f"{quote(place)} AS {quote(name)}" for place, name in zip(places, self.names, strict=True)]
        chosen += [f"{literal_or_null(value)} AS {quote(name)}" for name, value in self.folder.items()]
        if file_numbers:
            chosen.append(f"{select_by_file(file_numbers)} AS {quote(FILE_NUMBER)}")
        if numbered:
            number = f"CAST({quote(ROW)} AS BIGINT)" if self.numbered else "row_number() OVER ()"
            chosen.insert(0, f"{number} AS {quote(ROW)}")
        filled = "true" if self.empty_texts or with_blank else f"coalesce({', '.join(map(quote, places))}) IS NOT NULL"
        return f"SELECT {', '.join(chosen)} FROM read_csv({', '.join(options)}) WHERE {filled}"  # noqa: S608


def joined(files: Sequence[TextFile], folder: Path) -> list[TextFile]:
    """Return files in which the rows of small ones are together, because the engine takes a millisecond for each file.

    Args:
        files: the files.
        folder: a new folder for the new files.
    """
    folder.mkdir()
    found: list[TextFile] = []
    places: dict[tuple[object, ...], Path] = {}
    for file in files:
        content = file.path.read_bytes() if file.path.stat().st_size <= SMALL_BYTES else b""
        # A value that does not end would continue in the next file.
        is_whole = not file.quote or content.count(file.quote.encode()) % 2 == 0
        if not content or not is_whole or any("\n" in name for name in file.names):
            found.append(file)
            continue
        end = file.line_end.encode()
        form = (replace(file, file="", path=Path()), *file.folder.items())
        if form not in places:
            places[form] = folder / f"{len(places)}.csv"
            found.append(replace(file, path=places[form]))
        elif file.has_header:
            content = content.partition(end)[2]
        with places[form].open("ab") as together:
            together.write(content.removeprefix(BOM_UTF8).removesuffix(end) + end)
    return found


def all_rows(
    files: Sequence[TextFile],
    columns: Sequence[str],
    nulls: Sequence[str],
    *,
    numbered: bool = False,
    with_blank: bool = False,
    with_files: bool = False,
) -> str:
    """Return a query for the rows of all files. Columns that a file does not have are null.

    Args:
        files: the files. If rows are numbered, they are parts of one file.
        columns: the columns.
        nulls: texts that mean a missing value, besides the empty text.
        numbered: whether to add the number of each row, as column `ROW`.
        with_blank: whether lines without any value are rows.
        with_files: whether to add the position of each row's file, as column `FILE_NUMBER`.
    """
    alike: dict[tuple[object, ...], list[int]] = {}
    for number, file in enumerate(files):
        form = replace(file, file="", path=Path())
        is_alone = with_files and hides_file_index(file.names)
        alike.setdefault((number,) if is_alone else (form, *file.folder.items()), []).append(number)
    queries = []
    for numbers in alike.values():
        first, *others = (files[number] for number in numbers)
        own = {name.casefold(): name for name in first.columns}
        chosen = ", ".join(
            f"{quote(own[name.casefold()])} AS {quote(name)}"
            if name.casefold() in own
            else f"CAST(NULL AS VARCHAR) AS {quote(name)}"
            for name in columns
        )
        if with_files:
            chosen += f", {quote(FILE_NUMBER)}"
        rows = first.rows(
            nulls,
            numbered=numbered,
            with_blank=with_blank,
            beside=[other.path for other in others],
            file_numbers=numbers if with_files else (),
        )
        queries.append(f"SELECT {f'{quote(ROW)}, ' if numbered else ''}{chosen} FROM ({rows})")  # noqa: S608
    return " UNION ALL ".join(queries)


def select_by_file(values: Sequence[str | int], position: str = "file_index") -> str:
    """Return the SQL of a value that depends on the position of a row's file. By default, the engine counts files."""
    written = [literal(value) if isinstance(value, str) else str(value) for value in values]
    return written[0] if len(values) == 1 else f"[{', '.join(written)}][CAST({position} AS BIGINT) + 1]"


def hides_file_index(columns: Iterable[str]) -> bool:
    """Return whether a file has to be read alone, because a column has the name under which the engine counts files."""
    return any(name.casefold().startswith("file_index") for name in columns)


def literal_path(path: Path) -> str:
    """Return a path as SQL in which the special characters of patterns are escaped."""
    return literal("".join(f"[{sign}]" if sign in "*?[" else sign for sign in str(path)))
