"""Tables of Delta Lake."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Set
from functools import cached_property
from hashlib import sha256
from urllib.parse import parse_qsl, unquote, urlsplit

import pyarrow as pa
from deltalake import DeltaTable
from deltalake.exceptions import TableNotFoundError
from typing_extensions import override

from app_framework.database.files.errors import FileRefusedError
from app_framework.database.lakes.folder import Folder
from app_framework.database.lakes.snapshot import LakeSnapshot
from app_framework.database.model.source import Source, unescape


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
        self.label = str(self._table.version())
        self.identity = f"{self._table.metadata().id} {sha256(self._table.schema().to_json().encode()).hexdigest()}"

    @cached_property
    def schema(self) -> pa.Schema:
        """The columns as a scan returns them, so that its batches need no conversion."""
        return pa.schema(self._table.scan(predicate="false").schema)

    @override
    def list_files(self) -> Mapping[str, bool]:
        root = unquote(self._table.table_uri).rstrip("/") + "/"
        paths = self._table.get_add_actions().column("path").to_pylist()
        files = {unquote(path).removeprefix(root): True for path in paths}
        if "deletionVectors" in (self._table.protocol().reader_features or ()):
            for batch in self._table.deletion_vectors():
                files |= {unquote(path).removeprefix(root): False for path in batch.column("filepath").to_pylist()}
        return files

    @property
    @override
    def reads_single_files(self) -> bool:
        is_mapped = self._table.metadata().configuration.get("delta.columnMapping.mode", "none") != "none"
        return not is_mapped and {*(self._table.protocol().reader_features or ())} <= {"timestampNtz"}

    @override
    def read_batches(self, files: Set[str] | None = None) -> Iterator[pa.RecordBatch]:
        if files is None:
            yield from pa.RecordBatchReader.from_stream(self._table.scan())
            return
        from pyarrow import dataset, fs

        folder = fs.SubTreeFileSystem(str(self._folder.path), self._folder.bucket or fs.LocalFileSystem())
        options = dataset.ParquetReadOptions(coerce_int96_timestamp_unit="us")  # nanoseconds end in the year 2262
        whole = self._table.to_pyarrow_dataset(filesystem=folder, parquet_read_options=options)
        fragments = {each.path: each for each in whole.get_fragments()}
        for path in sorted(files):
            yield from fragments[path].to_batches(schema=whole.schema, columns=self.schema.names)


def _translate_options(address: str, region: str) -> dict[str, str]:
    """Return the options in an address of S3 under the names that the library has for them."""
    parts = urlsplit(address)
    given, options = dict(parse_qsl(parts.query)), {"aws_region": region}
    if endpoint := given.get("endpoint_override"):
        url = endpoint if "://" in endpoint else f"{given.get('scheme', 'https')}://{endpoint}"
        options |= {"aws_endpoint_url": url, "aws_allow_http": str(url.startswith("http:")).lower()}
    if parts.username:
        options["aws_access_key_id"] = unquote(parts.username)
        options["aws_secret_access_key"] = unquote(parts.password or "")
    return options
