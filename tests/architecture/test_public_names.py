"""The public names in the `__init__.py` of each package: sorted, importable and documented."""

from __future__ import annotations

import importlib
import inspect
import re
from collections import defaultdict
from types import ModuleType

import pytest

from tests.architecture.source_tree import PACKAGE, modules

CODE = re.compile(r"    \S|>>> |@\w|[\w, ]+ = |(from|import|(async )?(def|with)|class) \S.*[:\w]$")
CLASS = re.compile(r"^class (\w+)", re.MULTILINE)
API_DESCRIPTION = ("web.openapi", "web.routes.", "web.schemas")
"""The modules whose classes give their names to the schemas of the API description."""

DOCUMENTED = [
    module.name
    for module in modules()
    if module.path.name == "__init__.py"
    and module.name.count(".") <= 1
    and hasattr(importlib.import_module(module.name), "__all__")
]


@pytest.fixture(params=DOCUMENTED)
def package(request: pytest.FixtureRequest) -> ModuleType:
    return importlib.import_module(request.param)


def test_a_package_has_a_docstring_with_an_example(package: ModuleType) -> None:
    """`help()` shows it first: what the package is for, and a few lines that use it."""
    lines = (package.__doc__ or "").splitlines()[1:]
    assert any(CODE.match(line) for line in lines), f"{package.__name__}: no docstring with an example"


def test_public_names_are_sorted_and_listed_once(package: ModuleType) -> None:
    assert list(package.__all__) == sorted(set(package.__all__))


def test_every_public_name_can_be_imported_and_is_documented(package: ModuleType) -> None:
    """Classes and functions have a docstring of their own; a dataclass's generated one does not count."""
    assert [name for name in package.__all__ if not is_explained(getattr(package, name))] == []


def test_every_package_lists_its_public_names() -> None:
    """Other packages may import only these names."""
    packages = {module.package for module in modules() if module.local_name.count(".") and not module.connects_to_boot}
    quiet = {"_internal", "cli"}
    assert {f"{PACKAGE}.{package}" for package in packages - quiet} <= set(DOCUMENTED)


def test_an_internal_class_has_a_name_of_its_own() -> None:
    """Only names that users rely on may repeat: public ones, errors, and those of the API description."""
    exported = [
        getattr(package, name) for package in map(importlib.import_module, DOCUMENTED) for name in package.__all__
    ]
    public = {(each.__module__, each.__name__) for each in exported if inspect.isclass(each)}
    homes = defaultdict(list)
    for module in modules():
        for name in CLASS.findall(module.path.read_text(encoding="utf-8")):
            if name.startswith("_") or not module.local_name.startswith(API_DESCRIPTION):
                homes[name].append(module.name)
    assert {
        name: found
        for name, found in homes.items()
        if len(found) > 1 and not name.endswith("Error") and any((each, name) not in public for each in found)
    } == {}


def is_explained(value: object) -> bool:
    if not (inspect.isclass(value) or inspect.isroutine(value)):
        return True  # an alias or a constant is explained where it stands
    if getattr(value, "__module__", "").partition(".")[0] != PACKAGE:
        return True  # re-exported from a library, with that library's own words
    text = value.__doc__ or ""
    return bool(text.strip()) and not text.startswith(f"{value.__name__}(")
