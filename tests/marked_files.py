"""The option `--skip-marked-files`: a file whose mark keeps all its tests out of the default suite is not imported."""

from __future__ import annotations

import re
from pathlib import Path

MARKED = re.compile(
    rb"^pytestmark = \[?pytest\.mark\.(acceptance|browser|installed|over_budget|processes|slow|soak)\b", re.MULTILINE
)


class MarkedFiles:
    def pytest_ignore_collect(self, collection_path: Path) -> bool | None:
        if collection_path.match("test_*.py") and MARKED.search(collection_path.read_bytes()):
            return True
        return None
