"""What may not stand in the repository: one machine's folders, registries, leftovers."""

from __future__ import annotations

import re
from collections.abc import Iterator
from functools import cache
from pathlib import Path

import pytest

from tests.architecture.source_tree import ROOT

pytestmark = pytest.mark.acceptance  # `make check` runs them, too

NOT_OURS = {".git", "__pycache__", "build", "dist", "site", "node_modules"}
NEW_LINE = "\n"
TEXT = {
    ".py",
    ".md",
    ".toml",
    ".yml",
    ".yaml",
    ".json",
    ".txt",
    ".sql",
    ".html",
    ".css",
    ".js",
    ".lock",
    ".sh",
    "",
}

REFUSED = {
    "a folder of one machine": re.compile(r"(?<![\w.~-])/(work|tmp|home/\w+|root)/"),
    "a folder beside the repository": re.compile(r"\.\./shared"),
    "the address of a registry": re.compile(
        r"(files\.pythonhosted|pypi|test\.pypi|registry\.npmjs)\.org|index-url[\s=]+https?://"
    ),
    "a leftover": re.compile(r"\b(TODO|FIXME|XXX|HACK)\b"),
    "a ticket of ours": re.compile(r"\bissue #?\d", re.IGNORECASE),
}


def files() -> Iterator[Path]:
    """Yield the files with text of ours."""
    for path in sorted(ROOT.rglob("*")):
        parts = path.relative_to(ROOT).parts
        hidden = parts[0].startswith(".") and len(parts) > 1 and parts[0] not in (".ci", ".github")
        ours = not hidden and not any(part in NOT_OURS or part.endswith(".egg-info") for part in parts)
        if ours and path.is_file() and path.suffix in TEXT and path != Path(__file__):
            yield path


@cache
def texts() -> dict[str, str]:
    """Return what each file holds, by its path."""
    shown = {path.relative_to(ROOT).as_posix(): path for path in files()}
    return {name: path.read_text(encoding="utf-8") for name, path in shown.items()}


@pytest.mark.parametrize("what", REFUSED)
def test_no_file_holds(what: str) -> None:
    """Someone else reads this on another machine, in another year."""
    assert [
        f"{name}:{text.count(NEW_LINE, 0, found.start()) + 1}: {found[0]}"
        for name, text in texts().items()
        for found in REFUSED[what].finditer(text)
    ] == []
