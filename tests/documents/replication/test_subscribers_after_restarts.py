"""Two nodes get earlier disks back and use change numbers again, while the third one is away with the lost changes."""

import io
import json
from contextlib import aclosing, asynccontextmanager, nullcontext
from types import SimpleNamespace

import pytest

from app_framework.documents.change_stream import changes_after, position_of
from app_framework.documents.errors import OutdatedReplicaError
from app_framework.documents.model.change_vector import EMPTY
from app_framework.documents.model.query import DocumentQuery
from app_framework.documents.storage.document import change_of
from app_framework.documents.tasks.definition import ReplicationTarget, WebhookTarget
from app_framework.documents.tasks.errors import DeliveryError
from app_framework.documents.tasks.external_replication import ReplicationSender
from app_framework.documents.tasks.outgoing_http import HttpResponse
from app_framework.documents.tasks.record import TaskRecord
from app_framework.documents.tasks.replication_receiver import take_page
from app_framework.documents.tasks.subscriptions import Subscriptions
from app_framework.documents.tasks.webhook import WebhookSender
from tests.documents.nodes import Nodes
from tests.documents.replication.earlier_folders import has, snapshot, stop_all
from tests.tables.hive import hive, simulate

LOST, NEW = ([f"{name}/{number}" for number in range(3)] for name in ("lost", "new"))


async def put(nodes, ids):
    for id_ in ids:
        await nodes.databases["a"]["Shop"].write([change_of(id_, b"{}")], replicas=0)
    await nodes.until(lambda: has(nodes, "Shop", ids[-1]), 60)


async def start(nodes, names):
    for name in names:
        await nodes.start(name)
    await nodes.until(lambda: has(nodes, "Shop"), 60)
    await nodes.until(lambda: all(each["Shop"].file.unconfirmed is None for each in nodes.databases.values()), 60)


async def replicate(source, copy, record):
    async def answer(method, url, *, content, **_):
        if method == "POST":
            await take_page(copy, io.BytesIO(content))
        return HttpResponse(200, json.dumps({"replica": copy.file.log, "known": str(copy.file.known)}).encode())

    sender = ReplicationSender(ReplicationTarget(("there",), "Copy"), DocumentQuery(), SimpleNamespace(send=answer))
    return (await sender.send(source["Shop"], record, ""))[0]


@asynccontextmanager
async def prepare(folder, *, is_restored=True):
    """Yield the nodes with the changes that will be lost, and a function that goes on without the third node."""
    async with hive(folder, "abc") as nodes:
        await nodes.databases["a"].create("Shop", nodes=["a", "b", "c"])
        await put(nodes, ["first/1"])
        await nodes.until(
            lambda: all(len(each["Shop"].file.restart_relays) == 2 for each in nodes.databases.values()), 60
        )
        await stop_all(nodes)
        restore = await snapshot(nodes, "ab")
        ages = await nodes.store.entries("folders")
        await start(nodes, "abc")
        await put(nodes, LOST)

        async def go_on(names="ab", new=NEW):
            await stop_all(nodes)
            if is_restored:
                restore()
                for entry in ages:  # the metadata of a majority returns with its disks
                    await nodes.store.update(entry.key, entry.value, (await nodes.store.get(entry.key)).revision)
            if len(names) > 1:
                await start(nodes, names)
            else:  # it meets nobody, so its numbers stay unconfirmed
                await nodes.start(names)
                await nodes.until(lambda: has(nodes, "Shop"), 60)
            await put(nodes, new)

        yield nodes, go_on


@pytest.mark.slow
@pytest.mark.parametrize("is_restored", [True, False])
@pytest.mark.parametrize("node", "ab")
def test_a_subscription_gets_the_new_documents_once(tmp_path, node, is_restored):
    async def receive(databases):
        subscriptions = Subscriptions(databases)
        batch = await subscriptions.next_batch("Shop", "all", "worker")
        await subscriptions.keep("Shop", "all", "worker", acknowledge=batch.token)
        return [json.loads(each)["@metadata"]["@id"] for each in batch.documents]

    async def main():
        async with prepare(tmp_path, is_restored=is_restored) as (nodes, go_on):
            await Subscriptions(nodes.databases["c"]).create("Shop", "all", {})
            assert await receive(nodes.databases["c"]) == ["first/1", *LOST]
            await go_on()
            assert await receive(nodes.databases[node]) == NEW
            assert await receive(nodes.databases[node]) == []

    simulate(main)


@pytest.mark.slow
@pytest.mark.parametrize("is_restored", [True, False])
@pytest.mark.parametrize("node", "ab")
def test_a_reader_of_changes_gets_the_new_ones_once(tmp_path, node, is_restored):
    async def read(databases, position):
        async with aclosing(changes_after(databases["Shop"], position, idle_s=1)) as pages:
            changes, position = await anext(pages)
        return [change.id for change in changes], position

    async def main():
        async with prepare(tmp_path, is_restored=is_restored) as (nodes, go_on):
            position = position_of(nodes.databases[node]["Shop"])
            await go_on()
            ids, position = await read(nodes.databases[node], position)
            assert ids == NEW
            assert (await read(nodes.databases[node], position))[0] == []

    simulate(main)


