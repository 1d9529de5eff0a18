"""The field `measure` of a drillthrough in a cube with parts."""

import io
import zipfile

import httpx
import pytest

from tests.distribution.model.budgets import prepare

XLSX = "application/vnd.openxmlformats-officedocument.spreadsheetml.sheet"


def add_measures(shop):
    shop["parts"]["selling"]["measures"]["teas"] = {"filter": "sold", "where": {"item": ["tea", "matcha"]}}
    shop["measures"]["food_target"] = {"filter": "target", "where": {"family": "food"}}
    shop["measures"]["food_variance"] = {"filter": "variance", "where": {"family": "food"}}


@pytest.fixture(scope="module")
def http(tmp_path_factory):
    with (
        prepare(tmp_path_factory.mktemp("shop"), add_measures).run() as context,
        httpx.Client(base_url=context.addresses["http"], timeout=60) as http,
    ):
        yield http


@pytest.mark.parametrize(
    ("cube", "cell", "count"),
    [
        ("selling", {"measure": "sold"}, 4),
        ("selling", {"measure": "teas"}, 2),
        ("selling", {"measure": "teas", "where": {"item": "milk"}}, 0),
        ("selling", {"measure": "teas", "where": {"Product.Product.item": "milk"}}, 0),
        ("selling", {"measure": "food_variance"}, 2),
        ("planning", {"measure": "food_variance", "coordinates": {"month": 1}}, 1),
        ("selling", {"measure": "own", "define": {"own": {"formula": "teas - food_target"}}}, 2),
        ("planning", {"measure": "own", "define": {"own": {"formula": "teas - food_target"}}}, 2),
        ("planning", {"measure": "own", "define": {"own": {"formula": "teas - target"}}}, 3),
    ],
)
def test_a_part_has_the_rows_that_a_measure_of_the_whole_counts_in_it(http, cube, cell, count):
    response = http.post(f"/cubes/{cube}/drillthrough", json=cell)
    assert response.json().get("count") == count, response.text


@pytest.mark.parametrize(
    ("cell", "error"),
    [
        ({"measure": "tees"}, "teas"),
        ({"measure": 1}, "name of a measure"),
        ({"measure": "teas", "where": 1}, "where"),
        ({"measure": "own", "define": {"own": {"formula": "nothing"}}}, "nothing"),
    ],
)
def test_a_wrong_measure_is_refused(http, cell, error):
    response = http.post("/cubes/selling/drillthrough", json=cell)
    assert response.is_client_error
    assert error in response.text


def test_a_workbook_names_the_measure_and_not_its_filters_which_a_cube_rule_would_hide(http):
    response = http.post("/cubes/selling/drillthrough", json={"measure": "teas"}, headers={"Accept": XLSX})
    with zipfile.ZipFile(io.BytesIO(response.content)) as workbook:
        content = b"".join(map(workbook.read, workbook.namelist()))
    assert b"teas" in content
    assert b"matcha" not in content
