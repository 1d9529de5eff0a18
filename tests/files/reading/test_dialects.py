"""Any table that is written in any dialect of the page "Formats and conventions" is read back as it was."""

from __future__ import annotations

import csv
import io
import re
from collections.abc import Callable
from dataclasses import dataclass, field
from datetime import date, timedelta
from pathlib import Path
from tempfile import TemporaryDirectory

import pytest
from hypothesis import example, given, settings, strategies as st

from app_framework._internal.tabular.datatype import DataType
from app_framework.files.errors import FileRefusedError
from app_framework.files.reading.file_table import FileReader
from app_framework.files.settings import FileSettings
from app_framework.files.source_file import SourceFile
from tests.docs.page import ROOT
from tests.examples import examples

TEXT = st.text(st.characters(exclude_categories=["Cs", "Cc"]) | st.sampled_from(",;\t|\"'\\\n "), max_size=12)
WORD = TEXT.map(lambda text: f"x{text}x")  # never a number, a date, a missing value or a title
Row = tuple[str, int, float | None, date, bool, str]
ROWS = st.lists(
    st.tuples(
        WORD,
        st.integers(-(2**63), 2**63 - 1),
        st.none() | st.integers(-(10**7), 10**7).map(lambda cents: cents / 100),
        st.dates(date(1970, 1, 1), date(2060, 1, 1)),
        st.booleans(),
        WORD | st.just(""),
    ),
    min_size=1,
    max_size=8,
)
FIRST: Row = ("x", 1, 12.5, date(2024, 12, 31), True, "x")
"""A row that shows the kind of each column, because a table may have only missing values."""
WITH_TOTAL: list[Row] = [("xx", 998, None, FIRST[3], False, "xx"), ("xx", 999, None, FIRST[3], False, "")]
NAMES = ["name", "number", "price", "day", "paid", "note"]


@dataclass
class Dialect:
    """The way in which a file is written, and the settings that a user may have to give."""

    delimiter: str = ","
    quoting: int = csv.QUOTE_MINIMAL
    end: str = "\n"
    encoding: str = "utf-8"
    decimal: str = "."
    thousands: str = ""
    amount: str = "-#"  # a negative number; the sign is left out of others
    missing: str = ""
    day: str = "%Y-%m-%d"
    above: str = ""
    below: str = ""
    between: str = ""  # a comment between two rows
    escape: str | None = None
    settings: dict[str, object] = field(default_factory=dict)


def one_of(name: str, *values: object) -> Callable[[st.DrawFn, Dialect], None]:
    """Return a change of a dialect that needs no setting."""

    def change(draw: st.DrawFn, dialect: Dialect) -> None:
        setattr(dialect, name, draw(st.sampled_from(values)))

    return change


def told(name: str, value: object, **given: object) -> Callable[[st.DrawFn, Dialect], None]:
    """Return a change of a dialect that needs settings."""

    def change(draw: st.DrawFn, dialect: Dialect) -> None:
        if draw(st.booleans()):
            setattr(dialect, name, value)
            dialect.settings |= given

    return change


def signs(draw: st.DrawFn, dialect: Dialect) -> None:
    """Choose the signs inside numbers. Between commas, a decimal comma may be the end of a list."""
    dialect.decimal = draw(st.sampled_from([".", ","])) if dialect.delimiter != "," else "."
    dialect.thousands = draw(st.sampled_from(["", "." if dialect.decimal == "," else ",", " ", "\u00a0", "'"]))
    dialect.settings["decimal"] = dialect.decimal


def days(draw: st.DrawFn, dialect: Dialect) -> None:
    """Choose a format of dates."""
    dialect.day = draw(
        st.sampled_from(["%Y-%m-%d", "%d.%m.%Y", "%m/%d/%Y", "%d/%m/%Y", "%d-%b-%Y", "%d.%m.%y", "%d/%m/%y"])
    )
    dialect.settings["date_format"] = dialect.day


DIALECTS: dict[str, Callable[[st.DrawFn, Dialect], None]] = {
    "Encoding": one_of("encoding", "utf-8", "utf-8-sig", "utf-16"),
    "Separator": one_of("delimiter", ",", ";", "\t", "|"),
    "Quotation marks": one_of("quoting", csv.QUOTE_MINIMAL, csv.QUOTE_ALL),
    "Escaped quotation marks": told("escape", "\\", escape="\\"),
    "Line ends": one_of("end", "\n", "\r\n"),
    "Lines above the table": one_of(
        "above", "", "\n", "Sales of 2024\n\n", "Sales\nmade by the till\n", "Till 7#31.12.2024\n\n"
    ),
    "Lines below the table": told("below", "\nTotal\nmade by the till\n", skip_last_rows=2),
    "Comments": told("between", "# the second day\n", comment="#"),
    "Decimal sign and thousands": signs,
    "Negative numbers": one_of("amount", "-#", "#-", "(#)", "\u2212#"),
    "Currencies": one_of("amount", "-# €", "$-#", "-$#", "CHF -#", "(# EUR)"),
    "Missing values": one_of("missing", "", " ", "NA", "n/a", "-"),
    "Dates": days,
}
"""How each convention of the page varies. The order is that in which they are drawn."""


