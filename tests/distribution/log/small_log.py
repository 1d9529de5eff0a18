"""The follower and the appender of a node, over a log in a dictionary and a database without threads."""

import asyncio
import json
from contextlib import asynccontextmanager
from dataclasses import replace
from types import SimpleNamespace

from app_framework.database import Database, Table
from app_framework.database.feeding.log_store import ALL_TABLES, LogStore
from app_framework.database.model.parts import WholeCopy
from app_framework.distribution.log.appender import Appender
from app_framework.distribution.log.compactor import LogCompactor
from app_framework.distribution.log.follower import LogFollower
from app_framework.distribution.log.local_copy import LocalCopy
from app_framework.distribution.log.records import create_id
from app_framework.distribution.log.requests import LogRequest
from app_framework.distribution.log.resolver import Resolver
from app_framework.distribution.log.row_log import RowLog
from app_framework.distribution.protocol.table_write import TableWrite
from app_framework.distribution.serving.write_guard import WriteGuard
from app_framework.security.cube_rules import CubeRules

PLACEMENT = WholeCopy(("a",), is_stored=True, source="", is_followed=False, digest="", is_logged=True)
PLANS = replace(Table("plans", columns={"id": "bigint"}), whole_copy=PLACEMENT)


class MemoryStore(LogStore):
    is_alone = True

    def __init__(self):
        self.values = {}

    async def has_log(self, table, *, is_certain=True):
        return table == ALL_TABLES

    async def read(self, table, keys):
        return [self.values.get(key) for key in keys]

    async def change(self, table, operations):
        compared = (operation for operation in operations if operation["do"] in ("insert", "cas"))
        if any(self.values.get(operation["key"]) != operation.get("expected") for operation in compared):
            return False
        self.values |= {operation["key"]: json.loads(json.dumps(operation.get("value"))) for operation in operations}
        return True

    async def list_keys(self, table, prefix, limit):
        return sorted(key for key, value in self.values.items() if key.startswith(prefix) and value is not None)[:limit]

    def count_copies(self, table):
        return 1, 1

    def describe_copy(self, table):
        return ""


class SmallNode:
    """`copies_s` is the time that other nodes need for an entry."""

    def __init__(self, database, store):
        self.database = database
        self.copies_s = 0
        copy = LocalCopy(database)
        alone = SimpleNamespace(node="a", list_statuses=lambda _: {})
        self.follower = LogFollower(copy, RowLog(store), alone, lambda: None)
        resolver = Resolver(copy, WriteGuard(CubeRules()), 1 << 20, dict, tuple)
        compactor = LogCompactor(self.follower)
        self.appender = Appender(self.follower, resolver, compactor, self.follower.follow, self._update_copies)

    async def insert(self, *ids):
        return await self._commit(TableWrite.of_rows("plans", [{"id": id_} for id_ in ids], "master"))

    async def delete(self, id_):
        return await self._commit(TableWrite.of_filters("plans", {"id": id_}, "master"))

    def read_ids(self):
        return [id_ for (id_,) in self.database.query("SELECT id FROM plans ORDER BY id")]

    async def _commit(self, write):
        return (await self.appender.append(LogRequest("commit", create_id(), writes=(write,)))).rows[0]

    async def _update_copies(self, _requests):
        await self.follower.follow()
        await asyncio.sleep(self.copies_s)
        return {"a": self.database.version}


@asynccontextmanager
async def run_small_node(store):
    with Database.open(tables=[PLANS], inline=True) as database:
        node = SmallNode(database, store)
        await node.follower.follow()
        appending = asyncio.create_task(node.appender.run())
        try:
            yield node
        finally:
            appending.cancel()
            await asyncio.gather(appending, return_exceptions=True)
            await node.follower.stop()
