"""ClickHouse sorts the rows of a drillthrough as a node does, also where its own order of a type differs."""

import pytest

from app_framework.olap import Drillthrough, Manager
from tests.engines.one_table import over

pytestmark = pytest.mark.slow
ROWS = 300_000
ASCENDING = {
    "ratio": "[-inf, 1.5, inf][v + 1]",
    "status": "CAST(['a', 'b', 'c'][v + 1] AS Enum8('a' = 3, 'b' = 1, 'c' = 2))",
    "token": "toUUID(concat(toString(v), '0000000-0000-0000-', toString(5 - v), '000-000000000000'))",
    "word": "toLowCardinality(['Z', 'a', 'É'][v + 1])",
}


@pytest.fixture(scope="module")
def sort(client):
    columns = ", ".join(f"{sql} AS {name}" for name, sql in ASCENDING.items())
    rows = f"SELECT toInt64(number) AS id, toInt64(number % 3) AS v, [nan, 1, NULL][v + 1] AS gaps, {columns}"
    client.command(f"CREATE TABLE exact.sorted ORDER BY id AS {rows} FROM numbers({ROWS})")
    dimensions = {"V": {"levels": {"v": {"column": "v", "order": [1, 2]}}}}
    with over({"engine": "w/exact.sorted"}, dimensions).run() as context:

        def list_ids(name, *, descending, limit=2):
            cell = Drillthrough(
                columns=["id"], order=[{"by": name, "descending": descending}, {"by": "id"}], limit=limit
            )
            with context[Manager].drillthrough_sync("c", cell) as found:
                return [row[0] for row in found]

        yield list_ids


@pytest.mark.parametrize(
    ("name", "first", "last"), [*((name, 0, 2) for name in ASCENDING), ("gaps", 1, 1), ("V.V.v", 1, 0)]
)
def test_both_directions_begin_with_the_right_rows(sort, name, first, last):
    assert (sort(name, descending=False), sort(name, descending=True)) == ([first, first + 3], [last, last + 3])


def test_many_batches_keep_their_order(sort):
    assert sort("v", descending=True, limit=None) == sorted(range(ROWS), key=lambda id_: -(id_ % 3))
