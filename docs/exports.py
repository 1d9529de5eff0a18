"""The public packages, and the names that they export."""

from __future__ import annotations

import importlib
import re
from pathlib import Path

OVERVIEW = Path(__file__).parent / "reference/python.md"
FEATURED = re.compile(r"^(?P<start>\| [^|`]+ \| `(?P<package>app_framework[\w.]*)` \|)(?P<names>.*)", re.MULTILINE)
"""A row of the overview with names of a package."""
NOT_NEEDED = "Parts that you do not need"
"""The section with the names and members that are exported only because a release has offered them."""


def list_featured(heading: str) -> list[tuple[str, str]]:
    """Return the names that a section of the overview lists, each after its package. Members have a dot."""
    section = OVERVIEW.read_text(encoding="utf-8").partition(f"## {heading}\n")[2].partition("\n## ")[0]
    rows = FEATURED.finditer(section)
    return [(row["package"], name) for row in rows for name in re.findall(r"[\w.]+", row["names"])]


def list_packages() -> list[str]:
    """Return the packages that the overview of the Python reference lists."""
    overview = OVERVIEW.read_text(encoding="utf-8")
    return re.findall(r"^\| `(app_framework[\w.]*)` \|", overview, re.MULTILINE)


def list_exports(package: str) -> list[str]:
    """Return the names of `__all__`, or the public definitions of a module that has none."""
    module = importlib.import_module(package)
    own = [name for name, value in vars(module).items() if getattr(value, "__module__", None) == package]
    return sorted((name for name in getattr(module, "__all__", own) if name[0] != "_"), key=str.lower)
