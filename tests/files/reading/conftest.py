"""What reads files without a database, which takes longer to open than most files take to read."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import closing

import pytest

from app_framework.database.engine.duckdb import MEMORY, Engine
from app_framework.files.reading.file_table import FileReader


@pytest.fixture(scope="session")
def reader() -> Iterator[FileReader]:
    """What sources, uploads and feeds read files with."""
    with closing(Engine(MEMORY, threads=1)) as engine, FileReader(engine) as reader:
        yield reader
