"""The public names in the `__init__.py` of each package: importable and documented."""

from __future__ import annotations

import importlib
import inspect
from types import ModuleType

import pytest

from tests.architecture.documented_packages import DOCUMENTED
from tests.architecture.source_tree import PACKAGE, modules


@pytest.fixture(params=DOCUMENTED)
def package(request: pytest.FixtureRequest) -> ModuleType:
    return importlib.import_module(request.param)


def test_every_public_name_can_be_imported_and_is_documented(package: ModuleType) -> None:
    """Classes and functions have a docstring of their own; a dataclass's generated one does not count."""
    assert [name for name in package.__all__ if not is_explained(getattr(package, name))] == []


def test_every_package_lists_its_public_names() -> None:
    """Applications may import only these names."""
    packages = {module.package for module in modules() if module.local_name.count(".") and not module.connects_to_boot}
    quiet = {"_internal", "cli", "engines", "files", "inference", "mcp", "notebook", "outbox", "storage", "studio"}
    assert {f"{PACKAGE}.{package}" for package in packages - quiet} <= set(DOCUMENTED)


def is_explained(value: object) -> bool:
    if not (inspect.isclass(value) or inspect.isroutine(value)):
        return True  # an alias or a constant is explained where it stands
    if getattr(value, "__module__", "").partition(".")[0] != PACKAGE:
        return True  # re-exported from a library, with that library's own words
    text = value.__doc__ or ""
    return bool(text.strip()) and not text.startswith(f"{value.__name__}(")
