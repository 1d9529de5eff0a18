"""Delta and Iceberg tables that their own libraries have written."""

# ruff: noqa: F811 - fixtures

from __future__ import annotations

import json
import struct
import sys
import zlib
from collections.abc import Iterator
from contextlib import closing
from http.client import HTTPConnection
from http.server import SimpleHTTPRequestHandler
from pathlib import Path
from random import Random
from urllib.parse import parse_qs

import pyarrow as pa
import pytest
from pyarrow import fs

from app_framework.database import Database, ModelError, Source
from app_framework.inference.files.data_files import tables_of_files
from tests.database.lakes.lake_tables import (
    SCHEMA,
    Delta,
    Iceberg,
    Lake,
    assert_equal,
    configure,
    lake as lake,
    load,
    make_rows,
    wait_for,
)
from tests.examples import sample
from tests.files.file_servers import bucket, files, serving  # noqa: F401 - fixtures


@pytest.mark.slow
@pytest.mark.parametrize("seed", sample(1, range(6)))
def test_a_table_follows_a_generated_history(lake: Lake, seed: int, tmp_path: Path) -> None:
    draw, runner = Random(seed), configure(tmp_path, **{lake.kind: str(lake.path)}, every="200ms")

    def append(_: int) -> None:
        lake.append(make_rows(*draw.choices(range(50), k=4)))

    for _ in range(2):
        with runner.run() as node:
            assert_equal(node, lake)
            for change in draw.sample([append, append, lake.delete, lake.update, lake.compact], 5):
                before = node[Database].version
                change(draw.choice(lake.read()["id"].to_pylist()))
                assert_equal(node, lake)
                assert sum(version > before for version in node[Database].versions) <= 1
        append(0)


@pytest.mark.slow
def test_a_lake_that_is_away_at_a_start_leaves_its_table_behind_until_it_returns(lake: Lake, tmp_path: Path) -> None:
    runner = configure(tmp_path, **{lake.kind: str(lake.path)}, every="200ms")
    with runner.run() as node:
        rows = node[Database].query("SELECT count(*) FROM t")
    away = lake.path.rename(tmp_path / "away")
    with runner.run() as node:
        assert (node[Database].query("SELECT count(*) FROM t"), [*node[Database].behind]) == (rows, ["t"])
        away.rename(lake.path)
        wait_for(node, lambda state: "trouble" not in state)
        assert node[Database].behind == {}


@pytest.mark.slow
def test_new_columns_arrive_with_a_restart_and_lost_ones_stop_the_table(lake: Lake, tmp_path: Path) -> None:
    runner = configure(tmp_path, **{lake.kind: str(lake.path)}, every="200ms", where="id >= 0")
    with runner.run() as node:
        lake.append(make_rows(9).append_column("note", pa.array(["new"])))
        assert_equal(node, lake)
        lake.rename()
        assert "has no column 'amount'" in wait_for(node, lambda state: "trouble" in state)["trouble"]
        assert "t" in node[Database].behind
    with runner.run() as node:
        assert {*node[Database].tables["t"].columns} == {"id", "city", "price", "at", "note"}
        assert_equal(node, lake)
        version = node[Database].version
    with runner.run() as node:
        assert node[Database].version == version


@pytest.mark.slow
@pytest.mark.parametrize("has_library", [True, False])
def test_its_parquet_files_load_until_rows_are_deleted(
    lake: Lake, has_library: bool, caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch
) -> None:
    def load_files() -> list[object]:
        with monkeypatch.context() as patch:
            for name in () if has_library else ("deltalake", "pyiceberg"):
                patch.setitem(sys.modules, name, None)
            return load(parquet=f"{lake.path}/**/*.parquet")

    if isinstance(lake, Delta):
        lake.table.create_checkpoint()
    assert load_files() == [*range(8)]
    assert f"Use `{lake.kind}: " in caplog.text
    lake.delete(1)
    with pytest.raises(ModelError, match=f"Use `{lake.kind}: "):
        load_files()
    for folder in (lake.path, next(lake.path.rglob("city=Graz"))):
        with pytest.raises(ModelError, match=f"Use `{lake.kind}: "):
            load(parquet=folder)
    assert load(**{lake.kind: lake.path}, where="city > 'A' AND id < 6") == [0, 4, 5]


@pytest.mark.slow
def test_a_table_is_recognised_when_it_is_opened(lake: Lake) -> None:
    for folder in (lake.path, lake.path.parent):
        (table,) = tables_of_files([str(folder)])
        assert (table.name, table.source) == ("orders", Source.of(**{lake.kind: lake.path}))


@pytest.mark.slow
def test_a_lost_file_and_a_missing_table_are_refused(lake: Lake, tmp_path: Path) -> None:
    next(lake.path.rglob("*.parquet")).unlink()
    with pytest.raises(ModelError, match="cannot read the table") as refused:
        load(**{lake.kind: lake.path})
    assert "Traceback" not in str(refused.value)
    with pytest.raises(ModelError, match=f"there is no {lake.kind.title()} table"):
        load(**{lake.kind: tmp_path})


