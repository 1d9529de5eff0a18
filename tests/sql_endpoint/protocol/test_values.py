"""Values arrive at clients as they were, in text and binary format, and those of clients arrive here."""

from __future__ import annotations

import struct
from collections.abc import Iterator, Sequence
from datetime import UTC, date, timedelta
from decimal import Decimal
from math import inf, isnan, nan
from typing import Any

import pyarrow as pa
import pytest
from hypothesis import example, given, strategies as st
from psycopg.adapt import PyFormat, Transformer

from app_framework.sql_endpoint import SqlError
from app_framework.sql_endpoint.protocol.parameters import parameter_value
from app_framework.sql_endpoint.protocol.rows import BATCH_ROWS, BINARY_FORMAT, TEXT_FORMAT, row_messages
from app_framework.sql_endpoint.types import oid_of

TEXTS = st.text(st.characters(exclude_categories=["Cs"], exclude_characters="\0"), max_size=9)
DECIMALS = {
    kind: st.decimals(allow_nan=False, allow_infinity=False, places=kind.scale).filter(
        lambda value, kind=kind: len(value.as_tuple().digits) <= kind.precision
    )
    for kind in (pa.decimal128(5, 2), pa.decimal128(18, 0), pa.decimal128(38, 9), pa.decimal128(12, 12))
}
VALUES: dict[pa.DataType, st.SearchStrategy[Any]] = {
    pa.bool_(): st.booleans(),
    pa.int8(): st.integers(-(2**7), 2**7 - 1),
    pa.int16(): st.integers(-(2**15), 2**15 - 1),
    pa.int32(): st.integers(-(2**31), 2**31 - 1),
    pa.int64(): st.integers(-(2**63), 2**63 - 1),
    pa.uint32(): st.integers(0, 2**32 - 1),
    pa.uint64(): st.integers(0, 2**64 - 1),
    pa.float64(): st.floats(),
    pa.string(): TEXTS,
    pa.dictionary(pa.int32(), pa.string()): TEXTS,
    pa.binary(): st.binary(max_size=9),
    pa.date32(): st.dates(),
    pa.time64("us"): st.times(),
    pa.timestamp("us"): st.datetimes(),
    pa.timestamp("us", "UTC"): st.datetimes(timezones=st.just(UTC)),
    pa.duration("us"): st.timedeltas(timedelta(days=-100_000), timedelta(days=100_000)),
    pa.uuid(): st.uuids(),
    **DECIMALS,
}
LISTS = {pa.list_(kind): st.lists(st.none() | VALUES[kind], max_size=4) for kind in VALUES if kind != pa.uuid()}


@st.composite
def columns(draw: st.DrawFn) -> tuple[pa.DataType, list[Any]]:
    kind = draw(st.sampled_from([*VALUES, *LISTS]))
    return kind, draw(st.lists(st.none() | {**VALUES, **LISTS}[kind], min_size=1, max_size=5))


def arrow(values: Sequence[Any], kind: pa.DataType) -> pa.Array:
    if kind == pa.uuid():
        storage = pa.array([None if each is None else each.bytes for each in values], kind.storage_type)
        return pa.ExtensionArray.from_storage(kind, storage)
    return pa.array(values, kind)


def sent(table: pa.Table, form: int, zone: str = "UTC") -> Iterator[list[bytes | None]]:
    """Take the messages for the rows of a table apart, as a client does."""
    data = b"".join(row_messages(table, [form] * table.num_columns, zone))
    begin = 0
    while begin < len(data):
        kind, size, columns = struct.unpack_from("!ciH", data, begin)
        assert kind == b"D"
        row, position = data[begin + 1 : begin + size + 1], 6
        begin += size + 1
        values: list[bytes | None] = []
        for _ in range(columns):
            (length,) = struct.unpack_from("!i", row, position)
            position += 4
            values.append(None if length == -1 else row[position : position + length])
            position += max(length, 0)
        assert position == len(row)
        yield values


