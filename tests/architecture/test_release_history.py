"""The history of the releases stays short enough to be read before an upgrade."""

from __future__ import annotations

from tests.architecture.source_tree import ROOT

PAGES = ("CHANGELOG.md", "docs/how-to/upgrade.md", "docs/how-to/upgrade-from-early-releases.md")
WORDS_MAX = 11_000


def test_the_changelog_and_the_upgrade_guide_stay_short() -> None:
    """The newest release does not count, because each of its breaks needs a step."""
    texts = {page: (ROOT / page).read_text(encoding="utf-8") for page in PAGES}
    texts["CHANGELOG.md"] = texts["CHANGELOG.md"].split("\n## ", 2)[2]
    words = {page: len(text.split()) for page, text in texts.items()}

    assert sum(words.values()) <= WORDS_MAX, f"shorten the oldest releases first: {words}"
