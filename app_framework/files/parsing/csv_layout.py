"""The layout of a CSV file: how its values are separated, where its table begins, and the names of its columns.

Separator and header are one choice: the separator with which nearly all lines have the values of the header. Lines that
differ are errors, which the strict reader reports. They never make another separator fit better.
"""

from __future__ import annotations

import csv
import re
import unicodedata
from collections import Counter
from collections.abc import Collection, Iterable, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from itertools import groupby, islice, pairwise, zip_longest
from mmap import ACCESS_READ, mmap
from pathlib import Path

from app_framework.files.encoding import TextForm
from app_framework.files.errors import FileRefusedError, setting
from app_framework.files.parsing.notation import kind_of
from app_framework.files.settings import FileSettings

SAMPLE_CHARS = 1 << 18
SAMPLE_ROWS = 1_000
TITLE_ROWS_MAX = 10
COLUMNS_MAX = 10_000
VALUE_CHARS_MAX = 16 << 20
"""The maximum length of a value, so that a missing quotation mark cannot exhaust the memory."""

DELIMITERS = ("\t", ";", "|", ",")
"""The possible delimiters. If several fit equally well, the first one is used."""

NEARLY_ALL = 0.8
"""The share of lines that must have the values of the header."""

COMMENT = re.compile(r"#+|%+|--+|//|;+")
"""The beginning of a line that may be a comment."""
_SEPARATOR_LINE = re.compile(r'"?sep=(?P<sign>.)"?\s*', re.IGNORECASE)
_YEAR = re.compile(r"(?:19|20)\d\d")
_DECIMAL_COMMAS = re.compile(r"(?:[-+]?[0-9.]+(?:,[0-9]+)?\s+)*")
_FRACTION = re.compile(r",0[0-9]|^\S[^,\n]*$", re.MULTILINE)
"""The sign of decimal commas: whole numbers of a second column have no leading zero, and each line has two."""
_QUOTED_LINES = re.compile(rb'"(?<=[\t\n]")([^"\n]*\n[^"]*)"')
_IN_SINGLE_QUOTES = re.compile(r"'[^'\"]*'(?:[,;|\t]'[^'\"]*')+\s*")

csv.field_size_limit(max(csv.field_size_limit(), VALUE_CHARS_MAX))


@dataclass(frozen=True, slots=True)
class CsvLayout:
    """The signs between and around values, and the columns of a CSV file."""

    delimiter: str  # the sign between two values
    quote: str  # the quotation mark around values; empty if there is none
    names: tuple[str, ...] = ()  # the names of the columns; empty for a column without a name
    first_row: int = 0  # the number of rows before the first row of values
    titles: int = 0  # the number of title rows above the header
    last_rows: int = 0  # the number of rows below the table
    spaced: bool = False  # whether every delimiter is followed by a space that is not part of the value
    escape: str = ""  # the sign before a quotation mark inside a value; empty if the mark is written twice
    comment: str = ""  # the beginning of lines that are comments
    has_short_rows: bool = False  # whether rows may lack their last values
    left_out: frozenset[int] = frozenset()  # the lines on which rows begin that are not part of the table
    end: int = 0  # the first line below the table; 0 if it is not known

    @property
    def is_plain(self) -> bool:
        """Whether the engine can read the file: several columns, and only their rows."""
        special = self.titles or self.last_rows or self.spaced or self.escape or self.comment
        return not (special or self.left_out or self.end) and self.first_row <= 1 < len(self.names)