def received(table: pa.Table, form: int) -> list[list[Any]]:
    """Return the rows as psycopg reads them."""
    client = Transformer()
    loaders = [client.get_loader(oid_of(field.type), form).load for field in table.schema]
    return [
        [None if raw is None else load(raw) for raw, load in zip(row, loaders, strict=True)]
        for row in sent(table, form)
    ]


def is_same(one: Any, other: Any) -> bool:
    if isinstance(one, list) and isinstance(other, list):
        return len(one) == len(other) and all(map(is_same, one, other))
    return bool(one == other) or (isinstance(one, float) and isinstance(other, float) and isnan(one) and isnan(other))


@pytest.mark.slow
@pytest.mark.parametrize("form", [TEXT_FORMAT, BINARY_FORMAT])
@given(column=columns())
@example(column=(pa.float32(), [1.5, nan, inf, None]))
@example(column=(pa.float64(), [nan, inf, -inf, -0.0, 1e300, 5e-324, None]))
@example(column=(pa.decimal128(38, 9), [Decimal("-0.000000001"), Decimal(0), Decimal("10000.5"), None]))
@example(column=(pa.list_(pa.string()), [["a b", 'say "x"', "NULL", "", "{,}", "\\", None], [], None]))
@example(column=(pa.date32(), [date(1999, 12, 31), date.min, date.max]))
def test_a_client_reads_the_values_that_were_sent(form: int, column: tuple[pa.DataType, list[Any]]) -> None:
    kind, values = column
    table = pa.table({"first": arrow(values, kind), "n": range(len(values)), "last": arrow(values[::-1], kind)})
    table = pa.concat_tables([table, table]).combine_chunks().slice(len(values))  # as in the parts of a long result
    expected = zip(values, range(len(values)), values[::-1], strict=True)
    assert is_same(received(table, form), [list(row) for row in expected])


@pytest.mark.parametrize(
    ("value", "kind", "text"),
    [
        (-16_000, pa.date32(), "1926-03-13"),
        (-719_163, pa.date32(), "0001-12-31 BC"),
        (-735_160, pa.date32(), "0044-03-15 BC"),
        (2_932_897, pa.date32(), "10000-01-01"),
        (2**31 - 1, pa.date32(), "infinity"),
        (-(2**31) + 1, pa.date32(), "-infinity"),
        (2**63 - 1, pa.timestamp("us"), "infinity"),
        (-63_517_824_000_500_000, pa.timestamp("us"), "0044-03-14 23:59:59.5 BC"),
        (2**63 - 1, pa.timestamp("us", "UTC"), "infinity"),
        (-63_517_824_000_000_000, pa.timestamp("us", "UTC"), "0044-03-15 01:05:21+01:05:21 BC"),
        (1_720_000_000_500_000, pa.timestamp("us", "UTC"), "2024-07-03 11:46:40.5+02"),
        (1_500, pa.time32("ms"), "00:00:01.5"),
        (0.1, pa.float32(), "0.1"),
        (1, pa.decimal128(20, 12), "0.000000000001"),
        ((14, -3, 1_500_000_000), pa.month_day_nano_interval(), "1 year 2 mons -3 days +00:00:01.5"),
        ({"a": [1, None]}, pa.struct({"a": pa.list_(pa.int8())}), '{"a":[1,null]}'),
        ([[1], []], pa.list_(pa.list_(pa.int8())), "[[1],[]]"),
    ],
)
def test_texts_are_those_of_postgresql(value: object, kind: pa.DataType, text: str) -> None:
    """Also for values that Python does not have, and in a time zone whose offset had seconds."""
    if pa.types.is_decimal(kind):
        value = Decimal(int(str(value))).scaleb(-kind.scale)
    ((found,),) = sent(pa.table({"x": pa.array([value], kind)}), TEXT_FORMAT, "Europe/Vienna")
    assert found == text.encode()


