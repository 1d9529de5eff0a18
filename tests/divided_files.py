"""The option `--divide-files`: each worker of `--dist each` collects and runs only its share of the files.

With the other modes of xdist, every worker imports all files, which takes a sixth of the time of `make test`.
"""

from __future__ import annotations

import zlib
from pathlib import Path

import pytest


class DividedFiles:
    def __init__(self, config: pytest.Config) -> None:
        self._root = config.rootpath
        self._workers = config.workerinput["workercount"]
        self._own = int(config.workerinput["workerid"].removeprefix("gw"))

    def pytest_ignore_collect(self, collection_path: Path) -> bool | None:
        if collection_path.suffix != ".py":
            return None
        name = collection_path.relative_to(self._root).as_posix()
        return zlib.crc32(name.encode()) % self._workers != self._own or None
