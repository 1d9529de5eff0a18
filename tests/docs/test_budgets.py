"""The README and the written pages for users stay short enough to be read."""

from __future__ import annotations

from pathlib import Path

from docs.generate import PAGES
from tests.docs.page import ROOT

DOCS = ROOT / "docs"
FOR_CONTRIBUTORS = ("decisions", "internals")
EARLIER_RELEASES = "how-to/upgrade-from-early-releases.md"
"""Readers look up rows there. `tests/architecture/test_release_history.py` limits it."""


def count_words(page: Path) -> int:
    """Count as `wc -w` does, with the code."""
    return len(page.read_text(encoding="utf-8").split())


def count_written_pages() -> dict[str, int]:
    generated = {f"reference/{name}" for name in PAGES}
    names = (page.relative_to(DOCS).as_posix() for page in DOCS.rglob("*.md"))
    written = (name for name in names if name not in generated and not name.startswith(FOR_CONTRIBUTORS))
    return {name: count_words(DOCS / name) for name in written}


def test_the_readme_has_at_most_1200_words() -> None:
    assert count_words(ROOT / "README.md") <= 1_200


def test_no_page_has_more_than_2500_words() -> None:
    pages = count_written_pages()
    del pages[EARLIER_RELEASES]
    assert {name: words for name, words in pages.items() if words > 2_500} == {}


def test_the_manual_has_at_most_90000_words() -> None:
    assert sum(count_written_pages().values()) <= 90_000
