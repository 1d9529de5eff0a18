"""The packages whose public names the manual documents."""

from __future__ import annotations

import importlib

from tests.architecture.source_tree import modules

DOCUMENTED = [
    module.name
    for module in modules()
    if module.path.name == "__init__.py"
    and module.name.count(".") <= 1
    and hasattr(importlib.import_module(module.name), "__all__")
]
