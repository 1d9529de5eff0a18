"""The levels of a tree are columns, and `SUM` reads a signed sum."""

from __future__ import annotations

import asyncio
from contextlib import closing

import pytest

from app_framework.olap import Catalog, Manager
from app_framework.sql_endpoint.catalogue.catalog import SqlCatalog
from app_framework.sql_endpoint.translation.cube_statements import CubeStatements
from app_framework.testing import CubeTester
from app_framework.web.access import AccessCheck
from tests.olap.books import MODEL, fill

ANSWERS = {
    "account_2, sum(result) FROM books GROUP BY ROLLUP (1) ORDER BY 1": [
        ("Expenses", 485), ("Revenue", 970), ("Tax", 85), (None, 400),
    ],
    "sum(result) FROM books WHERE account_2 = 'Expenses'": [(485,)],
    "account_1, sum(result) FROM books WHERE account_2 = 'Expenses' GROUP BY 1": [("Profit", -485)],
    "sum(result) FROM books WHERE account_2 LIKE '%e%'": [(485,)],
    "length(account_2) > 3, sum(result) FROM books GROUP BY 1 ORDER BY 1": [(False, -85), (True, 485)],
    "sum(booked) FROM books WHERE 'Goods' IN (account_1, account_2, account_3, account_4)": [(430,)],
}  # fmt: skip


@pytest.mark.slow
def test_sql_reads_levels_and_signs() -> None:
    async def ask(statements: CubeStatements, text: str) -> list[tuple[object, ...]]:
        table = await (await statements.read(f"SELECT {text}", settings={})).run(())
        return [*zip(*(column.to_pylist() for column in table.columns), strict=True)]

    with CubeTester.from_yaml(MODEL) as tester, closing(SqlCatalog()) as catalog:
        manager = Manager([Catalog("all", [fill(tester).cube])])
        with closing(CubeStatements(manager, AccessCheck(None, None), catalog=catalog)) as statements:
            assert {text: asyncio.run(ask(statements, text)) for text in ANSWERS} == ANSWERS
