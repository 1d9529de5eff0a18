"""The cells of a large answer, which stay in Arrow until a program reads them as Python values.

Import this module late, because it loads pyarrow.
"""

from __future__ import annotations

import json
from base64 import b64decode
from collections.abc import Mapping
from datetime import datetime, tzinfo
from decimal import Decimal
from io import BytesIO
from typing import Any, cast
from zoneinfo import ZoneInfo

import pyarrow as pa

from app_framework._internal.arrow_values import make_finite, write_times


class ArrowCells:
    """Columns of Arrow with the values that the same answer has in JSON.

    Args:
        table: the columns, as a node sends them.
        zones: the node's rules of each named time zone in them, as a file of RFC 8536 in Base64.
    """

    def __init__(self, table: pa.Table, zones: Mapping[str, str]) -> None:
        self.columns = [pa.chunked_array([*map(make_finite, column.chunks)], column.type) for column in table.columns]
        self._zones = zones
        self._count = int(table.num_rows)

    def list_values(self, place: int, count: int | None = None) -> list[Any]:
        """Return the values of a column, or its first ones. Dates and times are texts."""
        column = self.columns[place][:count]
        if pa.types.is_temporal(column.type):
            column = pa.chunked_array([write_times(chunk, self._find_zone) for chunk in column.chunks], pa.string())
        return cast("list[Any]", column.to_pylist())

    def list_grouping(self) -> tuple[int, ...]:
        """Return the last column of the answer to a query, which is mostly zero."""
        bits = self.columns[-1]
        return (0,) * len(self) if bits.unique().to_pylist() == [0] else tuple(bits.to_pylist())

    def _find_zone(self, name: str) -> tzinfo:
        if name in self._zones:
            return ZoneInfo.from_file(BytesIO(b64decode(self._zones[name])), name)
        return cast("tzinfo", datetime.fromisoformat(f"2000-01-01T00:00{name}").tzinfo)

    def __len__(self) -> int:
        return self._count


def read_stream(body: bytes) -> tuple[dict[str, Any], ArrowCells]:
    """Return the document of a response in Arrow, which has no rows, and its cells."""
    table = pa.ipc.open_stream(body).read_all()
    metadata = table.schema.metadata
    document = json.loads(metadata[b"document"], parse_float=Decimal)
    document["versions"] = json.loads(metadata[b"versions"])  # a cached response gets later ones only there
    return document, ArrowCells(table, json.loads(metadata[b"zones"]))
