"""An event reaches each of its receivers once, also if one JetStream stream has all their subjects."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import nats
import pytest

from app_framework.messaging import DeadlineExceededError, Messenger
from app_framework.outbox import duplicates
from app_framework.testing import MessageTester
from tests.messaging.company_server import company_server, read_health
from tests.outbox.shop import Invoices, JetStream, Orders, list_billed, make_runner, query

pytestmark = pytest.mark.slow

FORWARD = {
    "messaging.forward": {"billing": ["orders.placed"], "shipping": ["orders.placed"]},
    "messaging.subjects": {"billing": "to.billing", "shipping": "to.shipping"},
    "messaging.durable.poll-interval": "50ms",
}


def add_stream(server: JetStream, name: str, *subjects: str, **options: Any) -> None:
    server.call(lambda client: client.jetstream(timeout=30).add_stream(name=name, subjects=[*subjects], **options))


def count_stored(server: JetStream, name: str) -> dict[str, int]:
    return server.call(lambda client: client.jetstream(timeout=30).stream_info(name, ">")).state.subjects


def test_each_subject_gets_one_copy_although_every_first_receipt_is_lost(
    sqlite: str, jetstream: JetStream, monkeypatch: pytest.MonkeyPatch
) -> None:
    request = Messenger.request
    sent: set[tuple[str, str]] = set()

    async def lose_first_receipt(messenger: Messenger, subject: str, data: bytes, **options: Any) -> Any:
        reply = await request(messenger, subject, data, **options)
        if (copy := (subject, options["headers"]["Nats-Msg-Id"])) not in sent:
            sent.add(copy)
            raise DeadlineExceededError(subject, 1)
        return reply

    monkeypatch.setattr(Messenger, "request", lose_first_receipt)
    add_stream(jetstream, "SHARED", "to.>")
    settings = jetstream.settings | FORWARD | {"messaging.streams": ["SHARED"]}
    with make_runner(sqlite, Invoices).properties(settings).run() as shop:
        shop.call(shop[Orders].place(1))
        MessageTester(shop).wait_until_delivered()
    assert count_stored(jetstream, "SHARED") == {"to.billing": 1, "to.shipping": 1}
    assert list_billed(sqlite) == [1]


@pytest.mark.promise
def test_a_retry_reaches_its_subject_after_the_other_receiver_was_removed(sqlite: str, jetstream: JetStream) -> None:
    alone = FORWARD | {
        "messaging.forward": {"billing": ["orders.placed"]},
        "messaging.subjects": {"billing": "to.billing"},
    }
    with make_runner(sqlite).properties(jetstream.settings | alone).run() as shop:
        shop.call(shop[Orders].place(1))
    query(sqlite, "UPDATE af_deliveries SET attempts = 1, error = NULL, due = created")
    (event,) = query(sqlite, "SELECT DISTINCT event FROM af_deliveries")
    add_stream(jetstream, "SHARED", "to.>")
    jetstream.call(lambda client: client.request("to.shipping", b"{}", 30, headers={"Nats-Msg-Id": event}))
    with make_runner(sqlite).properties(jetstream.settings | alone).run() as shop:
        MessageTester(shop).wait_until_delivered()
    assert count_stored(jetstream, "SHARED") == {"to.billing": 1, "to.shipping": 1}


@pytest.mark.parametrize("attempts", [0, 1], ids=["stopped", "failed"])
def test_a_waiting_event_that_the_stream_has_under_its_plain_id(
    sqlite: str, jetstream: JetStream, attempts: int
) -> None:
    """An earlier process has sent it to one receiver, and got no receipt."""
    with make_runner(sqlite).properties(jetstream.settings | FORWARD).run() as shop:
        shop.call(shop[Orders].place(1))
    query(sqlite, f"UPDATE af_deliveries SET attempts = {attempts}, error = NULL, due = created")
    (event,) = query(sqlite, "SELECT DISTINCT event FROM af_deliveries")
    add_stream(jetstream, "SHARED", "to.>")
    jetstream.call(lambda client: client.request("to.shipping", b"{}", 30, headers={"Nats-Msg-Id": event}))
    with make_runner(sqlite).properties(jetstream.settings | FORWARD).run() as shop:
        MessageTester(shop).wait_until_delivered()
    assert count_stored(jetstream, "SHARED") == {"to.billing": 1, "to.shipping": 1}
    copy = jetstream.call(lambda client: client.jetstream().get_msg("SHARED", 2))
    assert (copy.headers["Nats-Msg-Id"], copy.headers["Af-Id"]) == (f"{event}:to.billing", event)


def test_a_stream_that_removes_messages_at_once_gets_both_copies(sqlite: str, jetstream: JetStream) -> None:
    add_stream(jetstream, "SHARED", "to.>", retention="interest")
    with make_runner(sqlite).properties(jetstream.settings | FORWARD).run() as shop:
        shop.call(shop[Orders].place(1))
        MessageTester(shop).wait_until_delivered()
    assert jetstream.call(lambda client: client.jetstream().stream_info("SHARED")).state.last_seq == 2


def test_a_publisher_that_may_not_read_the_stream_loses_nothing(
    sqlite: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(duplicates, "LOOKUP_S", 0.5)
    forward = FORWARD | {"messaging.subjects": {"billing": "log.billing", "shipping": "log.shipping"}}
    with (
        company_server(tmp_path, without=["$JS.API.>"]) as server,
        make_runner(sqlite).properties(server.settings | forward).run() as shop,
    ):
        admin = shop.call(nats.connect(f"nats://admin:secret@127.0.0.1:{server.port}"))
        shop.call(admin.jetstream(timeout=30).add_stream(name="SHARED", subjects=["log.>"]))
        for number in range(3):
            shop.call(shop[Orders].place(number))
        MessageTester(shop).wait_until_delivered()
        stored = shop.call(admin.jetstream(timeout=30).stream_info("SHARED", ">")).state.subjects
        shop.call(admin.close())
        assert stored == {"log.billing": 3, "log.shipping": 3}
        assert "$JS.API.STREAM.MSG.GET.SHARED" in str(read_health(shop))