def csv_layout(
    path: Path,
    form: TextForm,
    settings: FileSettings,
    *,
    file: str = "",
    header: bool = False,
    known: Collection[str] = (),
) -> CsvLayout:
    """Recognise the layout of a file from its first rows.

    Args:
        path: the file.
        form: its encoding.
        settings: the user's settings for it.
        file: the name for messages.
        header: whether a row must contain the column names, unless the settings define something else.
        known: the names of columns that the file may have.

    Raises:
        FileRefusedError: the file has no rows, or it is unclear where its table begins.
    """
    lines = _read_first_lines(path, form.encoding)
    separator = _SEPARATOR_LINE.fullmatch(lines[0].rstrip("\r\n")) if lines else None
    if separator:
        lines = lines[1:]
    known = {column_name(name).casefold() for name in known}
    layout = _choose_signs(settings, lines)
    chosen = settings.delimiter or (separator["sign"] if separator else "")
    text = "".join(lines) + "\n"
    is_named = isinstance(settings.header, tuple) or len(known) > 1
    is_open = settings.header is None or _FRACTION.search(text)
    if not chosen and not is_named and is_open and "," in text and _DECIMAL_COMMAS.fullmatch(text):
        reason = f"`{next(line.strip() for line in lines if ',' in line)}` may be one number or two values"
        raise FileRefusedError(
            reason, file=file, line=1, advice='Set `delimiter: ";"` for one column, or `delimiter: ","`'
        )
    tables = [
        _Table.of(replace(layout, delimiter=sign), lines, settings, known)
        for sign in chosen or _list_possible_separators(lines)
    ]
    table = max(tables, key=_rank_table)
    if not chosen and not table.is_table:
        unused = next(sign for sign in (",", *DELIMITERS, "\x1f") if not any(sign in line for line in lines))
        table = _Table.of(replace(layout, delimiter=unused), lines, settings, known)
    if table.start >= len(table.rows):
        raise FileRefusedError("the file has no rows", file=file)
    first = table.rows[table.start]
    line = table.lines[table.start] + bool(separator)
    if not settings.comment and (sign := table.comment(lines)):
        reason = "the line may be a comment or a row"
        advice = f'Set `comment: "{sign[0]}"`, or `comment: none`'
        raise FileRefusedError(reason, file=file, line=sign[1] + bool(separator), advice=advice)
    if table.doubt:
        raise FileRefusedError(table.doubt[0], file=file, line=line, advice=table.doubt[1])
    if len(first) > COLUMNS_MAX:
        raise FileRefusedError(f"it has {len(first):,} columns, at most {COLUMNS_MAX:,} are read", file=file)
    has_header = settings.header if isinstance(settings.header, bool) else settings.header is None and header
    if settings.header is None and not header:
        found = table.has_header(known)
        if found is None:
            raise FileRefusedError(
                f"`{', '.join(first)}` may name the columns or be a row of values",
                file=file,
                line=line,
                advice="Set `header: true` or `header: false`",
            )
        has_header = found
    if table.layout.delimiter == "\t" and not settings.quote:
        _check_lines(path, file)
    if isinstance(settings.header, tuple):
        names = settings.header
    else:
        names = tuple(column_name(cell) if has_header else "" for cell in first)
    return replace(
        table.layout,
        names=names,
        first_row=bool(separator) + table.start + has_header,
        titles=table.start,
        last_rows=settings.skip_last_rows or 0,
        has_short_rows=bool(settings.fill_short_rows),
    )


def csv_signs(path: Path, form: TextForm, settings: FileSettings) -> CsvLayout:
    """Return the signs between and around the values of a file, wherever its table is."""
    lines = _read_first_lines(path, form.encoding)
    layout = _choose_signs(settings, lines)
    signs = settings.delimiter or DELIMITERS
    return max(
        (_Table.of(replace(layout, delimiter=sign), lines, settings, ()) for sign in signs), key=_rank_table
    ).layout


def _rank_table(table: _Table) -> tuple[bool, ...]:
    """Return the sort key for the best separator."""
    return table.is_table, table.share >= 0.5, not table.doubt, table.share >= NEARLY_ALL


def _choose_signs(settings: FileSettings, lines: Sequence[str]) -> CsvLayout:
    """Return a layout with all signs but the separator."""
    escape = settings.escape if settings.escape != '"' else ""
    comment = "" if settings.comment == "none" else settings.comment
    return CsvLayout("", _quote(settings, lines), escape=escape, comment=comment)


def column_name(text: str) -> str:
    """Return a column name without surrounding spaces, in Unicode form NFC, so that names can be compared."""
    return unicodedata.normalize("NFC", text.strip())


def known_names(names: Iterable[str], columns: Iterable[str]) -> list[str]:
    """Return names in the spelling of the columns, if they differ only in letter case."""
    known = {column_name(column).casefold(): column for column in columns}
    return [known.setdefault(column_name(name).casefold(), name) for name in names]


