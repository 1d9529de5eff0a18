"""Parquet files inside lake tables. Only the log of a table says which of their rows count."""

from __future__ import annotations

import glob
from collections.abc import Callable, Iterator, Sequence
from functools import cache
from pathlib import Path, PurePath, PurePosixPath
from urllib.parse import urlsplit

from app_framework.database.lakes.folder import DELTA_LOG, ICEBERG_LOG, Folder
from app_framework.database.lakes.logs import has_only_appends
from app_framework.database.lakes.snapshot import library_errors, open_snapshot
from app_framework.database.model.source import Source
from app_framework.files.errors import FileRefusedError, setting
from app_framework.files.formats import LakeFormat
from app_framework.files.load_warning import LoadWarning
from app_framework.files.source_file import SourceFile


def check_parquet_files(
    source: Source, files: Sequence[SourceFile], warn: Callable[[LoadWarning], None]
) -> list[SourceFile]:
    """Return the files of a source without the logs of lake tables, and warn of each table that they are in.

    Raises:
        FileRefusedError: they have rows that a table has removed.
    """
    logs: set[str] = set()
    for table, kind, place, inside in _find_tables(source, files):
        logs |= {file.name for path, file in inside.items() if path.parts[0] in (DELTA_LOG, ICEBERG_LOG)}
        paths = [path.as_posix() for path, file in inside.items() if file.name not in logs]
        advice = f"Use {setting(kind, str(table))} instead of `parquet`"
        what = f"the files are in the {kind.title()} table {table}"
        lake = Source(kind, (place,))
        try:
            with library_errors(lake):
                whole = open_snapshot(lake).list_files()
        except FileRefusedError as error:
            if not has_only_appends(table, kind):
                more = f". {error.advice}" if error.advice else ""
                raise FileRefusedError(f"{what}, and may have deleted rows", advice=advice + more) from error
        else:
            if stale := next((path for path in paths if not whole.get(path)), None):
                raise FileRefusedError(f"{what}, and {stale} has rows that are not in that table", advice=advice)
        text = f"{what}, and will be refused once rows are deleted or files compacted there. {advice}"
        warn(LoadWarning("lake-files", text, (kind, table.path.name)))
    return [file for file in files if file.name not in logs] or [*files]


def _find_tables(
    source: Source, files: Sequence[SourceFile]
) -> Iterator[tuple[Folder, LakeFormat, str, dict[PurePath, SourceFile]]]:
    """Yield the tables above files, with their formats, their places as sources, and the files by relative path."""
    written = [urlsplit(name) for name in source.files if name.startswith("s3://")]
    addresses = {address.netloc.rpartition("@")[2]: address for address in written}
    connect = cache(lambda name: Folder.at(addresses[name].geturl()).bucket)
    find_format = cache(Folder.find_format)
    resolve = cache(Path.resolve)
    tables: dict[tuple[Folder, LakeFormat], dict[PurePath, SourceFile]] = {}
    for file in files:
        path: PurePath
        if file.remote is None:
            path = resolve(file.path.parent) / file.path.name
            bucket = None
        elif file.name.startswith("s3://"):
            path = PurePosixPath(file.name.removeprefix("s3://"))
            bucket = connect(path.parts[0])
        else:
            continue
        # A request for each partition would take long.
        above = [parent for parent in path.parents if parent.parts and (bucket is None or "=" not in parent.name)]
        for folder in (Folder(parent, bucket) for parent in above):
            if kind := find_format(folder):
                tables.setdefault((folder, kind), {})[path.relative_to(folder.path)] = file
                break
    for (table, kind), inside in tables.items():
        name, *key = table.path.parts
        is_local = table.bucket is None
        place = glob.escape(table.address) if is_local else addresses[name]._replace(path="/".join(key)).geturl()
        yield table, kind, place, inside