@st.composite
def dialects(draw: st.DrawFn) -> Dialect:
    """Draw the way in which a file is written."""
    dialect = Dialect()
    for change in DIALECTS.values():
        change(draw, dialect)
    return dialect


def shown(price: float | None, dialect: Dialect) -> str:
    """Write a number in a dialect."""
    if price is None:
        return dialect.missing
    number = f"{abs(price):,.2f}".replace(",", "_").replace(".", dialect.decimal).replace("_", dialect.thousands)
    return (dialect.amount if price < 0 else re.sub("[-()\u2212]", "", dialect.amount)).replace("#", number)


def content(rows: list[Row], dialect: Dialect) -> bytes:
    """Write rows in a dialect."""
    lines = []
    for name, number, price, day, paid, note in rows:
        cells = [name, number, shown(price, dialect), day.strftime(dialect.day), str(paid).lower(), note]
        lines.append(line(cells, dialect))
    above, below = dialect.above.replace("#", dialect.delimiter), dialect.below
    header = line(NAMES, dialect)
    text = above.replace("\n", dialect.end) + header + lines[0] + dialect.between + "".join(lines[1:]) + below
    return text.encode(dialect.encoding)


def line(cells: list[object] | list[str], dialect: Dialect) -> str:
    """Write a line."""
    text = io.StringIO(newline="")
    csv.writer(
        text,
        delimiter=dialect.delimiter,
        quoting=dialect.quoting,  # type: ignore[arg-type]
        lineterminator=dialect.end,
        escapechar=dialect.escape,
        doublequote=dialect.escape is None,
    ).writerow(cells)
    return text.getvalue()


def ends_with_sum(rows: list[Row]) -> bool:
    """Return whether a number in the last row is exactly the sum of those above it."""
    columns = ([round((row[column] or 0) * 100) for row in rows] for column in (1, 2))
    return any(last and last == sum(others) for *others, last in columns)


def read(reader: FileReader, written: bytes, given: dict[str, object]) -> list[object]:
    """Return the rows of a file."""
    with TemporaryDirectory() as folder:
        path = Path(folder) / "a.csv"
        path.write_bytes(written)
        source, declared = SourceFile(path, "a.csv"), {"note": DataType.parse("text")}
        with reader.table([source], "csv", FileSettings(**given), declared) as table:  # type: ignore[arg-type]
            assert not table.misfits(1)
            return list(table.cursor.rows(table.query))


@pytest.mark.slow
@settings(max_examples=examples(25), deadline=timedelta(seconds=20))
@given(rows=ROWS, dialect=dialects())
@example(rows=[("xx", 999, None, FIRST[3], False, note) for note in ("xx", "")], dialect=Dialect())
@example(rows=WITH_TOTAL, dialect=Dialect())
def test_a_table_comes_back_from_every_dialect(reader: FileReader, rows: list[Row], dialect: Dialect) -> None:
    """Without settings it comes back as well, or is refused with the cause."""
    rows = [FIRST, *rows]
    if dialect.delimiter == "\t":
        dialect.settings["quote"] = '"'  # some of the texts contain a line with tabs
    written = content(rows, dialect)
    expected = [(*row[:5], row[5] or None) for row in rows]
    try:
        found = read(reader, written, dialect.settings)
    except FileRefusedError as refused:
        # Nothing distinguishes such a row from a total, so the manual leaves the decision to the user.
        if not (ends_with_sum(rows) and "or a footer" in str(refused)):
            raise
        dialect.settings["skip_totals"] = False
        found = read(reader, written, dialect.settings)
    assert found == expected
    ambiguous = ("decimal", "date_format", "quote")
    needed = {name: value for name, value in dialect.settings.items() if name not in ambiguous}
    try:
        assert read(reader, written, needed) == expected
    except FileRefusedError as refused:
        assert re.search("Set `(decimal|date-format|quote)", str(refused))  # noqa: PT017


def test_the_page_lists_every_dialect() -> None:
    page = (ROOT / "docs" / "how-to" / "load-files.md").read_text(encoding="utf-8")
    text = page.partition("## Text files")[2].partition("\n## ")[0]
    assert {*re.findall(r"^\| ([A-Z][^|]*?) +\|", text, re.MULTILINE)} == {*DIALECTS, "Header", "Booleans", "Codes"}


def test_a_row_that_may_be_a_total_is_refused_without_a_setting(reader: FileReader) -> None:
    with pytest.raises(FileRefusedError, match="may be a row of the table, or a footer"):
        read(reader, content([FIRST, *WITH_TOTAL], Dialect()), {})
