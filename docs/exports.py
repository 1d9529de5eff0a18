"""The public packages, and the names that they export."""

from __future__ import annotations

import importlib
import re
from pathlib import Path

OVERVIEW = Path(__file__).parent / "reference/python.md"
FEATURED = re.compile(r"^(?P<start>\| [^|`]+ \| `(?P<package>app_framework[\w.]*)` \|)(?P<names>.*)", re.MULTILINE)
"""A row of the overview with names of a package."""


def list_featured(heading: str) -> list[tuple[str, str]]:
    """Return the names that a section of the overview lists, each after its package."""
    section = OVERVIEW.read_text(encoding="utf-8").partition(f"## {heading}\n")[2].partition("\n## ")[0]
    rows = FEATURED.finditer(section)
    return [(row["package"], name) for row in rows for name in re.findall(r"\w+", row["names"])]


def list_packages() -> list[str]:
    """Return the packages that the overview of the Python reference lists."""
    overview = OVERVIEW.read_text(encoding="utf-8")
    return re.findall(r"^\| `(app_framework[\w.]*)` \|", overview, re.MULTILINE)


def list_exports(package: str) -> list[str]:
    """Return the names that a package exports."""
    return sorted(importlib.import_module(package).__all__, key=str.lower)
