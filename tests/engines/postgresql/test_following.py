"""A continuous query over an engine gets a new result with each `refresh`."""

from __future__ import annotations

import json
from pathlib import Path

import pytest
from websockets.sync.client import connect

from app_framework.database import Database, Insert
from app_framework.engines.statements import EngineStatements
from app_framework.olap.continuous import service
from tests.engines.postgresql.databases import ForeignDatabase
from tests.olap.access.viewer_shop import prepare

pytestmark = pytest.mark.slow

MODEL = """
server.port: 0
database: {tables: {sold: {source: {engine: w/sold}}, notes: {columns: {id: int}}}}
schemas:
  Shop:
    base: sold
    cubes:
      sales: {dimensions: {Shop: [shop]}, measures: {revenue: {sum: total}}}
security:
  cube-rules:
    - {cube: sales, groups: customer, where: {shop: {user: shop}}}
"""


def test_followers_get_the_rows_of_each_refresh_and_a_new_one_no_older_ones(
    database: ForeignDatabase, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    database.execute("CREATE TABLE sold AS SELECT 'alp' AS shop, 1 AS total")
    refreshes = [1]
    monkeypatch.setattr(EngineStatements, "version", property(lambda _: len(refreshes)))
    monkeypatch.setattr(service, "LOOK_AT_CLOCK_S", 0.01)

    def sell() -> None:
        database.execute("INSERT INTO sold VALUES ('alp', 1)")
        refreshes.append(1)

    def register(id_: str, *, quiet: bool = False, **query: object) -> None:
        message = {"type": "register", "id": id_, "quiet": quiet, "query": {"measures": ["revenue"], **query}}
        socket.send(json.dumps(message))

    def receive() -> tuple[str, object, int]:
        message = json.loads(socket.recv(60))
        return message["id"], message.get("rows"), *message["versions"].values()

    with prepare(tmp_path, f"{MODEL}engines.w.url: {database.address}").run() as node:
        address = node.addresses["http"].replace("http", "ws", 1) + "/cubes/sales/stream"
        with connect(address, additional_headers={"Authorization": "Bearer west"}, proxy=None) as socket:
            register("first")
            assert receive() == ("first", [[1]], 1)
            register("page", quiet=True, levels=["shop"], limit=0)
            assert receive() == ("page", [], 1)
            node[Database].commit([Insert("notes", [{"id": 1}])])  # its version says nothing about the engine
            sell()
            assert sorted([receive(), receive()]) == [("first", [[2]], 2), ("page", None, 2)]

            for id_ in ("first", "page"):  # so that the result stays old
                socket.send(json.dumps({"type": "pause", "id": id_}))
                assert json.loads(socket.recv(60))["type"] == "paused"
            sell()
            register("second")
            assert receive() == ("second", [[3]], 3)
