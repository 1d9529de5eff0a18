from collections.abc import Callable, Iterator
from typing import Any

import pytest

from app_framework.sql_endpoint.catalogue.catalog import CatalogCursor, SqlCatalog
from app_framework.sql_endpoint.tables import CubeColumn, CubeTable
from app_framework.sql_endpoint.typing.dialect import parse, sql_of

NYC = CubeTable(
    "nyc",
    (
        CubeColumn("origin", "string"),
        CubeColumn("month", "int64"),
        CubeColumn("day", "date"),
        CubeColumn("flights", "int64", "Number of flights"),
        CubeColumn("avg_delay", "double"),
        CubeColumn("share", "decimal(15,2)"),
    ),
    "Flights from New York",
)


@pytest.fixture(scope="session")
def catalog() -> Iterator[SqlCatalog]:
    catalog = SqlCatalog()
    yield catalog
    catalog.close()


@pytest.fixture
def cursor(catalog: SqlCatalog) -> Iterator[CatalogCursor]:
    cursor = catalog.cursor([NYC], "ana", "app")
    yield cursor
    cursor.close()


Ask = Callable[[str], list[tuple[Any, ...]]]


@pytest.fixture
def ask(cursor: CatalogCursor) -> Ask:
    """A function that returns the rows of a statement over the catalogue."""

    def rows(sql: str) -> list[tuple[Any, ...]]:
        tree = parse(cursor.connection, sql)
        cursor.bind(tree)
        return cursor.connection.execute(sql_of(cursor.connection, tree)).fetchall()

    return rows
