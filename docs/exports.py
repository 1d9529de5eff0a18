"""The public packages, and the names that they export."""

from __future__ import annotations

import importlib
import re
from pathlib import Path


def list_packages() -> list[str]:
    """Return the packages that the overview of the Python reference lists."""
    overview = (Path(__file__).parent / "reference/python.md").read_text(encoding="utf-8")
    return re.findall(r"^\| `(app_framework[\w.]*)` \|", overview, re.MULTILINE)


def list_exports(package: str) -> list[str]:
    """Return the names of `__all__`, or the public definitions of a module that has none."""
    module = importlib.import_module(package)
    own = [name for name, value in vars(module).items() if getattr(value, "__module__", None) == package]
    return sorted((name for name in getattr(module, "__all__", own) if name[0] != "_"), key=str.lower)
