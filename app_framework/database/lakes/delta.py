"""Tables of Delta Lake."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Set
from datetime import date, datetime, timedelta
from decimal import Decimal
from functools import cached_property
from hashlib import sha256
from typing import override
from urllib.parse import parse_qsl, unquote, urlsplit

import pyarrow as pa
from deltalake import DeltaTable
from deltalake.exceptions import TableNotFoundError

from app_framework._internal.tabular.quoting import quote
from app_framework.database.lakes.folder import Folder
from app_framework.database.lakes.predicates import Junction, Predicate
from app_framework.database.lakes.snapshot import LakeSnapshot
from app_framework.database.model.source import Source, unescape
from app_framework.files.errors import FileRefusedError

_PLAIN_FEATURES = {
    "columnMapping", "deletionVectors", "timestampNtz", "v2Checkpoint", "vacuumProtocolCheck", "variantType",
}  # fmt: skip
"""Features that leave data files plain Parquet, unless a column is mapped or a variant, or the file has a vector."""
_NANOSECOND_YEARS = range(1678, 2262)
"""The years that a predicate can name, because a scan reads its times as nanoseconds."""
_STATISTICS_STEP = timedelta(milliseconds=1)
"""Writers cut the smallest and largest time of a file to this precision."""


class DeltaSnapshot(LakeSnapshot):
    """The newest version of a Delta table."""

    def __init__(self, source: Source) -> None:
        place = unescape(source.files[0])
        self._folder = folder = Folder.at(place)
        missing = FileRefusedError("there is no Delta table", file=str(folder))
        if folder.bucket is None and not folder.list_names():
            raise missing
        options = None if folder.bucket is None else _translate_options(place, folder.bucket.region)
        try:
            self._table = DeltaTable(folder.address, storage_options=options)
        except TableNotFoundError:
            raise missing from None
        self._predicate: str | None = None
        self._selected: list[str] | None = None  # the addresses of the files that the predicate leaves
        self.label = str(self._table.version())
        self.identity = f"{self._table.metadata().id} {sha256(self._table.schema().to_json().encode()).hexdigest()}"

    @cached_property
    def schema(self) -> pa.Schema:
        """The columns as a scan returns them, so that its batches need no conversion."""
        return pa.schema(self._table.scan(predicate="false").schema)

    @override
    def restrict(self, predicate: Predicate) -> None:
        sql = _write_predicate(predicate)
        self._selected = self._table.file_uris(file_pruning_predicate=sql)
        self._predicate = sql

    @override
    def list_files(self) -> Mapping[str, bool]:
        root = unquote(self._table.table_uri).rstrip("/") + "/"
        paths = self._table.get_add_actions().column("path").to_pylist()
        files = {unquote(path).removeprefix(root): True for path in paths}
        if "deletionVectors" in (self._table.protocol().reader_features or ()):
            for batch in self._table.deletion_vectors():
                files |= {unquote(path).removeprefix(root): False for path in batch.column("filepath").to_pylist()}
        if self._selected is not None:
            # The library spells addresses in several ways. A file that is kept for its name alone does no harm.
            names = {_name_file(file) for file in self._selected}
            files = {path: is_whole for path, is_whole in files.items() if _name_file(path) in names}
        return files

    @property
    @override
    def reads_single_files(self) -> bool:
        is_mapped = self._table.metadata().configuration.get("delta.columnMapping.mode", "none") != "none"
        has_variant = '"type":"variant"' in self._table.schema().to_json()
        return (
            not is_mapped and not has_variant and {*(self._table.protocol().reader_features or ())} <= _PLAIN_FEATURES
        )

    @override
    def read_batches(self, files: Set[str] | None = None) -> Iterator[pa.RecordBatch]:
        if files is None:
            yield from pa.RecordBatchReader.from_stream(self._table.scan(predicate=self._predicate))
            return
        from pyarrow import dataset, fs

        folder = fs.SubTreeFileSystem(str(self._folder.path), self._folder.bucket or fs.LocalFileSystem())
        options = dataset.ParquetReadOptions(coerce_int96_timestamp_unit="us")  # nanoseconds end in the year 2262
        # `to_pyarrow_dataset` refuses every table that may have deletion vectors.
        parquet = dataset.ParquetFileFormat(options)
        schema = pa.schema(self._table.schema().to_arrow())
        actions = pa.table(self._table.get_add_actions(flatten=True))
        root = unquote(self._table.table_uri).rstrip("/") + "/"
        places = {unquote(path).removeprefix(root): place for place, path in enumerate(actions["path"].to_pylist())}
        partitions = {name: actions[f"partition.{name}"] for name in self._table.metadata().partition_columns if files}
        for path in sorted(files):
            columns = {name: dataset.field(name) for name in self.schema.names}
            columns |= {name: dataset.scalar(values[places[path]]) for name, values in partitions.items()}
            yield from parquet.make_fragment(path, folder).to_batches(schema=schema, columns=columns)


def _name_file(address: str) -> str:
    """Return the last part of a path or an address, however often it was escaped."""
    while (plain := unquote(address)) != address:
        address = plain
    return address.replace("\\", "/").rpartition("/")[2]


def _write_predicate(predicate: Predicate) -> str:
    """Return a predicate in the SQL of the library."""
    operator = predicate.operator
    if isinstance(predicate, Junction):
        return f"({f' {operator} '.join(map(_write_predicate, predicate.parts))})"
    column = quote(predicate.column)
    values = predicate.values
    if not values:
        return f"({column} {operator})"
    if any(isinstance(value, datetime) and value.year not in _NANOSECOND_YEARS for value in values):
        return f"({column} IS NOT NULL)"
    if isinstance(values[0], datetime) and operator != "<":
        after = f"{column} > {_write_value(min(values) - _STATISTICS_STEP)}"
        until = f"{column} <= {_write_value(max(values))}"
        return {"IN": f"({after} AND {until})", "NOT IN": f"({column} IS NOT NULL)", "<=": until}.get(operator, after)
    return f"{column} {operator} ({', '.join(map(_write_value, values))})"


def _write_value(value: object) -> str:
    if isinstance(value, int):
        return str(value)
    # A text takes the type of its column, whereas a number with a point would be a float.
    text = value.isoformat() if isinstance(value, date) else format(value, "f" if isinstance(value, Decimal) else "")
    return "'" + text.replace("'", "''") + "'"


def _translate_options(address: str, region: str) -> dict[str, str]:
    """Return the options in an address of S3 under the names that the library has for them."""
    parts = urlsplit(address)
    given = dict(parse_qsl(parts.query))
    options = {"aws_region": region}
    if endpoint := given.get("endpoint_override"):
        url = endpoint if "://" in endpoint else f"{given.get('scheme', 'https')}://{endpoint}"
        options |= {"aws_endpoint_url": url, "aws_allow_http": str(url.startswith("http:")).lower()}
    if parts.username:
        options["aws_access_key_id"] = unquote(parts.username)
        options["aws_secret_access_key"] = unquote(parts.password or "")
    return options