@pytest.mark.slow
def test_only_the_catalog_knows_a_table_that_was_created_again(tmp_path: Path) -> None:
    lake = Iceberg(tmp_path)
    lake.append(make_rows(1))
    lake.catalog.drop_table("shop.orders")
    lake.catalog.create_table("shop.orders", SCHEMA).append(make_rows(2))
    with pytest.raises(ModelError, match="several histories"):
        load(iceberg=lake.path)
    with configure(tmp_path, iceberg="shop.orders", catalog={"name": "lake", "uri": lake.uri}).run() as node:
        assert node[Database].query("SELECT id FROM t") == [(2,)]


def commit_with(lake: Delta, feature: str, *actions: object) -> None:
    protocol = {"minReaderVersion": 3, "minWriterVersion": 7, "readerFeatures": [feature], "writerFeatures": [feature]}
    text = "\n".join(map(json.dumps, [{"protocol": protocol}, *actions]))
    (lake.path / f"_delta_log/{lake.table.version() + 1:020}.json").write_text(text)


def test_an_unknown_feature_is_refused_by_name(tmp_path: Path) -> None:
    lake = Delta(tmp_path)
    assert load(delta=lake.path) == []
    commit_with(lake, "secondSight")
    with pytest.raises(ModelError, match="secondSight"):
        load(delta=lake.path)


def test_a_deletion_vector_removes_rows(tmp_path: Path) -> None:
    from pyroaring import BitMap64

    lake = Delta(tmp_path)
    lake.append(make_rows(1, 5, 9))
    lines = (lake.path / f"_delta_log/{1:020}.json").read_text().splitlines()
    add = next(each["add"] for each in map(json.loads, lines) if "add" in each)
    bits, file = struct.pack("<I", 1681511377) + BitMap64([1]).serialize(), lake.path / "vector.bin"
    file.write_bytes(struct.pack(">BI", 1, len(bits)) + bits + struct.pack(">I", zlib.crc32(bits)))
    vector = {"storageType": "p", "pathOrInlineDv": file.as_uri(), "offset": 1, "sizeInBytes": len(bits)}
    removed = {"remove": {"path": add["path"], "dataChange": True}}
    commit_with(lake, "deletionVectors", removed, {"add": add | {"deletionVector": vector | {"cardinality": 1}}})
    assert load(delta=lake.path) == [1, 9]
    assert load(delta=lake.path, where="id > 1") == [9]
    with pytest.raises(ModelError, match="has rows that are not in that table"):
        load(parquet=f"{lake.path}/*/*.parquet")


@pytest.fixture
def options(bucket: str) -> Iterator[str]:
    """The bucket behind a proxy that gives ranges the status 206, as S3 does and rclone does not."""
    (server,) = parse_qs(bucket)["endpoint_override"]

    class Proxy(SimpleHTTPRequestHandler):
        def do_GET(self) -> None:
            with closing(HTTPConnection(server)) as connection:
                connection.request(self.command, self.path, headers=dict(self.headers))
                answer = connection.getresponse()
                self.send_response_only(206 if answer.getheader("Content-Range") else answer.status)
                for name, value in answer.getheaders():
                    if name != "Transfer-Encoding":
                        self.send_header(name, value)
                self.end_headers()
                self.wfile.write(answer.read())

        def do_HEAD(self) -> None:
            self.do_GET()

    with serving(Proxy) as url:
        yield bucket.replace(server, url.removeprefix("http://"))


@pytest.mark.slow
@pytest.mark.parametrize("kind", ["delta", "iceberg"])
def test_a_table_is_read_from_a_bucket(
    kind: str, options: str, files: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    s3 = {"s3.endpoint": f"http://{parse_qs(options)['endpoint_override'][0]}", "s3.region": "eu-west-1"}
    s3 |= {"s3.access-key-id": "key", "s3.secret-access-key": "secret"}
    for folder in ("metadata", "data/city=Graz", "data/city=007") if kind == "iceberg" else ():
        (files / "sales/shop/orders" / folder).mkdir(parents=True)
    with monkeypatch.context() as patch:  # rclone refuses the uploads of pyarrow, so the writer uses its folder
        patch.setattr(fs, "S3FileSystem", lambda **_: fs.SubTreeFileSystem(str(files), fs.LocalFileSystem()))
        lake = Delta(files / "sales/shop") if kind == "delta" else Iceberg(tmp_path, warehouse="s3://sales", **s3)
        lake.append(make_rows(0, 4, 7))
        lake.delete(4)
    address = f"s3://key:secret@sales/shop/orders{options}"
    assert load(**{kind: address}) == [0, 7]
    assert tables_of_files([address])[0].source == Source.of(**{kind: address})
    with pytest.raises(ModelError, match=f"has rows that are not in that table. Use `{kind}: "):
        load(parquet=address)
    if isinstance(lake, Iceberg):
        with configure(tmp_path, iceberg="shop.orders", catalog={"name": "lake", "uri": lake.uri, **s3}).run() as node:
            assert_equal(node, lake)