def test_infinite_dates_stay_infinite_in_binary_format() -> None:
    """Both ends of the range stand for infinity, in PostgreSQL as well."""
    days = pa.array([2**31 - 1, -(2**31) + 1, 10_957], pa.int32()).cast(pa.date32())
    us = pa.array([2**63 - 1, -(2**63) + 1, 10_957 * 86_400_000_000], pa.int64()).cast(pa.timestamp("us"))
    rows = list(sent(pa.table({"day": days, "at": us}), BINARY_FORMAT))
    assert rows == [
        [struct.pack("!i", 2**31 - 1), struct.pack("!q", 2**63 - 1)],
        [struct.pack("!i", -(2**31)), struct.pack("!q", -(2**63))],
        [bytes(4), bytes(8)],
    ]


@pytest.mark.slow
def test_long_results_come_in_parts() -> None:
    count = BATCH_ROWS * 2 + 1
    table = pa.table({"n": range(count), "text": ["x" * (n % 7) for n in range(count)]})
    parts = list(row_messages(table, [BINARY_FORMAT, TEXT_FORMAT]))
    assert len(parts) >= 3
    assert [row[0] for row in sent(table, BINARY_FORMAT)] == [struct.pack("!q", n) for n in range(count)]


PARAMETERS = {
    **{
        kind: VALUES[kind]
        for kind in (pa.bool_(), pa.int64(), pa.string(), pa.date32(), pa.time64("us"), pa.timestamp("us"), pa.uuid())
    },
    pa.timestamp("us", "UTC"): VALUES[pa.timestamp("us", "UTC")],
    pa.float64(): st.floats(allow_nan=False),
    pa.decimal128(38, 4): st.decimals(allow_nan=False, places=4),
    pa.duration("us"): VALUES[pa.duration("us")],
    pa.list_(pa.string()): LISTS[pa.list_(pa.string())],
    pa.list_(pa.int64()): LISTS[pa.list_(pa.int64())],
}


@pytest.mark.slow
@pytest.mark.parametrize("form", [PyFormat.TEXT, PyFormat.BINARY])
@given(data=st.data(), kind=st.sampled_from([*PARAMETERS]))
def test_a_value_of_a_client_arrives(form: PyFormat, data: st.DataObject, kind: pa.DataType) -> None:
    """In the type that the client names, or else in that of the statement."""
    value = data.draw(PARAMETERS[kind])
    dumper = Transformer().get_dumper(value, form)
    raw = dumper.dump(value)
    assert raw is not None
    assert parameter_value(bytes(raw), dumper.oid or oid_of(kind), is_binary=bool(dumper.format)) == value


@pytest.mark.parametrize(("raw", "is_binary"), [(rb"\x00ff5c", False), (rb"\000\377\\", False), (b"\0\xff\\", True)])
def test_bytes_arrive_in_all_notations(raw: bytes, is_binary: bool) -> None:
    assert parameter_value(raw, oid_of(pa.binary()), is_binary=is_binary) == b"\0\xff\\"


@pytest.mark.parametrize(
    ("raw", "kind"),
    [
        (b"many", pa.int32()),
        (b"40000", pa.int16()),
        (b"2024-13-01", pa.date32()),
        (b"infinity", pa.date32()),
        (b"1 moon", pa.month_day_nano_interval()),
        (b"{1,", pa.list_(pa.int32())),
        (b"{" + b" " * 100_000, pa.list_(pa.string())),
        (b"\xff", pa.string()),
    ],
)
def test_a_value_of_another_type_is_refused(raw: bytes, kind: pa.DataType) -> None:
    with pytest.raises(SqlError, match="A parameter is not of the type") as refused:
        parameter_value(raw, oid_of(kind), is_binary=False)
    assert refused.value.state == "22P02"


def test_only_spaces_of_ascii_surround_the_elements_of_an_array() -> None:
    sent = "{ a b ,\xa0c\u3000,\x85,d\\  ,e\n}".encode()
    assert parameter_value(sent, oid_of(pa.list_(pa.string())), is_binary=False) == [
        "a b",
        "\xa0c\u3000",
        "\x85",
        "d ",
        "e",
    ]
