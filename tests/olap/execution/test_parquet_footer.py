"""A Parquet file with a damaged footer is read or refused, and never ends the process."""

import io

import pyarrow as pa
import pyarrow.parquet as pq
import pytest

from app_framework.database.incoming.arrow_formats import read_parquet
from app_framework.database.incoming.unpacked_size import UnpackedLimit

TABLE = pa.table({"id": [1, None], "item": ["tea", None], "sizes": [["s"], []]})


def write(table):
    pq.write_table(table, sink := io.BytesIO(), row_group_size=1, store_schema=False)
    return sink.getvalue()


def read(body):
    return read_parquet(io.BytesIO(body), UnpackedLimit()).read_all()


@pytest.mark.parametrize("rows", [0, 2])
def test_a_whole_file_is_read(rows):
    assert read(write(TABLE[:rows])).to_pylist() == TABLE[:rows].to_pylist()


@pytest.mark.slow
@pytest.mark.parametrize("rows", [0, 2])
@pytest.mark.parametrize("bit", [2, 16])
def test_each_byte_of_the_footer_may_be_wrong(bit, rows):
    whole, reasons = write(TABLE[:rows]), []
    for place in range(len(whole) - 8 - int.from_bytes(whole[-8:-4], "little"), len(whole)):
        body = bytearray(whole)
        body[place] ^= bit
        try:
            read(body)
        except (ValueError, OSError) as error:
            reasons.append(str(error))
    assert reasons
