"""Packages import only lower layers, and the page about it is current."""

from __future__ import annotations

import pytest

from app_framework.testing.golden import GoldenFiles
from tests.architecture import layers
from tests.architecture.source_tree import ROOT, packages

pytestmark = pytest.mark.acceptance  # `make check` runs them, too


def test_every_package_has_a_layer() -> None:
    """A new package needs an entry in LAYERS and in MAY_IMPORT."""
    placed = {package for layer in layers.LAYERS for package in layer}
    assert set(packages()) - {"__main__"} <= placed
    assert placed == set(layers.MAY_IMPORT)


def test_allowed_imports_are_of_lower_layers() -> None:
    """So that there can be no circular imports."""
    height = {package: number for number, layer in enumerate(layers.LAYERS) for package in layer}
    assert [
        f"{package} may not import {target}"
        for package, targets in layers.MAY_IMPORT.items()
        for target in targets
        if height[target] >= height[package]
    ] == []


def test_no_import_goes_up_or_sideways() -> None:
    """This includes imports inside functions and for type checkers."""
    assert list(layers.wrong_imports()) == []


def test_sub_packages_import_in_one_direction() -> None:
    assert list(layers.imports_against_the_order()) == []


@pytest.mark.parametrize("package", layers.SUB_PACKAGES)
def test_each_sub_package_has_a_place_in_the_order(package: str) -> None:
    folder = ROOT / "app_framework" / package
    parts = sorted(each.parent for each in folder.glob("*/__init__.py"))
    assert [each.name for each in parts] == sorted(", ".join(layers.SUB_PACKAGES[package]).split(", "))


def test_the_diagram_matches_the_tree() -> None:
    """It has every package below those that may import it, and the sub-packages in their order."""
    page = (ROOT / "docs" / "internals" / "architecture.md").read_text(encoding="utf-8")
    rows = page.split("```text\n")[1].partition("```")[0].splitlines()
    drawn = {
        package: (number, tuple(stages.split(" < ")) if stages else ())
        for number, row in enumerate(rows)
        for package, _, stages in (cell.partition(": ") for cell in row.split("   "))
    }
    assert {package: stages for package, (_, stages) in drawn.items()} == {
        package: layers.SUB_PACKAGES.get(package, ()) for package in set(packages()) - {"__main__"}
    }
    assert all(drawn[each][0] > drawn[package][0] for package, targets in layers.MAY_IMPORT.items() for each in targets)


def test_no_modules_import_each_other() -> None:
    assert layers.cycles() == []


def test_every_library_is_imported_only_where_it_is_allowed() -> None:
    """So that a changed or missing library affects one package."""
    assert list(layers.homeless_libraries()) == []


def test_the_page_of_the_layers_is_current(request: pytest.FixtureRequest) -> None:
    """`docs/internals/layers.md` is written from the imports; `--rewrite` writes it again."""
    pages = GoldenFiles(ROOT / "docs" / "internals", rewrite=bool(request.config.getoption("--rewrite")))
    pages("layers.md", layers.page())
