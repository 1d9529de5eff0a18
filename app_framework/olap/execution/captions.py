"""The field ``captions`` of a download, which replaces the names in the header of a CSV file or a workbook."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from copy import copy
from dataclasses import replace
from typing import TYPE_CHECKING

from app_framework.errors import near_matches
from app_framework.olap.cellset import CellColumn, CellSet
from app_framework.olap.errors import INVALID_QUERY, INVALID_REQUEST, QueryError, QueryProblem
from app_framework.olap.query import ENTRIES_MAX, NAME_CHARS_MAX, is_unicode

if TYPE_CHECKING:
    from app_framework.olap.execution.drillthrough import RowSet, RowSetColumn

FIELD = "captions"
Captions = Mapping[str, str]

_FORMATS = ("text/csv", "application/vnd.openxmlformats")


def split_captions(document: object, media_type: str) -> tuple[object, Captions]:
    """Return a query or a drillthrough without its captions, and these.

    Raises:
        QueryError: they are not texts by name, or the format has no header.
    """
    if not isinstance(document, Mapping) or FIELD not in document:
        return document, {}
    captions = {} if document[FIELD] is None else document[FIELD]
    if not isinstance(captions, Mapping) or len(captions) > ENTRIES_MAX or not all(map(_is_caption, captions.values())):
        text = f"`captions` maps up to {ENTRIES_MAX:,} columns to texts of up to {NAME_CHARS_MAX:,} characters."
        raise QueryError.of([QueryProblem(INVALID_REQUEST, FIELD, text)])
    if captions and not media_type.startswith(_FORMATS):
        raise QueryError.of([QueryProblem(INVALID_QUERY, FIELD, "only CSV and workbooks have `captions`.")])
    return {key: value for key, value in document.items() if key != FIELD}, dict(captions)


def caption_cells(cells: CellSet, captions: Captions) -> CellSet:
    """Return a result with captions as the names of its columns.

    Raises:
        QueryError: the result lacks a column.
    """
    if not captions:
        return cells
    shown = copy(cells)
    shown.columns = _rename_columns(cells.columns, captions)
    return shown


def caption_rows(rows: RowSet, captions: Captions) -> RowSet:
    """Give captions to the columns of some rows, and return them. After an error, they are closed."""
    try:
        rows.columns = _rename_columns(rows.columns, captions)
    except QueryError:
        rows.close()
        raise
    return rows


def _rename_columns[C: (CellColumn, RowSetColumn)](columns: Sequence[C], captions: Captions) -> tuple[C, ...]:
    names = [column.name for column in columns]
    for name in captions:
        if name not in names:
            text = f"the result has no column {name!r}."
            raise QueryError.of([QueryProblem(INVALID_QUERY, f"{FIELD}.{name}", text, near_matches(name, names))])
    return tuple(replace(column, name=captions.get(column.name, column.name)) for column in columns)


def _is_caption(text: object) -> bool:
    return isinstance(text, str) and len(text) <= NAME_CHARS_MAX and is_unicode(text)
