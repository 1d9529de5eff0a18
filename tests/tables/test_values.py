"""What entries of keyed tables can be: exact numbers, bytes, typed columns, large values; and what a retry does."""

from __future__ import annotations

import asyncio
import json
from datetime import UTC, datetime
from decimal import Decimal
from pathlib import Path
from typing import Any

import pytest

from app_framework.errors import ServiceUnavailableError
from app_framework.tables.columns import TableColumns
from app_framework.tables.errors import (
    EntryTooLargeError,
    EntryValueError,
    InvalidOperationError,
    TableFullError,
)
from tests.tables.hive import do, hive, simulate, value


@pytest.mark.slow
def test_numbers_keep_their_digits_and_large_values_reach_another_node(tmp_path: Path) -> None:
    async def main() -> None:
        async with hive(tmp_path, "ab", partitions=2) as nodes:
            a, b = nodes.nodes.values()
            await do(a, "put", "price", value={"net": Decimal("1.10")})
            await do(b, "put", "large", value="x" * 1_000_000)
            await nodes.until(nodes.is_stable)
            for node in (a, b):
                assert str(await value(node, "price")) == "{'net': Decimal('1.10')}"
                assert len(str(await value(node, "large"))) == 1_000_000
                await do(node, "put", f"large-{node.node}", value="y" * 1_000_000)
            with pytest.raises(EntryTooLargeError, match=r"'huge' has 2,000,002 bytes, and the limit is 1,048,576"):
                await do(a, "put", "huge", value="x" * 2_000_000)

    simulate(main)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("stored", "other", "equal"),
    [
        (1, True, Decimal("1.0")),
        (False, 0, False),
        ({"open": [0, {"n": 1}]}, {"open": [False, {"n": 1}]}, {"open": [Decimal("0.0"), {"n": 1}]}),
        ({"a": True, "b": None}, {"a": 1, "b": None}, {"b": None, "a": True}),
    ],
)
def test_true_is_not_one_where_a_value_is_expected(
    tmp_path: Path, stored: object, other: object, equal: object
) -> None:
    """Python takes them for equal. Numbers are equal if their values are, however they are written."""

    async def main() -> None:
        async with hive(tmp_path, "a", partitions=1) as nodes:
            a = nodes.nodes["a"]
            await do(a, "put", "k", value=stored)
            assert (await do(a, "cas", "k", expected=other, value="new")).get("code") == "CONCURRENCY"
            assert (await do(a, "remove", "k", expected=other)).get("code") == "CONCURRENCY"
            assert (await do(a, "cas", "k", expected=equal, value=stored))["entry"]["value"] == stored
            assert (await do(a, "remove", "k", expected=equal))["before"]["value"] == stored

    simulate(main)


@pytest.mark.slow
def test_a_request_that_is_sent_again_is_done_once(tmp_path: Path) -> None:
    """Also after the owner of the partition has died."""

    async def main() -> None:
        async with hive(tmp_path, "abc", partitions=2) as nodes:
            a = nodes.nodes["a"]
            add = [{"do": "add", "key": "visits", "value": 1}]
            await a.execute("entries", add, request_id="r1")
            await nodes.until(nodes.is_stable)
            record = a.records["entries"]
            owner = record.partitions[record.partition_of("visits")].owner[0]
            first = await a.execute("entries", add, request_id="r2")
            await nodes.stop(owner)
            other = next(iter(nodes.nodes.values()))
            assert await other.execute("entries", add, request_id="r2") == first
            assert await value(other, "visits") == 2
            again = await other.execute("entries", [{"do": "add", "key": "visits", "value": 9}], request_id="r2")
            assert again["code"] == "CONFLICT"  # type: ignore[call-overload]
            assert await other.keys("entries", everywhere=True) == ([("visits", 3)], [])

    simulate(main)


