"""Tables of the analytic database that follow a collection of documents."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from pathlib import Path

import pytest

from app_framework.cluster.store.sqlite import LocalConsensusStore
from app_framework.database import Database, Table
from app_framework.database.errors import IncompleteTableError
from app_framework.documents import DocumentDatabases
from app_framework.documents.model.change_vector import ChangeVector
from app_framework.documents.model.versions import Version
from app_framework.documents.storage.database_file import Change, ChangedDocument, Page
from app_framework.documents.storage.document import change_of
from app_framework.documents.tasks.table_feed import DocumentSource, DocumentTableFeed
from app_framework.olap import CubeQuery
from app_framework.olap.cube import Cube
from app_framework.olap.model.definition import CubeDefinition

COLUMNS = {"id": "varchar", "city": "varchar", "amount": "decimal(12,2)"}


@asynccontextmanager
async def node(folder: Path) -> AsyncIterator[DocumentDatabases]:
    databases = DocumentDatabases("a", folder, lambda: LocalConsensusStore(folder / "decisions.db"))
    await databases.open()
    try:
        yield databases
    finally:
        await databases.close()


@asynccontextmanager
async def feed(
    databases: DocumentDatabases, database: Database, source: DocumentSource
) -> AsyncIterator[DocumentTableFeed]:
    following = DocumentTableFeed("orders", source, databases, database)
    await following.start()
    try:
        yield following
    finally:
        await following.stop()


async def until(condition: Callable[[], object]) -> None:
    async with asyncio.timeout(30):
        while not condition():  # noqa: ASYNC110 - the feed has no event for every commit
            await asyncio.sleep(0.01)


def opened(folder: Path, path: Path | str = ":memory:", columns: dict[str, str] = COLUMNS) -> Database:
    return Database.open(path, tables=[Table("orders", columns=columns)], rejects=folder / "rejects")


def test_a_table_has_each_change_once(tmp_path: Path) -> None:
    async def main() -> None:
        async with node(tmp_path) as databases:
            await databases.create("Spade")
            spade = databases["Spade"]
            await spade.write([change_of("orders/1", '{"address": {"city": "Graz"}, "amount": 10.50}')])
            await spade.write([change_of("users/1", '{"amount": 99}')])
            source = DocumentSource("Spade", "Orders", {"city": "address.city"})
            with opened(tmp_path) as database:
                async with feed(databases, database, source) as following:
                    await following.wait(30)
                    assert database.query("SELECT * FROM orders") == [("orders/1", "Graz", 10.50)]
                    await spade.write([
                        change_of("orders/2", '{"address": {"city": "Wien"}, "amount": 1}'),
                        change_of("orders/1", '{"address": {"city": "Linz"}, "amount": 2}'),
                    ])  # fmt: skip
                    await until(lambda: following.lag == 0)
                    rows = database.query("SELECT city, amount FROM orders ORDER BY id")
                    assert rows == [("Linz", 2), ("Wien", 1)]
                    await spade.write([Change("orders/1", None)])
                    await until(lambda: following.lag == 0)
                    assert database.query("SELECT id FROM orders") == [("orders/2",)]

    asyncio.run(main())


@pytest.mark.slow
def test_a_feed_goes_on_where_it_stopped(tmp_path: Path) -> None:
    async def main() -> None:
        source = DocumentSource("Spade", "Orders")
        async with node(tmp_path / "documents") as databases:
            await databases.create("Spade")
            spade = databases["Spade"]
            await spade.write([change_of(f"orders/{number}", '{"amount": 1}') for number in range(100)])
            with opened(tmp_path, tmp_path / "rows.db") as database:
                async with feed(databases, database, source) as following:
                    await following.wait(30)
            await spade.write([change_of("orders/7", '{"amount": 2}')])
            with opened(tmp_path, tmp_path / "rows.db") as database:
                async with feed(databases, database, source) as following:
                    await until(lambda: following.lag == 0)
                    assert following.state.taken == 1
                    assert database.query("SELECT count(*), sum(amount) FROM orders") == [(100, 101)]

    asyncio.run(main())


@pytest.mark.slow
def test_elements_of_a_list_become_rows(tmp_path: Path) -> None:
    async def main() -> None:
        async with node(tmp_path) as databases:
            await databases.create("Spade")
            lines = '[{"item": "Milk", "quantity": 2}, {"item": "Bread", "quantity": 1}]'
            await databases["Spade"].write([change_of("orders/1", f'{{"customer": "Ada", "lines": {lines}}}')])
            source = DocumentSource("Spade", "Orders", {"customer": "document.customer"}, "lines")
            columns = {"id": "varchar", "customer": "varchar", "item": "varchar", "quantity": "bigint"}
            with opened(tmp_path, columns=columns) as database:
                async with feed(databases, database, source) as following:
                    await following.wait(30)
                    rows = database.query("SELECT * FROM orders ORDER BY item")
                    assert rows == [("orders/1", "Ada", "Bread", 1), ("orders/1", "Ada", "Milk", 2)]
                    await databases["Spade"].write([change_of("orders/1", '{"lines": []}')])
                    await until(lambda: following.lag == 0)
                    assert database.query("SELECT * FROM orders") == []

    asyncio.run(main())


@pytest.mark.slow
def test_a_document_that_no_longer_fits_leaves_no_old_row(tmp_path: Path) -> None:
    """A number that is not there is better than one that is wrong."""

    async def main() -> None:
        async with node(tmp_path / "documents") as databases:
            await databases.create("Spade")
            await databases["Spade"].write(
                [change_of("orders/1", '{"amount": 1}'), change_of("orders/2", '{"amount": 5}')]
            )
            with opened(tmp_path) as database:
                async with feed(databases, database, DocumentSource("Spade", "Orders")) as following:
                    await following.wait(30)
                    await databases["Spade"].write([change_of("orders/1", '{"amount": "much"}')])
                    await until(lambda: following.lag == 0)
                    assert database.query("SELECT id FROM orders") == [("orders/2",)]
                    assert following.state.rejected == 1

    asyncio.run(main())


def test_results_say_how_many_documents_are_in_conflict(tmp_path: Path) -> None:
    """An analyst sees that a number may be too small."""

    async def main() -> None:
        async with node(tmp_path) as databases:
            await databases.create("Spade")
            spade = databases["Spade"]
            await spade.write([change_of("orders/1", '{"amount": 1}'), change_of("orders/2", '{"amount": 5}')])
            with opened(tmp_path) as database:
                async with feed(databases, database, DocumentSource("Spade", "Orders")) as following:
                    await following.wait(30)
                    definition = CubeDefinition.of(
                        "orders", base="orders", dimensions={"City": ["city"]}, measures={"orders": {"count": "*"}}
                    )
                    cube = Cube.of(definition, database)
                    query = CubeQuery(measures=["orders"])
                    assert "leftOut" not in (await cube.query(query)).to_dict()
                    other = Version(ChangeVector.parse("B:1-x"), '{"amount": 9}', 1, "Orders")
                    page = Page("B-x", 1, ChangeVector.parse("B:1-x"), [ChangedDocument("orders/2", (other,))])
                    await spade.apply(page)
                    await until(lambda: following.lag == 0)
                    cells = await cube.query(query)
                    assert (cells.rows, cells.to_dict()["leftOut"]) == ([(1,)], {"orders": 1})
                    stream = await cube.query_stream(query)
                    stream.close()
                    others = [stream, await cube.query_arrow(query), cube.query_sync(query)]
                    assert [each.left_out for each in others] == [{"orders": 1}] * 3
                    users = Version(ChangeVector.parse("B:2-x"), "{}", 2, "Users")
                    page = Page("B-x", 2, ChangeVector.parse("B:2-x"), [ChangedDocument("users/1", (users,))])
                    await spade.write([change_of("users/1", '{"Name": "Ada"}')])
                    await spade.apply(page)
                    await until(lambda: following.lag == 0)
                    assert (await cube.query(query)).left_out == {"orders": 1}
                    # No row changes with a document that arrives in conflict, but results are cached for a version.
                    version = database.version
                    both = (
                        Version(ChangeVector.parse("B:3-x"), '{"amount": 2}', 3, "Orders"),
                        Version(ChangeVector.parse("C:1-y"), '{"amount": 3}', 4, "Orders"),
                    )
                    page = Page("B-x", 3, ChangeVector.parse("B:3-x, C:1-y"), [ChangedDocument("orders/3", both)])
                    await spade.apply(page)
                    await until(lambda: following.lag == 0)
                    assert database.version > version
                    assert (await cube.query(query)).left_out == {"orders": 2}

    asyncio.run(main())


@pytest.mark.slow
def test_reads_are_refused_before_the_first_copy_is_complete(tmp_path: Path) -> None:
    async def main() -> None:
        async with node(tmp_path) as databases:
            with opened(tmp_path) as database:
                async with feed(databases, database, DocumentSource("Spade", "Orders")) as following:
                    with pytest.raises(IncompleteTableError, match="Spade/Orders are being copied"):
                        database.require_complete(["orders"])
                    await databases.create("Spade")
                    await following.wait(30)
                    database.require_complete(["orders"])

    asyncio.run(main())
