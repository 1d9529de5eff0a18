"""The consumer of a stream that one would write with nats-py, orjson, Arrow and DuckDB.

It has versions, deletions, the check of the length, and its position in the transaction of the rows. It has no older
versions for readers, no check of types or gaps, and no record of bad messages. Its port reports the position.

Arguments: the URL of the server, the stream, the length of the vectors, the port.
"""

from __future__ import annotations

import asyncio
import sys
import time
from collections.abc import Sequence
from typing import Any

import duckdb
import nats
import orjson
import pyarrow as pa
from nats.js.api import AckPolicy, ConsumerConfig, DeliverPolicy

TEXTS = ("as_of", "trade_id", "desk", "book", "op")
SCHEMA = pa.schema([*((name, pa.string()) for name in TEXTS), ("version", pa.int32()), ("pnl", pa.list_(pa.float64()))])
SAME = "t.as_of = b.as_of::DATE AND t.trade_id = b.trade_id"


class Consumer:
    """Keeps a table of DuckDB equal to a stream. Cancelled trades stay in it as tombstones."""

    def __init__(self, length: int) -> None:
        self.position = 0
        self._length = length
        self._database = duckdb.connect("trades.duckdb")
        columns = "as_of DATE, trade_id TEXT, desk TEXT, book TEXT, op TEXT, version INT, pnl DOUBLE[]"
        self._database.execute(
            f"CREATE TABLE trades ({columns}); CREATE TABLE position AS SELECT 0::BIGINT AS sequence"
        )

    async def follow(self, url: str, stream: str) -> None:
        """Commit batches, and wait for 100 ms at the end of the stream."""
        streams = (await nats.connect(url)).jetstream()
        config = ConsumerConfig(deliver_policy=DeliverPolicy.ALL, ack_policy=AckPolicy.NONE, mem_storage=True)
        config.inactive_threshold = 3_600
        subscription = await streams.pull_subscribe(f"{stream}.>", stream=stream, config=config)
        while True:
            try:
                messages = await subscription.fetch(2_048, timeout=1)
            except TimeoutError, nats.errors.Error:
                continue
            if not messages:
                continue
            due_s = time.monotonic() + 0.1
            self._commit(messages)
            if not messages[-1].metadata.num_pending:
                await asyncio.sleep(due_s - time.monotonic())

    async def report(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        """Respond with the position."""
        await reader.readuntil(b"\r\n\r\n")
        writer.write(b"HTTP/1.1 200 OK\r\nconnection: close\r\ncontent-length: 12\r\n\r\n%12d" % self.position)
        writer.close()

    def _commit(self, messages: Sequence[Any]) -> None:
        newest: dict[tuple[str, str], tuple[tuple[int, str], Any]] = {}
        for message in messages:
            event = orjson.loads(message.data)
            if event["op"] == "cancel" or len(event["pnl"]) == self._length:
                key = event["as_of"], event["trade_id"]
                rank = event["version"], event["op"]
                if key not in newest or rank >= newest[key][0]:
                    newest[key] = rank, event
        database = self._database
        database.register("batch", pa.Table.from_pylist([event for _, event in newest.values()], SCHEMA))
        database.begin()
        database.execute(f"DELETE FROM trades t USING batch b WHERE {SAME} AND (b.version, b.op) >= (t.version, t.op)")
        database.execute(f"INSERT INTO trades SELECT b.* FROM batch b ANTI JOIN trades t ON {SAME}")
        database.execute("UPDATE position SET sequence = ?", [messages[-1].metadata.sequence.stream])
        database.commit()
        self.position = messages[-1].metadata.sequence.stream


async def main(url: str, stream: str, length: str, port: str) -> None:
    """Run until the process ends."""
    consumer = Consumer(int(length))
    async with await asyncio.start_server(consumer.report, "127.0.0.1", int(port)):
        await consumer.follow(url, stream)


if __name__ == "__main__":
    asyncio.run(main(*sys.argv[1:]))
