"""Conditions name a class by the package that exports it, wherever it is defined."""

from __future__ import annotations

import importlib
import pkgutil

import pytest

import app_framework
from app_framework.boot import bean, on_component
from app_framework.boot.graph.assembly import assemble
from app_framework.testing import ContextRunner

PACKAGES = ["app_framework"] + [
    each.name for each in pkgutil.iter_modules(app_framework.__path__, "app_framework.") if each.ispkg
]


class Marker:
    """The component that exists if its condition matches."""


@pytest.mark.parametrize("package", PACKAGES)
def test_every_exported_class_is_matched_by_the_package_that_exports_it(package: str) -> None:
    module = importlib.import_module(package)
    exported = {name: getattr(module, name) for name in getattr(module, "__all__", ())}
    classes = {name: each for name, each in exported.items() if isinstance(each, type)}
    sources = []
    for name, cls in classes.items():

        def provide() -> object: ...

        def mark() -> Marker:
            return Marker()

        sources.append(bean(name=f"the_{name}", provides=cls)(provide))
        sources.append(bean(on_component(f"{package}:{name}"), name=name)(mark))
    defined = assemble(sources, (), ContextRunner().prepare().environment).definitions
    assert [name for name in classes if name not in defined] == []
