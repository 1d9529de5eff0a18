"""Cubes that are inferred from small files."""

from __future__ import annotations

import asyncio
import csv
from collections.abc import Callable, Iterable, Mapping
from pathlib import Path

import pytest

from app_framework.database import Database
from app_framework.inference.application import InferredApplication, infer_application
from app_framework.inference.files.data_files import tables_of_files

Infer = Callable[..., InferredApplication]


@pytest.fixture
def infer(tmp_path: Path) -> Infer:
    """Return the application for tables, each given as its columns by name."""

    def of(**tables: Mapping[str, Iterable[object]]) -> InferredApplication:
        files = [write(tmp_path / f"{name}.csv", columns) for name, columns in tables.items()]
        return open_files(*files)

    return of


def write(file: Path, columns: Mapping[str, Iterable[object]]) -> Path:
    """Write columns as a CSV file."""
    with file.open("w", newline="", encoding="utf-8") as opened:
        writer = csv.writer(opened)
        writer.writerow(columns)
        writer.writerows(zip(*columns.values(), strict=True))
    return file


def open_files(*files: Path) -> InferredApplication:
    """Load files as `af open` does, and return what is inferred from them."""
    tables = tables_of_files([str(file) for file in files])
    with Database.open(tables=tables) as database:
        return asyncio.run(infer_application(database, tables, {}))
