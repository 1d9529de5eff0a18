"""Requests of a test to a node over HTTP, whose responses get the types that they had on the node."""

from __future__ import annotations

import json
from collections.abc import Callable, Mapping, Sequence
from datetime import date, datetime
from decimal import Decimal
from typing import Any

import httpx

from app_framework.client.errors import problem_error
from app_framework.olap.cellset import CellColumn, CellSet
from app_framework.olap.model.hint import read_hints


def request_json(client: httpx.Client, method: str, path: str, body: object = None) -> Any:
    """Send a request, and return the JSON response. Errors are raised as by the Python client."""
    content = None if body is None else json.dumps(body, default=_write_text)
    response = client.request(method, path, content=content, headers={"Content-Type": "application/json"})
    document = json.loads(response.text, parse_float=Decimal)
    if response.is_error:
        raise problem_error(str(response.url), response.status_code, document)
    return document


def _write_text(value: object) -> str:
    return value.isoformat() if isinstance(value, date) else str(value)


def cell_set(document: Mapping[str, Any]) -> CellSet:
    """Return the JSON of a response as the `CellSet` that the node had."""
    columns = [
        CellColumn(str(column["name"]), column["role"], str(column["type"]), column.get("format"))
        for column in document["columns"]
    ]
    readers = [_reader(column.type) for column in columns]
    cells = CellSet(
        str(document["cube"]),
        columns,
        rows=[tuple(read(value) for read, value in zip(readers, row, strict=True)) for row in document["rows"]],
        grouping=list(document["grouping"]),
        versions=document["versions"],
        partial=document["partial"],
        missing=document.get("missing", ()),
        elapsed_ms=float(document["elapsed_ms"]),
    )
    cells.hints = read_hints(document.get("hints", ()), document.get("hintCodes"))
    return cells


def _reader(kind: str) -> Callable[[Any], object]:
    """Return a function that converts a JSON value to a type."""
    if kind.endswith("[]"):
        element = _reader(kind.removesuffix("[]"))
        return lambda values: None if values is None else [element(value) for value in values]
    for start, read in _READERS:
        if kind.startswith(start):
            return lambda value: None if value is None else read(value)
    return lambda value: value


_READERS: Sequence[tuple[str, Callable[[Any], object]]] = (
    ("decimal", Decimal),
    ("double", float),
    ("float", float),
    ("date", date.fromisoformat),
    ("timestamp", datetime.fromisoformat),
)