def width(row: Sequence[str]) -> int:
    """Return the number of values in a row, without empty ones at the end."""
    place = len(row)
    while place and not row[place - 1].strip():
        place -= 1
    return place


@dataclass(frozen=True, slots=True)
class _Table:
    """The table that the first rows of a file contain if one sign separates its values."""

    layout: CsvLayout
    rows: list[list[str]]
    lines: list[int]  # the line on which each row begins, from 1
    start: int  # the first row of the table, which may name the columns
    is_named: bool  # whether that row must name the columns, because the values below it are of another kind
    doubt: tuple[str, ...]  # the reason why the table may begin elsewhere, and the settings that decide
    share: float  # the share of rows that have the values of the first one, or any separator if that one is in doubt

    @classmethod
    def of(cls, layout: CsvLayout, lines: Sequence[str], settings: FileSettings, known: Collection[str]) -> _Table:
        """Split lines into rows and find the table."""
        rows, begins = _read_first_rows(lines, layout)
        start, is_named, doubt = _start(rows, settings, known)
        if not layout.spaced and start < len(rows) and len(rows[start]) > 1:
            spaced = replace(layout, spaced=all(cell.startswith(" ") for cell in rows[start][1:]))
            if spaced.spaced:
                return cls.of(spaced, lines, settings, known)
        first = rows[start] if start < len(rows) else []
        below = [
            len(row) > 1 if doubt else width(row) <= len(first) and width(first) <= len(row)
            for row in rows[start + 1 :]
            if width(row)
        ]
        return cls(layout, rows, begins, start, is_named, doubt, sum(below) / len(below) if below else 1.0)

    @property
    def is_table(self) -> bool:
        """Whether the sign separates columns."""
        several = self.start < len(self.rows) and width(self.rows[self.start]) > 1
        return several and (not self.doubt or self.share >= NEARLY_ALL)

    def comment(self, lines: Sequence[str]) -> tuple[str, int] | None:
        """Return the beginning of a line among the rows that may be a comment, and its number.

        Such a line has a space after the sign, or a text where the other rows have numbers or dates.
        """
        places = [place for place in range(self.start + (not self.doubt), len(self.rows)) if width(self.rows[place])]
        signs = {place: COMMENT.match(lines[self.lines[place] - 1]) for place in places}
        marked = [
            (sign, self.lines[place]) for place, sign in signs.items() if sign and sign[0][0] != self.layout.delimiter
        ]
        kinds = {kind_of(self.rows[place][0]) for place, sign in signs.items() if not sign}
        if not marked or 2 * len(marked) > len(places):
            return None
        found = (
            candidate
            for candidate in marked
            if "text" not in kinds or candidate[0].string[candidate[0].end() :][:1].isspace()
        )
        return next(((sign[0], line) for sign, line in found), None)

    def has_header(self, known: Collection[str]) -> bool | None:
        """Return whether the first row names the columns, None if that is unclear."""
        first = self.rows[self.start]
        below = self.rows[self.start + 1 :]
        cells = {place: cell.strip() for place, cell in enumerate(first) if cell.strip()}
        values = [cell for cell in cells.values() if kind_of(cell) in ("number", "date")]
        if self.is_named or not values or any(column_name(cell).casefold() in known for cell in cells.values()):
            return True
        if any(f"column{place}" in known for place in cells):
            return False
        if len(values) == len(cells):
            return None if _are_labels(values) else False
        # A name does not stand among the values of its own column.
        texts = {place: cell for place, cell in cells.items() if cell not in values}
        again = any(row != first and any(row[place:][:1] == [first[place]] for place in texts) for row in below)
        return False if again else None


