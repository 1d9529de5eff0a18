"""A node says for which others it waits. That is a warning only when its own start is over."""

import asyncio
import logging
from unittest.mock import Mock

from app_framework.tables.nodes import TableNodes


def test_waiting_for_a_node_is_a_warning_only_after_the_start(caplog):
    caplog.set_level(logging.INFO)
    is_starting = Mock(return_value=True)

    async def report() -> None:
        nodes = TableNodes("a", Mock(), None, lambda: ["a", "b"], tuple, lambda: False, is_starting)
        for is_starting.return_value in (True, True, False, False):
            nodes.report_missing(["a", "b"])
        nodes.report_missing(["a"])

    asyncio.run(report())
    logged = [(record.levelname, "waits for b" in record.message) for record in caplog.records]
    assert logged == [("INFO", True), ("WARNING", True), ("INFO", False)]
