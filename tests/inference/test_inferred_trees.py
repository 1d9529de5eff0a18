"""A referenced table that refers to itself becomes a tree."""

from __future__ import annotations

from pathlib import Path

import pytest

from app_framework.inference.saved_application import save_application
from app_framework.testing import CubeTester
from tests.inference.conftest import Infer

NAMES = ["Ann", "Ben", "Cleo", "Dan", "Eve"]
SALES = {"employee_id": [1, 2, 3, 4, 5] * 4, "amount": [10.5] * 19 + [20.5]}


@pytest.mark.slow
def test_employees_with_a_manager_are_a_tree_that_can_be_queried(infer: Infer, tmp_path: Path) -> None:
    employees = {"id": range(1, 6), "name": NAMES, "grade": [1, 1, 2, 2, 3], "ReportsTo": [0, 1, 1, 3, 4]}
    application = infer(sales=SALES, employees=employees)
    tree = {"tree": "employees", "key": "id", "parent": "ReportsTo", "levels": 4, "name": "name"}
    assert application.cube.dimensions["Employee tree"] == tree
    with CubeTester.from_yaml(save_application(application, tmp_path)) as tester:
        assert tester.query(["sales"], ["employee_tree_2"]).rows == [("Ben", 4), ("Cleo", 12), ("Ann", 4)]


def test_texts_need_no_descriptive_name(infer: Infer) -> None:
    categories = {"code": ["all", "food", "tea", "toys"], "part_of": ["", "all", "food", "all"]}
    cube = infer(sales={"code": ["tea", "toys", "food"] * 5, "amount": [1.5] * 15}, categories=categories).cube
    assert cube.dimensions["Category tree"] == {"tree": "categories", "key": "code", "parent": "part_of", "levels": 3}


@pytest.mark.slow
@pytest.mark.parametrize(
    "column", [{"grade": [1, 1, 2, 2, 3]}, {"manager": [2, 1, 4, 3, 1]}, {"parent": [7, 8, 9, 7, 1]}]
)
def test_small_numbers_circles_and_keys_of_other_tables_are_no_tree(infer: Infer, column: dict[str, list[int]]) -> None:
    cube = infer(sales=SALES, employees={"id": range(1, 6), "name": NAMES, **column}).cube
    assert not any("tree" in each for each in cube.dimensions.values())
