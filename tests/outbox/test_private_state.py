"""Processes that share their jobs name the data that they do not share."""

from contextlib import ExitStack
from pathlib import Path

import pytest

from app_framework import component, scheduled
from app_framework.testing import Client
from tests.outbox.order_feed import FEED
from tests.outbox.shop import Invoices, make_runner, query, wait_until

pytestmark = [pytest.mark.slow, pytest.mark.usefixtures("quick_beats")]


@component
class Till:
    @scheduled(cron="0 0 29 2 *", once_per_cluster=True)
    async def count(self) -> None: ...


def test_private_data_is_named_only_beside_another_process(sqlite: str, caplog: pytest.LogCaptureFixture) -> None:
    with make_runner(sqlite, Invoices, Till).yaml(FEED).run() as web, Client(web) as client:
        assert client.put("/tables/entries/entries/export", json={"value": "pending"}).is_success
        query(sqlite, "UPDATE af_processes SET beats = 0")
        wait_until(lambda: min(query(sqlite, "SELECT beats FROM af_processes")) > 1)
        assert "private copy" not in caplog.text  # both heartbeats are its own
        with make_runner(sqlite, Till).run():
            wait_until(lambda: "cluster.peers" in client.get("/actuator/health/documents").text, 30)
            assert "private copy of table 'sales'" in client.get("/actuator/health/feeds").text
        wait_until(lambda: "private copy" not in client.get("/actuator/health").text, 30)
    assert caplog.text.count("private copy of keyed table 'entries'") == 1


@pytest.mark.parametrize("is_declared", [False, True])
def test_two_processes_start_in_one_folder_and_only_one_uses_its_files(
    sqlite: str, tmp_path: Path, is_declared: bool
) -> None:
    declared = {"tables.prices.copies": 1, "documents.databases.Shop.replication-factor": 1} if is_declared else {}
    runner = make_runner(sqlite, Invoices).properties({"app.data-dir": str(tmp_path / "data"), **declared})
    paths = [f"/tables/{'prices' if is_declared else 'entries'}/entries/tea", "/databases/Shop/docs/tea"]
    with ExitStack() as stack:
        with runner.run() as first, Client(first) as web:
            worker = stack.enter_context(Client(stack.enter_context(runner.run())))
            assert ("in use by" in worker.get("/actuator/health/documents").text) == is_declared
            assert worker.get("/tables").is_success != is_declared
            web.post("/databases", json={"name": "Shop"})
            assert all(web.put(each, json={"value": 4}).is_success for each in paths)
            for answer in map(worker.get, [*paths, "/tables", "/databases"]):
                assert (answer.status_code, "cluster.peers" in answer.text) == (503, True), answer.text
        assert [worker.get(each).json()["value"] for each in paths] == [4, 4]
        assert "in use by" not in worker.get("/actuator/health/documents").text