def _start(
    rows: Sequence[Sequence[str]], settings: FileSettings, known: Collection[str]
) -> tuple[int, bool, tuple[str, ...]]:
    """Return the first row of the table, whether it must name the columns, and the doubt about it.

    Rows above it are titles. They are skipped if the row below them must name the columns, or if each has one value and
    they end with a blank line. Otherwise a user has to decide.
    """
    skipped = min(settings.skip_rows or 0, len(rows))
    rows = [*[[]] * skipped, *rows[skipped:]]
    filled = [place for place, row in enumerate(rows) if width(row)]
    if not filled:
        return len(rows), False, ()
    named, shared = _find_header_rows(rows, filled, known)
    if settings.skip_rows is not None:
        return filled[0], filled[0] == named, ()
    top = filled[0]
    head = filled[: TITLE_ROWS_MAX + 1]
    if named is not None and (named in head or _follows_notes(rows, filled, named)) and settings.header is None:
        names = [column_name(cell) for cell in rows[named] if cell.strip()]
        if named == top or len(set(names)) == len(names):
            return named, True, ()
        reason = f"`{', '.join(names)}` has names twice, and `{', '.join(rows[top])}` above may belong to them"
        header = setting("header", _join_names(rows[filled[filled.index(named) - 1]], rows[named]))
        return named, True, (reason, f"Set `skip-rows: {named + 1}` and {header}, or `skip-rows: {named}`")
    usual = sorted(width(rows[place]) for place in filled)[len(filled) // 2]
    first = next(place for place in filled if width(rows[place]) >= usual)
    if first == top and filled[1:2] == [shared] and settings.header is None:
        first = filled[1]
    if usual == 1 and (below_notes := _find_short_table(rows, filled)) is not None:
        first = below_notes
    elif 2 * filled.index(first) >= len(filled):
        first = top  # there are more titles than rows
    if first == top or not rows[top][0].strip():
        return top, False, ()  # the first column may have no name
    are_single = all(sum(bool(cell.strip()) for cell in row) < 2 for row in rows[:first])
    if are_single and first in head and (settings.header is not None or not width(rows[first - 1])):
        return first, False, ()
    lacks_name = first == top + 1 and len(rows[first]) == len(rows[top]) + 1 > 2 and not has_texts_only(rows[first])
    if settings.header is not None or lacks_name:
        return top, lacks_name, ()
    reason = f"`{', '.join(rows[first])}` may name the columns, or be a row of values below `{', '.join(rows[top])}`"
    other = '`delimiter: "\\t"` if each line is one value' if are_single else "`skip-rows: 0`"
    if comment := COMMENT.match(rows[top][0]):
        other = f'`comment: "{comment[0]}"`'
    return first, False, (reason, f"Set `skip-rows: {first}`, or {other}")


def _follows_notes(rows: Sequence[Sequence[str]], filled: Sequence[int], header: int) -> bool:
    """Return whether all rows above a header are narrower than its table, and begin with words, however many."""
    names = rows[header]
    above = [rows[place] for place in filled if place < header]
    cells = width(names) * (len(filled) - len(above))
    are_notes = all(width(row) < width(names) and kind_of(row[0]) in ("text", "") for row in above)
    return are_notes and has_texts_only(names) and cells > 4


def _find_short_table(rows: Sequence[Sequence[str]], filled: Sequence[int]) -> int | None:
    """Return the header of a table that has fewer rows than there are lines with one value."""
    runs = ([*places] for is_wide, places in groupby(filled, lambda place: width(rows[place]) > 1) if is_wide)
    header, *below = max(runs, key=len, default=[0])
    columns = zip(*(rows[place] for place in below), strict=False)
    has_values = any({*map(kind_of, cells)} - {""} in ({"number"}, {"date"}) for cells in columns)
    return header if len(below) > 1 and has_values and has_texts_only(rows[header]) else None


def _find_header_rows(
    rows: Sequence[Sequence[str]], filled: Sequence[int], known: Collection[str]
) -> tuple[int | None, int | None]:
    """Return the row that must name the columns, and a row that may do so.

    The first one has the known names, or the only text of a column that otherwise has numbers or dates. The other one
    has only texts, and the last one of such a column. A single text with a digit may be a code, such as 12a.
    """
    for place in filled[: TITLE_ROWS_MAX + 1]:
        names = {column_name(cell).casefold() for cell in rows[place] if cell.strip()}
        if names <= set(known) and (len(names) > 1 or len(known) == 1):
            return place, None
    found: set[int] = set()
    last: Counter[int] = Counter()
    gap = 0
    for column, cells in enumerate(zip_longest(*rows, fillvalue="")):
        name, is_only = _find_last_name(cells)
        if is_only:
            above = None if name == filled[0] or last[name] else _find_names_above(rows, name, gap)
            found.add(name if above is None else above)
        elif name > 0:
            last[name] += 1
        elif not gap and not width(cells):
            gap = column
        if filled[0] in found:
            break
    shared = (
        place
        for place, names in last.items()
        if has_texts_only(rows[place]) and (names > 1 or not re.search("[0-9]", "".join(rows[place])))
    )
    return min(found, default=None), min(shared, default=None)


def _find_names_above(rows: Sequence[Sequence[str]], place: int, gap: int) -> int | None:
    """Return a row of texts that is as wide as the table, above a row whose label may only stand beside the table.

    Args:
        rows: the rows.
        place: the row with the label.
        gap: the first empty column before the label; 0 if there is none.
    """
    counts = [sum(bool(cell.strip()) for cell in row[: gap or None]) for row in rows]
    below = sorted(filter(None, counts[place + 1 :])) or [counts[place]]
    wide = (at for at in range(place) if counts[at] >= max(2, below[len(below) // 2]))
    first = next(wide, None)
    is_joined = first is not None and all(counts[first:place])
    return first if first is not None and is_joined and has_texts_only(rows[first]) else None


def has_texts_only(row: Sequence[str]) -> bool:
    """Return whether a row may have names or notes."""
    return {*map(kind_of, row)} <= {"text", ""}


def _join_names(groups: Sequence[str], names: Sequence[str]) -> list[str]:
    """Return the names of a header with two rows. A cell of the upper row also stands for the empty ones after it."""
    joined = []
    group = ""
    for above, name in zip_longest(groups[: len(names)], names, fillvalue=""):
        group = column_name(above) or group
        joined.append(f"{group} {column_name(name)}".strip())
    return joined


def _find_last_name(cells: Sequence[str]) -> tuple[int, bool]:
    """Return the position of the last text above the numbers or dates of a column, and whether nothing is above it.

    It is -1 if the column does not end with at least two numbers or dates, or one below the only text.
    """
    below = ""
    count = 0
    for place in range(len(cells) - 1, -1, -1):
        kind = kind_of(cells[place])
        if below and kind and kind != below:
            is_only = not any(cell.strip() for cell in cells[:place])
            is_name = kind == "text" or (kind == "date" and below == "number")
            return (place, is_only) if is_name and (is_only or count > 1) else (-1, False)
        if kind == "text":
            break
        below = below or kind
        count = count + bool(kind)
    return -1, False


def _are_labels(values: Sequence[str]) -> bool:
    """Return whether numbers may be names: years, or numbers with the same step between them."""
    if len(values) < 2 or not all(value.isdecimal() and len(value) < 10 for value in values):
        return False
    numbers = [int(value) for value in values]
    steps = {after - before for before, after in pairwise(numbers)}
    is_row = len(steps) == 1 and min(steps) > 0 and (len(values) > 2 or numbers in ([0, 1], [1, 2]))
    return is_row or all(map(_YEAR.fullmatch, values))


def _list_possible_separators(lines: Sequence[str]) -> Sequence[str]:
    """Return the signs that may separate values. A comma in numbers below a single name is a decimal sign."""
    name, *numbers = [line.strip() for line in lines if line.strip()] or [""]
    is_one_column = (
        numbers and kind_of(name) == "text" and "," not in name and {*map(kind_of, numbers)} <= {"number", ""}
    )
    return DELIMITERS[:-1] if is_one_column else DELIMITERS


def _quote(settings: FileSettings, lines: Sequence[str]) -> str:
    if settings.quote:
        return "" if settings.quote == "none" else settings.quote
    return "'" if lines and _IN_SINGLE_QUOTES.fullmatch(lines[0]) else '"'


def _check_lines(path: Path, file: str) -> None:
    """Check that no value of a tab-separated file contains a row, because its quotation marks may belong to texts.

    Raises:
        FileRefusedError: quotation marks around a value contain a line end and tabs.
    """
    with path.open("rb") as opened, mmap(opened.fileno(), 0, access=ACCESS_READ) as content:
        for value in _QUOTED_LINES.finditer(content):
            if b"\t" in value[1]:
                raise FileRefusedError(
                    "a value in quotes contains a line with tabs",
                    file=file,
                    line=content[: value.start(1)].count(b"\n") + 1,
                    advice="Set `quote: none` if quotation marks are part of texts, otherwise `quote: '\"'`",
                )


def _read_first_lines(path: Path, encoding: str) -> list[str]:
    """Return the first lines with their line ends, without an incomplete last one."""
    lines: list[str] = []
    with path.open(encoding=encoding, newline="", errors="replace") as file:
        room = SAMPLE_CHARS
        while room > 0 and (line := file.readline(room)):
            room -= len(line)
            lines.append(line)
        if len(lines) > 1 and file.read(1):
            lines.pop()
    return lines


def _read_first_rows(lines: Iterable[str], layout: CsvLayout) -> tuple[list[list[str]], list[int]]:
    """Return the rows before the first one that cannot be read, with their lines.

    The strict reader explains the problem later.
    """
    reader = CsvReader(lines, layout, strict=False)
    rows = list[list[str]]()
    begins = [1]
    with suppress(csv.Error):
        for row in islice(reader, SAMPLE_ROWS):
            rows.append(row)
            begins.append(reader.line_num + 1)
    return rows, begins


class CsvReader:
    """Reads rows. Comments between them are blank lines, and escape signs before ordinary signs are text.

    Args:
        lines: the lines with their line ends.
        layout: their layout.
        strict: whether a quotation mark in the wrong place is an error.
    """

    def __init__(self, lines: Iterable[str], layout: CsvLayout, *, strict: bool = True) -> None:
        self._layout = layout
        self._begins_row = True
        self._is_in_quotes = False  # whether the line that is read continues a value
        if strict and layout.quote:
            lines = self._remove_padding(lines)
        self._rows = csv.reader(
            self._changed(lines) if layout.escape or layout.comment else lines,
            delimiter=layout.delimiter,
            quotechar=layout.quote or None,
            quoting=csv.QUOTE_MINIMAL if layout.quote else csv.QUOTE_NONE,
            escapechar=layout.escape or None,
            strict=strict,
            skipinitialspace=layout.spaced,
        )

    @property
    def line_num(self) -> int:
        """The number of lines that have been read."""
        return self._rows.line_num

    def __iter__(self) -> CsvReader:
        return self

    def __next__(self) -> list[str]:
        self._begins_row = True
        self._is_in_quotes = False
        return next(self._rows)

    def _remove_padding(self, lines: Iterable[str]) -> Iterator[str]:
        """Yield lines without the spaces and tabs behind quoted values, with which banks keep Excel off their texts."""
        layout = self._layout
        quote = re.escape(layout.quote)
        delimiter = re.escape(layout.delimiter)
        escape = re.escape(layout.escape)
        spaces = " \t".replace(layout.delimiter, "")
        padding = rf"[{spaces}]+(?=[{delimiter}\r\n]|\Z)"
        start = f"(?<![^{delimiter}]){' *' if layout.spaced else ''}"
        content = f"[^{quote}{escape}]++|{quote}{quote}" + (f"|{escape}." if escape else "")
        # Each value is matched as a whole, so that nothing inside it looks like its end.
        value = re.compile(rf"({start}{quote}(?:{content})*+(?:{quote}|\Z))(?:{padding})?", re.DOTALL)
        may_have_padding = re.compile(quote + padding).search
        for line in lines:
            opened = layout.quote if self._is_in_quotes else ""
            self._is_in_quotes = True
            yield value.sub(r"\1", opened + line)[len(opened) :] if may_have_padding(line) else line

    def _changed(self, lines: Iterable[str]) -> Iterator[str]:
        escape = self._layout.escape
        comment = self._layout.comment
        pair = re.compile(f"{re.escape(escape)}(.)", re.DOTALL)
        special = {self._layout.quote, escape, self._layout.delimiter, "\r", "\n"}
        for line in lines:
            if comment and self._begins_row and line.startswith(comment):
                yield "\n"
                continue
            self._begins_row = False
            yield pair.sub(lambda found: ("" if found[1] in special else escape) + found[0], line) if escape else line