def test_values_fit_into_typed_columns_exactly(tmp_path: Path) -> None:
    async def main() -> None:
        columns = {"name": "varchar", "price": "decimal(6,2)", "at": "timestamp", "count": "smallint"}
        async with hive(tmp_path, "a", columns=columns) as nodes:
            a = nodes.nodes["a"]
            await do(a, "put", "tea", value={"name": "Tea", "price": Decimal("2.50"), "at": "2030-01-01T00:00:00Z"})
            for wrong, mistake in (
                ({"price": Decimal("2.505")}, r"price is 2.505, and not a decimal\(6,2\)"),
                ({"price": 12345}, r"price is 12345, and not a decimal\(6,2\)"),
                ({"count": 40_000}, "count is 40000, and not a smallint"),
                ({"count": True}, "count is True"),
                ({"cuont": 1}, "there is no column 'cuont'"),
                (7, "the value is an object with the columns name, price, at, count"),
            ):
                with pytest.raises(EntryValueError, match=mistake):
                    await do(a, "put", "tea", value=wrong)

    simulate(main)


@pytest.mark.slow
def test_expired_entries_that_nobody_reads_are_removed(tmp_path: Path) -> None:
    """Also in lists, and an update without an expiry lasts for ever."""

    async def main() -> None:
        async with hive(tmp_path, "ab", partitions=4) as nodes:
            a, b = nodes.nodes.values()
            for number in range(20):
                await do(a, "put", f"k{number}", value=number, **{"expires-in": 1})
            await do(b, "put", "k1", value=1)
            now_ms = datetime.now(UTC).timestamp() * 1000
            await do(b, "expire", "k1", **{"expires-at": int(now_ms + 1e9)})
            await nodes.until(nodes.is_stable)
            assert (await a.keys("entries", everywhere=True))[0][0][0] == "k1"
            file = nodes.nodes["a"].owned._replicas["entries"].file

            def left() -> int:
                with file.snapshot() as connection:
                    return int(connection.execute("SELECT count(*) FROM rows WHERE value IS NOT NULL").fetchone()[0])

            await nodes.until(lambda: left() == 1)

    simulate(main)


def test_a_refused_operation_removes_an_expired_entry_for_good(tmp_path: Path) -> None:
    """A node with another clock cannot bring it back."""

    async def main() -> None:
        async with hive(tmp_path, "a", partitions=1) as nodes:
            a = nodes.nodes["a"]
            await do(a, "put", "k", value=1, **{"expires-in": 0.5})
            await do(a, "put", "other", value=1)
            await asyncio.sleep(0.6)
            refused = await a.execute(
                "entries", [{"do": "put", "key": "other", "value": 2}, {"do": "update", "key": "k", "value": 2}]
            )
            assert isinstance(refused, dict)
            assert (refused["code"], refused["at"]) == ("NOT_FOUND", 1)
            row = a.owned._replicas["entries"].file.read(0, "k")
            assert row is not None
            assert (row.value, await value(a, "other")) == (None, 1)

    simulate(main)


@pytest.mark.slow
def test_entries_are_found_by_tag_on_all_nodes_and_a_missing_node_is_named(tmp_path: Path) -> None:
    async def main() -> None:
        async with hive(tmp_path, "abc", copies=1) as nodes:
            a = nodes.nodes["a"]
            for number in range(100):
                await do(a, "put", f"k{number:03}", value=number, tags=["even"] if number % 2 == 0 else [])
            await nodes.until(nodes.is_stable)
            found, missing = await a.keys("entries", tag="even", everywhere=True)
            assert ([key for key, _ in found], missing) == ([f"k{number:03}" for number in range(0, 100, 2)], [])
            await nodes.stop("c")
            found, missing = await a.keys("entries", tag="even", everywhere=True)
            assert (missing, 0 < len(found) < 50) == (["c"], True)

    simulate(main)


def test_a_small_table_lives_in_the_consensus_store(tmp_path: Path) -> None:
    async def main() -> None:
        async with hive(tmp_path, "abc", policy="consensus", storage="disk", partitions=1) as nodes:
            a, b, c = nodes.nodes.values()
            await asyncio.gather(*(do((a, b, c)[n % 3], "add", "visits", value=1) for n in range(30)))
            assert await value(c, "visits") == 30
            assert (await do(b, "insert", "visits", value=0))["code"] == "ALREADY_EXISTS"
            await do(a, "put", "short", value=1, **{"expires-in": 1})
            await asyncio.sleep(1)
            assert await value(c, "short") is None
            assert (await b.keys("entries", everywhere=False))[0][0][0] == "visits"
            with pytest.raises(TableFullError, match="a partition has at most 786,432 bytes"):
                await do(a, "put", "large", value="x" * 800_000)

    simulate(main)


