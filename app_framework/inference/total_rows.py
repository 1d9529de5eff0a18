"""Rows that look like totals in data frames, Parquet and JSON. CSV files and spreadsheets are checked while loading."""

# ruff: noqa: S608 - names are quoted

from __future__ import annotations

from collections.abc import Iterator

from app_framework._internal.tabular.quoting import quote
from app_framework.files.parsing.total_labels import label_of
from app_framework.files.parsing.total_rows import CsvRecord, TotalFinder
from app_framework.inference.profile import Reader, TableProfile

END_ROWS = 200
"""The number of rows at each end of a table that show whether the others have to be read."""
CELLS_MAX = 500_000
"""The most cells that are added up. In a larger table, only the label of its first or last row counts."""
CELL_CHARS_MAX = 60


def describe_totals(reader: Reader, table: TableProfile) -> Iterator[str]:
    """Yield a warning if rows of a table look like totals of the others."""
    if found := _find_totals(reader, table):
        cells = " ".join(", ".join(found[0].cells).split())[:CELL_CHARS_MAX]
        more = f", like {len(found) - 1:,} more" * (len(found) > 1)
        yield (
            f"row {found[0].line:,} of {table.name} (`{cells}`) looks like a total{more}. If it is one, remove it,"
            " because sums count its amounts twice"
        )


def _find_totals(reader: Reader, table: TableProfile) -> list[CsvRecord]:
    columns = [column for column in table.columns.values() if column.kind != "other"]
    if table.rows < 3 or not any(column.is_number for column in columns):
        return []
    values = (column.type.write_plain(quote(column.name)) for column in columns)
    cells = ", ".join(f"coalesce(left(CAST({value} AS VARCHAR), {CELL_CHARS_MAX}), '')" for value in values)

    def read(first: int, count: int) -> list[CsvRecord]:
        rows = reader.rows(f"SELECT {cells} FROM (FROM {quote(table.name)} LIMIT {count} OFFSET {first})")
        return [CsvRecord(line, [*map(str, row)]) for line, row in enumerate(rows, first + 1)]

    ends = read(0, END_ROWS) + read(max(END_ROWS, table.rows - END_ROWS), END_ROWS)
    finder = TotalFinder(ends)
    totals = finder.find(ends)
    if len(ends) < table.rows:
        if table.rows * len(columns) > CELLS_MAX:
            labelled = (record for record in (*ends[:1], *ends[-1:]) if "total" in map(label_of, record.cells))
            return sorted({record.line: record for record in (*totals.certain, *labelled)}.values())
        if not (totals.certain or finder.has_label() or finder.has_large_end()):
            return []
        totals = finder.find(read(0, table.rows))
    return sorted([*totals.certain, *(record for record, _ in totals.doubtful)])
