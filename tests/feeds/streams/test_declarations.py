"""Errors in the declaration of a table that follows a stream refuse the start, before any message is read."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest

from app_framework.database.autoconfigure import DatabaseAutoConfiguration
from app_framework.feeds.streams.autoconfigure import StreamTablesAutoConfiguration
from app_framework.messaging.autoconfigure import MessagingAutoConfiguration, NatsAutoConfiguration
from app_framework.testing import ContextRunner
from tests.feeds.streams.trades import configure, describe_risk

RUNNER = ContextRunner(
    auto=[DatabaseAutoConfiguration, MessagingAutoConfiguration, NatsAutoConfiguration, StreamTablesAutoConfiguration]
)
IN_MEMORY = {"messaging": {"type": "in-memory"}}


def explain(folder: Path, configuration: dict[str, Any], **more: object) -> str:
    configure({"database": configuration["database"], **more}, folder)
    return RUNNER.directory(folder).fails().description


@pytest.mark.slow
@pytest.mark.parametrize(
    ("source", "words"),
    [
        ({"where": "dsek = 'US'"}, "no column 'dsek'"),
        ({"where": "size + 1"}, "is no condition"),
        ({"where": "size > (SELECT 1)"}, "cannot hold a subquery"),
        ({"where": "random() < 0.5"}, "no function 'random'"),
        ({"where": "as_of < current_date"}, "no column 'current_date'"),
        ({"where": "desk > 7"}, "Cannot compare"),
        ({"version": "versoin"}, "Did you mean: version"),
        ({"version": "desk"}, "a whole number or a timestamp"),
        ({"version": "as_of"}, "is in the key"),
        ({"subject": "trades.>.x"}, "is not a subject"),
        ({"deleted": {"op": "cancel", "gone": True}}, "deleted takes one field"),
        ({"reload": "never"}, "reload is for files"),
        ({"stream": "", "csv": "trades.csv"}, "subject describes stream"),
        ({"table": {"key": []}}, "needs a `key`"),
        ({"table": {"key": "trade_id", "keep": {"as_of": "last 3 days"}}}, "needs a column of the key"),
    ],
)
def test_an_error_in_the_source_is_named(tmp_path: Path, source: dict[str, Any], words: str) -> None:
    assert words in explain(tmp_path, describe_risk(**source), **IN_MEMORY)


def test_only_the_key_can_be_the_target_of_a_reference(tmp_path: Path) -> None:
    configuration = describe_risk()
    configuration["database"]["tables"]["fees"] = {"columns": {"trade_id": "text"}}
    configuration["database"]["references"] = ["fees.trade_id -> trades.trade_id"]
    assert "only its key is unique" in explain(tmp_path, configuration, **IN_MEMORY)


def test_a_stream_that_cannot_exist_is_named(tmp_path: Path) -> None:
    assert "nats.streams.TRADES.subjects" in explain(tmp_path, describe_risk())
    streams = {"streams": {"TRADES": {"subjects": ["deals.>"]}}}
    assert "has only the subjects deals.>" in explain(tmp_path, describe_risk(), nats=streams, **IN_MEMORY)
    assert "a word of your own" in explain(tmp_path, describe_risk(), nats={"streams": {"TRADES": {"subjects": [">"]}}})
