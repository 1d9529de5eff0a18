"""Edits and reviews of a scenario through the routes of the Studio, in a plain database and through a log."""

import random
from collections import Counter

import pytest

from tests.studio.scenarios.bakery import Plan, configure, fill_tables, read_rows, run_node

pytestmark = pytest.mark.slow
BREAD = ["1", "Graz", "bread", "2025-03-01", "10", "3.10"]
TWIN = ["Graz", "2025-03-01", "10", "0.1"]


@pytest.fixture(scope="module", params=["", "a"], ids=["plain", "logged"])
def node(request, tmp_path_factory):
    with run_node(tmp_path_factory.mktemp("bakery"), configure(request.param)) as http:
        yield http


@pytest.fixture
def http(node):
    fill_tables(node)
    return node


def test_a_percentage_changes_all_rows_behind_a_cell_by_exact_amounts(http):
    plan = Plan(http, "sales")
    master = read_rows(http, "sales")
    assert plan.scale({"city": "Graz"}, "price", "5") == {"rows": 3, "before": "23.59", "after": "24.78", "rounded": 3}
    assert [row[-1] for row in plan.read({"city": "Graz"})["rows"]] == ["3.26", "20.99", "0.53"]
    assert plan.scale({"city": "Linz"}, "price", "-2.5")["after"] == "487.50"
    (table,) = plan.review()["tables"]
    assert (table["counts"], len(table["rows"])) == ({"changed": 253}, 100)
    assert table["totals"] == [{"column": "price", "before": "523.59", "after": "512.28", "difference": "-11.31"}]
    assert len(plan.review(table="sales", offset=200)["tables"][0]["rows"]) == 53
    assert read_rows(http, "sales") == master


def test_equal_rows_without_a_key_are_edited_one_by_one(http):
    plan = Plan(http, "visits")
    edited = [*TWIN[:2], "11", "0.1"]
    plan.edit((TWIN, edited), (TWIN, None)).raise_for_status()
    assert plan.list_changes() == [("changed", TWIN, edited), ("deleted", TWIN, None)]
    assert plan.scale({"city": "Graz"}, "tips", "10") == {"rows": 2, "before": "0.2", "after": "0.22", "rounded": 0}
    plan.scale({"city": ""}, "guests", "100")
    plan.approve().raise_for_status()
    assert read_rows(http, "visits") == [
        ["", "2025-03-02", 14, 1.5],
        ["Graz", "2025-03-01", 10, 0.11],
        ["Graz", "2025-03-01", 11, 0.11],
        ["Graz", None, 25, None],
        [None, "2025-03-02", 7, 1.5],
    ]


@pytest.mark.parametrize(
    ("edit", "field"),
    [
        ((BREAD, [*BREAD[:5], "3.105"]), "rows[1].price"),
        ((BREAD, [*BREAD[:5], "-1"]), "rows[1]"),
        ((BREAD, ["2", *BREAD[1:]]), "rows[1].id"),
        ((None, ["03", *BREAD[1:]]), "rows[1].id"),
        ((None, ["7", "Graz", "tea", "2025-02-30", "1", "1"]), "rows[1].day"),
    ],
)
def test_one_refused_value_refuses_the_whole_change(http, edit, field):
    plan = Plan(http, "sales")
    cake = plan.read()["rows"][1] if edit[0] is None else plan.read()["rows"][2]
    refused = plan.edit((cake, [*cake[:5], "1"]), edit).json()
    assert [error["field"].removesuffix(".price") for error in refused["errors"]] == [field.removesuffix(".price")]
    assert plan.list_changes() == []


def test_a_change_is_refused_if_its_rows_have_changed_since_they_were_shown(http):
    plan = Plan(http, "sales")
    percentage = {"column": "price", "percent": "10"}
    preview = plan.send("preview", {"city": "Graz"}, percentage=percentage).json()
    http.post("/database/tables/sales/rows", json={"id": 1, "city": "Graz", "price": 4}).raise_for_status()
    assert plan.send("changes", {"city": "Graz"}, percentage=percentage, **preview).status_code == 409
    assert plan.edit((BREAD, [*BREAD[:5], "9"])).status_code == 409
    assert plan.list_changes() == []
    added = {"token": plan.read()["token"], "table": "visits", "rows": [{"after": TWIN}]}
    statuses = [http.post("/studio/cubes/visits/scenarios/plan/changes", json=added).status_code for _ in range(2)]
    assert statuses == [200, 409]


def test_master_cannot_be_changed(http):
    master = read_rows(http, "visits")
    body = {"table": "visits", "token": "", "rows": [{"after": TWIN}]}
    for name in ("master", "Master", "absent"):
        assert http.post(f"/studio/cubes/visits/scenarios/{name}/changes", json=body).status_code == 400
    assert read_rows(http, "visits") == master


