"""The history of the releases stays short enough to be read before an upgrade."""

from __future__ import annotations

import re

from tests.architecture.source_tree import ROOT

PAGES = ("CHANGELOG.md", "docs/how-to/upgrade.md", "docs/how-to/upgrade-from-early-releases.md")
WORDS_MAX = 6_800


def test_the_changelog_and_the_upgrade_guide_stay_short() -> None:
    """The upgrade steps of the newest release do not count, because each of its breaks needs one."""
    texts = {page: (ROOT / page).read_text(encoding="utf-8") for page in PAGES}
    texts["CHANGELOG.md"] = re.sub(r"(?s)\n### Upgrade steps\n.*?(?=\n## )", "", texts["CHANGELOG.md"], count=1)
    words = {page: len(text.split()) for page, text in texts.items()}

    assert sum(words.values()) <= WORDS_MAX, f"shorten the oldest releases first: {words}"
