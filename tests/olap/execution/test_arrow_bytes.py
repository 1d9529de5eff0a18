"""The bytes of Arrow for users depend only on the values. Arrow does not promise the zeros on which this relies."""

import pyarrow as pa
import pytest

from app_framework.olap.cellset import CellColumn
from app_framework.olap.execution import arrow
from app_framework.olap.execution.drillthrough import RowSet, RowSetColumn
from app_framework.olap.planner.statement import Statement

pytestmark = pytest.mark.promise
ROWS = 13  # bitmaps end inside a byte, and most buffers before their padding
IS_VALID = [row % 3 != 1 for row in range(ROWS)]
TYPES = [
    *("int8", "int16", "int32", "int64", "uint8", "uint64", "float", "double", "decimal(38, 2)", "boolean"),
    *("string", "uuid", "date", "time", "timestamp", "timestamp[UTC]", "double[]", "int32[]", "int64[]"),
]


def make_bitmap(bits, stale):
    bits = [*bits, *[stale & 1] * 200]
    return pa.array(map(bool, bits), pa.bool_()).buffers()[1]


def make_offsets(width):
    return pa.array(range(0, width * ROWS + 1, width), pa.int32()).buffers()[1]


def make_column(kind, stale, is_valid=IS_VALID):
    """Return an array with the byte `stale` under its nulls and after its end."""
    validity = make_bitmap(is_valid, stale)
    if pa.types.is_boolean(kind):
        values = make_bitmap([valid or stale & 1 for valid in is_valid], stale)
        return pa.Array.from_buffers(kind, ROWS, [validity, values])
    if pa.types.is_list(kind):
        # The first list has a null element, and the null lists have stale ones.
        elements = make_column(kind.value_type, stale, [False, *is_valid[1:]])
        elements = pa.Array.from_buffers(
            elements.type, ROWS, [make_bitmap([False, *[True] * (ROWS - 1)], stale), elements.buffers()[1]]
        )
        return pa.Array.from_buffers(kind, ROWS, [validity, make_offsets(1)], children=[elements])
    is_text = pa.types.is_string(kind)
    width = 3 if is_text else kind.byte_width
    values = b"".join(b"\1".ljust(width, b"\0") if valid else bytes([stale]) * width for valid in is_valid)
    buffers = [pa.py_buffer(values + bytes([stale]) * 99)]
    if is_text:
        buffers.insert(0, make_offsets(width))
    return pa.Array.from_buffers(kind, ROWS, [validity, *buffers])


def soil_free_memory(stale):
    for size in (64, 128, 256, 512):
        for buffer in [pa.allocate_buffer(size) for _ in range(50)]:
            memoryview(buffer).cast("B")[:] = bytes([stale]) * size


def write_cells(table, name):
    columns = [CellColumn("value", "measure", name)]
    cells = arrow.ArrowCellSet("cube", columns, table, grouped=False, versions={}, elapsed_ms=0)
    return b"".join(arrow.cell_pieces(arrow.cell_stream(cells)))


def write_rows(table, name):
    columns = [RowSetColumn("value", name)]
    rows = arrow.ArrowRows(columns, len(table), {}, table)
    row_set = RowSet("cube", columns, count=len(table), versions={}, stream=rows, statement=Statement("", (), False))
    return b"".join(arrow.row_pieces(row_set))


def restamp(table, name):
    return arrow.replace_metadata(arrow.write_ipc(table.replace_schema_metadata({"versions": "1"})), "versions", "2")


@pytest.mark.parametrize("write", [write_cells, write_rows, restamp])
@pytest.mark.parametrize("rows", [slice(None), slice(1), slice(2, 4), slice(0)], ids=["all", "first", "inner", "none"])
def test_arrow_has_no_stale_bytes_under_nulls_or_after_its_rows(write, rows):
    for name in TYPES:
        streams = set()
        for stale in (0x41, 0x7E):
            table = pa.table({"value": make_column(arrow.arrow_type(name), stale)})[rows]
            soil_free_memory(stale)
            stream = write(table, name)
            assert pa.ipc.open_stream(stream).read_all()["value"] == table["value"], name
            streams.add(stream)
        assert len(streams) == 1, name