@pytest.mark.parametrize("cube", ["sales", "visits"])
def test_an_approval_changes_master_by_exactly_the_reviewed_rows(http, cube):
    chance = random.Random(cube)
    http.post("/database/tables/sales/delete", json={"where": {"id": {"from": 104}}}).raise_for_status()
    plan = Plan(http, cube)
    before = Counter(map(tuple, plan.read()["rows"]))
    expected = before.copy()
    for step in range(8):
        old = chance.choice([*expected.elements()])
        new = [*old[:-2], str(chance.randint(1, 3)), old[-1]]
        kind = chance.choice(["change", "move", "add", "delete"])
        if kind != "change":
            new[0] = str(1000 + step)
        edit = (None if kind == "add" else old, None if kind == "delete" else new)
        response = plan.edit(edit)
        assert response.is_success, response.text
        expected = expected - Counter([edit[0]]) + Counter([tuple(new)] if edit[1] else [])
        assert Counter(map(tuple, plan.read()["rows"])) == expected
    changes = plan.list_changes()
    assert Counter(tuple(old) for _, old, _ in changes if old) == before - expected
    assert Counter(tuple(new) for _, _, new in changes if new) == expected - before
    plan.approve().raise_for_status()
    assert Counter(map(tuple, Plan(http, cube, "later").read()["rows"])) == expected


def test_values_of_every_type_survive_the_change_of_another_column(tmp_path):
    (tmp_path / "odd.csv").write_text("place,amount\nGraz,19.99\nGraz,19.99\nLinz,0.07\n")
    columns = {"n": "int", "wide": "hugeint", "small": "float", "big": "double", "yes": "boolean", "at": "timestamp"}
    columns |= {"zoned": "timestamptz", "hour": "time", "id": "uuid", "curve": "double[]", 'a "b"': "text"}
    row = [10, 2**100, 0.1, 1e300, True, "2025-01-01T10:00:00.000001", "2025-01-01T10:00:00+02:00", "10:30:00"]
    row += ["00000000-0000-0000-0000-000000000001", [0.1, None], "two\nlines, 'quoted' \\"]
    tables = {"typed": {"columns": columns}, "odd": {"source": {"csv": "odd.csv"}}}
    cube = {"measures": {"rows": {"count": "*"}}}
    schemas = {name.title(): {"base": name, "cubes": {name: cube}} for name in tables}
    with run_node(tmp_path, {"database": {"tables": tables}, "schemas": schemas}) as http:
        http.post("/database/tables/typed/rows", json=dict(zip(columns, row, strict=True))).raise_for_status()
        (master,) = read_rows(http, "typed")
        plan = Plan(http, "typed")
        plan.scale({}, "n", "10")
        plan.scale(None, "n", "100")
        assert read_rows(http, "typed", "plan") == [[22, *master[1:]]]
        amounts = Plan(http, "odd", "dearer")
        assert amounts.scale({}, "amount", "10")["after"] == "44.055"
        assert read_rows(http, "odd", "dearer") == [["Graz", 21.989], ["Graz", 21.989], ["Linz", 0.077]]


def test_the_parts_of_a_cube_have_scenarios(tmp_path):
    settings = configure()
    parts = {
        "selling": {"base": "sales", "measures": {"units": {"sum": "units"}}},
        "visiting": {"base": "visits", "measures": {"guests": {"sum": "guests"}}},
    }
    settings["schemas"] = {"Shop": {"cubes": {"shop": {"dimensions": {"City": ["city"]}, "parts": parts}}}}
    with run_node(tmp_path, settings) as http:
        http.post("/database/tables/visits/rows", json={"city": "Graz", "guests": 10}).raise_for_status()
        plan = Plan(http, "shop")
        body = {"table": "visits", "cell": {"cube": "visiting", "coordinates": {"city": "Graz"}}}
        body["percentage"] = {"column": "guests", "percent": "50"}
        preview = http.post(f"{plan.path}/preview", json=body).json()
        http.post(f"{plan.path}/changes", json=body | preview).raise_for_status()
        plan.approve().raise_for_status()
        assert http.post("/cubes/shop/query", json={"measures": ["guests"]}).json()["rows"] == [[15]]


@pytest.mark.parametrize(
    ("cell", "count"),
    [
        ({"measure": "revenue"}, 253),
        ({"measure": "bread"}, 251),
        ({"measure": "bread", "coordinates": {"city": "Graz"}}, 1),
        ({"measure": "bread", "coordinates": {"item": "cake"}}, 0),
        ({"measure": "bread", "where": {"item": ["cake", "bread"], "city": "Graz"}}, 1),
        ({"measure": "bread", "where": {"item": "cake"}}, 0),
        ({"measure": "graz_bread"}, 1),
        ({"measure": "graz_bread", "any": [{"item": "cake"}, {"item": "bread"}]}, 1),
        ({"measure": "bread_tax"}, 251),
        ({"measure": "bread_share"}, 253),
        ({"measure": "rate"}, 253),
        ({"measure": "own", "define": {"own": {"formula": "2 * bread_tax"}}}, 251),
        ({"measure": "own", "define": {"own": {"formula": "bread - sum(units)"}}}, 253),
        ({"measure": "own", "define": {"own": {"filter": "bread", "where": {"city": "Graz"}}}}, 1),
    ],
)
def test_the_rows_of_a_number_are_those_that_its_measure_counts(http, cell, count):
    response = Plan(http, "sales").send("rows", cell={"cube": "sales", **cell}, limit=1)
    assert response.json().get("count") == count, response.text
    response = http.post("/cubes/sales/drillthrough", json={**cell, "limit": 1})
    assert response.json().get("count") == count, response.text


def test_a_number_that_comes_from_another_cell_has_no_rows_to_edit(http):
    cell = {"cube": "sales", "measure": "in_graz", "coordinates": {"city": "Linz"}}
    response = Plan(http, "sales").send("rows", cell=cell, limit=1)
    assert "comes from the rows of another cell" in response.json()["detail"]
