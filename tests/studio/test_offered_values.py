"""The menu of a measure offers only values that the node computes."""

from datetime import date

import pytest

from app_framework.database import Database, Insert
from app_framework.testing import Client, ContextRunner
from tests.studio.scripts import run_scripts

MEASURES = {
    "units": {"sum": "units"},
    "shops": {"count_distinct": "shop"},
    "part": {"share": "units", "hierarchy": "Shop"},
    "percent": {"formula": "100 * part"},
    "place": {"rank": "units", "hierarchy": "Shop"},
    "of_all_time": {"share": "units"},
}
CUBE = {"dimensions": {"Time": {"date": "day", "levels": ["year", "month", "date"]}, "Shop": ["shop"]}}
SHOP = {
    "server.enabled": False,
    "database": {"tables": {"sales": {"columns": {"day": "date", "shop": "varchar", "units": "integer"}}}},
    "schemas": {"Shop": {"base": "sales", "cubes": {"sales": {**CUBE, "measures": MEASURES}}}},
}


@pytest.mark.slow
def test_only_running_totals_that_the_node_computes_are_offered() -> None:
    code = """{
      cube.fields = fieldsOf(cube);
      const layout = { ...EMPTY, rows: ["year"] };
      const values = derivationsOf(name, layout, cube).map(([, value]) => value);
      const running = values.filter((value) => /~(running|week):/.test(value));
      return running.map((value) => queriesOf({ ...layout, values: [value] }, cube)[0].query);
    }"""
    modules = (f"pivot/{name}" for name in ("model/fields", "model/layout", "panel/derivations", "query/queries"))
    runner = ContextRunner().installed().properties(SHOP)
    with runner.run() as context, Client(context) as client, run_scripts(*modules) as evaluate:
        context[Database].commit([Insert("sales", [{"day": date(2025, 1, 5), "shop": "a", "units": 1}])])
        cube = client.get("/studio/cubes/sales?format=json").json()
        offered = {name: evaluate(code, cube=cube, name=name) for name in MEASURES}
        assert [name for name, queries in offered.items() if queries] == ["units", "shops", "of_all_time"]
        for queries in offered.values():
            assert all(client.post("/cubes/sales/query", json=query).is_success for query in queries)
