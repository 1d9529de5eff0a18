"""The option `--skip-marked-files`: a file whose mark keeps all its tests out of the default suite is not imported."""

from __future__ import annotations

import re
from pathlib import Path

OTHER_SUITES = ("acceptance", "browser", "installed", "processes", "soak")
MARKED = re.compile(rf"^pytestmark = \[?pytest\.mark\.({'|'.join(OTHER_SUITES)}|slow)\b".encode(), re.MULTILINE)


class MarkedFiles:
    def pytest_ignore_collect(self, collection_path: Path) -> bool | None:
        if not collection_path.match("test_*.py"):
            return None
        source = collection_path.read_bytes()
        return True if MARKED.search(source) and b"pytest.mark.promise" not in source else None