@pytest.mark.slow
@pytest.mark.parametrize("settings", [{"policy": "consensus", "storage": "disk"}, {"copies": 3}])
def test_a_node_that_is_cut_off_responds_from_its_copy_if_that_is_permitted(
    tmp_path: Path, settings: dict[str, Any]
) -> None:
    """Without permission it refuses, and a refused write is not there later."""

    async def main() -> None:
        async with hive(tmp_path, "abc", partitions=4, **settings) as nodes:
            c = nodes.nodes["c"]
            for key in ("k1", "k2", "k3", "k4"):
                await do(c, "put", key, value=1)
            await do(c, "put", "short", value=1, **{"expires-in": 15})
            await asyncio.sleep(10)
            nodes.network.split("ab", "c")
            await asyncio.sleep(10)
            for key in ("k1", "k2", "k3", "k4"):
                for refused in [{"do": "get"}, {"do": "put", "value": 2}][: 1 + ("policy" in settings)]:
                    with pytest.raises(ServiceUnavailableError) as error:
                        await c.execute("entries", [{"key": key, **refused}])
                    assert error.value.code in ("NO_QUORUM", "UNAVAILABLE")
                assert (await c.read_copy("entries", key))[0]["entry"] == '{"value":1}'
            assert (await c.read_copy("entries", "short"))[0]["entry"] is None
            assert (await c.read_copy("entries", "other"))[0]["entry"] is None
            nodes.network.heal()
            await asyncio.sleep(10)
            assert [await value(c, key) for key in ("k1", "k2", "k3", "k4")] == [1] * 4

    simulate(main)


@pytest.mark.parametrize(
    ("operation", "reason"),
    [
        ({"do": "put", "value": "\ud800"}, "surrogates not allowed"),
        ({"do": "put", "value": float("nan")}, "not JSON compliant"),
        ({"do": "put", "value": json.loads("[" * 150 + "]" * 150)}, "nested more than 100 deep"),
        ({"do": "add", "value": 1.5}, "1.5 cannot be added to entry 'x', because it is not an integer"),
        ({"do": "puut"}, "there is no operation 'puut'"),
    ],
)
def test_an_invalid_operation_fails_alone(tmp_path: Path, operation: dict[str, object], reason: str) -> None:
    async def main() -> None:
        async with hive(tmp_path, "a", copies=1, partitions=1) as nodes:
            a = nodes.nodes["a"]
            await do(a, "put", "first", value=1)
            wrong = a.execute("entries", [{"key": "x", **operation}])
            found = await asyncio.gather(
                do(a, "put", "a", value=1), wrong, do(a, "put", "b", value=1), return_exceptions=True
            )
            assert isinstance(found[1], InvalidOperationError)
            assert reason in str(found[1])
            assert [await value(a, key) for key in "ab"] == [1, 1]
            assert not any(isinstance(each, Exception) for each in found[::2])

    simulate(main)


def test_a_stored_value_that_is_nested_too_deep_can_still_be_changed(tmp_path: Path) -> None:
    """Earlier versions accepted such values. A failure would concern every request of the table."""

    async def main() -> None:
        async with hive(tmp_path, "a", copies=1, partitions=1) as nodes:
            a = nodes.nodes["a"]
            await do(a, "put", "first", value=1)
            await a.run("entries", [{"do": "put", "key": "deep", "value": "[" * 150 + "]" * 150}])
            entry = (await do(a, "expire", "deep", **{"expires-in": 60}))["entry"]
            assert entry["expires"] is not None
            odd = {"do": "add", "key": "first", "value": "1.5"}
            assert (await a.run("entries", [odd]))["code"] == "INVALID_REQUEST"  # from a node of an earlier version

    simulate(main)


@pytest.mark.parametrize(
    ("number", "fits"),
    [("12345678901234567890123456789.12", True), ("12345678901234567890123456789.123", False), ("1E+9999999", False)],
)
def test_all_digits_of_a_long_number_are_checked(number: str, fits: bool) -> None:
    mistake = TableColumns({"price": "decimal(38,2)"}).explain_mismatch({"price": Decimal(number)})
    assert (not mistake) == fits