@pytest.mark.slow
@pytest.mark.parametrize("is_restored", [True, False])
def test_a_replication_to_another_database_stops_rather_than_skip_them(tmp_path, is_restored):
    async def main():
        async with prepare(tmp_path, is_restored=is_restored) as (nodes, go_on), Nodes(tmp_path).alone("z") as there:
            await there.create("Copy")
            record = await replicate(nodes.databases["c"], there["Copy"], TaskRecord("copy", {}))
            await go_on()
            if is_restored:
                with pytest.raises(DeliveryError, match="earlier disks"):
                    await replicate(nodes.databases["b"], there["Copy"], record)
            else:
                for node in "bab":
                    record = await replicate(nodes.databases[node], there["Copy"], record)
                assert record.documents == 1 + len(LOST) + len(NEW)
                assert (
                    there["Copy"].file.known.only(dict(record.progress.known))
                    == nodes.databases["b"]["Shop"].file.known
                )

    simulate(main)


@pytest.mark.slow
@pytest.mark.parametrize("is_restored", [True, False])
@pytest.mark.parametrize("more", [0, 2])
def test_a_replication_that_moves_to_the_third_node_skips_nothing(tmp_path, more, is_restored):
    lost = [*LOST, *(f"lost/more{number}" for number in range(more))]

    async def main():
        async with prepare(tmp_path, is_restored=is_restored) as (nodes, go_on), Nodes(tmp_path).alone("z") as there:
            await there.create("Copy")
            if more:
                await put(nodes, lost[-more:])
            await go_on()
            record = await replicate(nodes.databases["b"], there["Copy"], TaskRecord("copy", {}))
            record = TaskRecord.from_bytes(record.to_bytes(), 1)
            await put(nodes, ["new/last"])
            await stop_all(nodes)
            await nodes.start("c")
            await nodes.until(lambda: has(nodes, "Shop"), 60)
            with pytest.raises(DeliveryError, match="until it has met") if is_restored else nullcontext():
                record = await replicate(nodes.databases["c"], there["Copy"], record)
            await start(nodes, "ab")
            await nodes.until(lambda: has(nodes, "Shop", lost[-1]) and has(nodes, "Shop", "new/last"), 60)
            await replicate(nodes.databases["c"], there["Copy"], record)
            assert [id_ for id_ in (*lost, *NEW, "new/last") if not there["Copy"].file.read(id_)] == []

    simulate(main)


@pytest.mark.slow
@pytest.mark.parametrize("node", "ab")
def test_a_feed_begins_again_also_on_the_node_that_used_its_numbers_twice(tmp_path, node):
    async def main():
        async with prepare(tmp_path) as (nodes, go_on):
            with nodes.databases["c"]["Shop"].file.changes({}, EMPTY) as page:
                position = page.advance({}), page.seen.only([nodes.databases["a"]["Shop"].file.log])
            await go_on()
            with pytest.raises(OutdatedReplicaError), nodes.databases[node]["Shop"].file.changes(*position):
                pass

    simulate(main)


async def read_as_feed(databases, position):
    cursors, seen = position or ({}, EMPTY)
    try:
        async with databases.changes("Shop", cursors, seen) as page:
            return [item.key for item in page.items], (page.advance(cursors), seen.merge(page.seen))
    except OutdatedReplicaError:
        return await read_as_feed(databases, None)


async def read_as_stream(databases, position):
    async with aclosing(changes_after(databases["Shop"], position or EMPTY, idle_s=1)) as pages:
        changes, position = await anext(pages)
    return [change.id for change in changes], position


async def read_as_webhook(databases, record):
    ids = []

    async def answer(method, url, *, content, **_):
        ids.extend(id_ for id_ in (*LOST, *NEW) if id_.encode() in content)
        return HttpResponse(200, b"")

    sender = WebhookSender(WebhookTarget(("there",)), DocumentQuery(), SimpleNamespace(send=answer))
    return ids, (await sender.send(databases["Shop"], record or TaskRecord("hook", {}), "")).record


@pytest.mark.slow
@pytest.mark.parametrize("read", [read_as_feed, read_as_stream, read_as_webhook])
def test_a_reader_on_a_node_that_was_alone_with_an_earlier_disk_gets_the_changes_of_the_others(tmp_path, read):
    async def main():
        async with prepare(tmp_path) as (nodes, go_on):
            await go_on("a", [*NEW, *(f"more/{number}" for number in range(10))])
            first, position = await read(nodes.databases["a"], None)
            await start(nodes, "bc")
            await nodes.until(lambda: has(nodes, "Shop", LOST[-1]), 60)
            second, _ = await read(nodes.databases["a"], position)
            assert {*first, *second} >= {*LOST, *NEW}

    simulate(main)
