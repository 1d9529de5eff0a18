"""Sources at `https://` and `s3://` addresses, served by real servers of this test."""

from __future__ import annotations

import base64
import gzip
from collections.abc import Callable, Iterator
from functools import partial
from http.server import SimpleHTTPRequestHandler
from pathlib import Path

import duckdb
import pytest

from app_framework.database import Database, Insert, ModelError, Source, Table
from app_framework.files.settings import FileSettings
from tests.files.file_servers import bucket as bucket, files as files, serving


def rows(address: str, folder: Path, **source: str) -> list[object]:
    table = Table("sales", Source.of(csv=address, **source))  # type: ignore[arg-type]
    with Database.open(folder / "shop.duckdb", tables=[table]) as database:
        return sorted(database.query("FROM sales"))


class _Quiet(SimpleHTTPRequestHandler):
    def log_message(self, format: str, *args: object) -> None:  # noqa: A002
        """Say nothing."""


@pytest.fixture
def web(files: Path) -> Iterator[str]:
    with serving(partial(_Quiet, directory=str(files))) as address:
        yield address


@pytest.mark.slow
def test_a_file_of_a_web_server_is_loaded_and_loaded_again_when_it_has_changed(
    web: str, files: Path, tmp_path: Path
) -> None:
    address = f"{web}/sales/all.csv.gz?signature=secret"
    assert rows(address, tmp_path) == [(3, "Linz")]
    (files / "sales" / "all.csv.gz").write_bytes(gzip.compress(b"id,city\n4,Enns\n5,Wels\n"))
    assert rows(address, tmp_path, reload="never") == [(3, "Linz")]
    assert rows(address, tmp_path) == [(4, "Enns"), (5, "Wels")]
    (files / "sales" / "all.csv.gz").unlink()
    assert rows(f"{address}-renewed", tmp_path) == [(4, "Enns"), (5, "Wels")]
    with pytest.raises(ModelError, match="404") as refused:
        rows(f"{web}/sales/none.csv?signature=secret", tmp_path / "other")
    assert "secret" not in str(refused.value)


class _Interrupted(_Quiet):
    """Announces a longer file than it sends."""

    def do_GET(self) -> None:
        self.send_response(200)
        self.send_header("Content-Length", "1000")
        self.end_headers()
        self.wfile.write(b"id,city\n1,Graz\n")
        self.close_connection = True


@pytest.mark.slow
def test_a_file_is_not_loaded_if_the_connection_ends_early(tmp_path: Path) -> None:
    """Otherwise the table would lack the last rows."""
    (tmp_path / "all.csv").touch()
    early = "the connection ended before the end of the file"
    with serving(partial(_Interrupted, directory=str(tmp_path))) as web, pytest.raises(ModelError, match=early):
        rows(f"{web}/all.csv", tmp_path)


@pytest.mark.slow
def test_an_address_needs_no_file_name(files: Path, tmp_path: Path) -> None:
    (files / "index.html").write_text("id,city\n6,Lienz\n")
    with serving(partial(_Quiet, directory=str(files))) as web:
        assert rows(f"{web}/?export=csv", tmp_path) == [(6, "Lienz")]


def exporting(requests: list[tuple[str, str]], answer: Callable[[str], dict[str, str]]) -> type[_Quiet]:
    """Return a handler that notes paths and passwords. `answer` returns the headers for a path, and `Content`."""

    class Export(_Quiet):
        def do_GET(self) -> None:
            requests.append((self.path, base64.b64decode(self.headers.get("Authorization", "")[6:]).decode()))
            headers = answer(self.path)
            content = headers.pop("Content", "")
            self.send_response(302 if "Location" in headers else 200)
            for name, value in headers.items():
                self.send_header(name, value)
            self.end_headers()
            self.wfile.write(content.encode())

    return Export


@pytest.mark.slow
@pytest.mark.parametrize("headers", [{}, {"Last-Modified": "Thu, 01 Jan 2026 00:00:00 GMT", "Content-Length": "5"}])
def test_without_an_etag_the_content_shows_whether_a_file_has_changed(tmp_path: Path, headers: dict[str, str]) -> None:
    requests, served = list[tuple[str, str]](), {**headers, "Content": "id\n1\n"}
    with serving(exporting(requests, lambda _: dict(served))) as web:
        assert rows(f"{web}/a.csv", tmp_path, reload="if-changed") == [(1,)]
        with Database.open(tmp_path / "shop.duckdb", tables=[Table("sales", columns={"id": "bigint"})]) as database:
            database.commit([Insert("sales", [{"id": 7}])])
        assert rows(f"{web}/a.csv", tmp_path, reload="if-changed") == [(1,), (7,)]
        served["Content"] = "id\n2\n"
        with pytest.raises(ModelError, match="has other rows"):
            rows(f"{web}/a.csv", tmp_path, reload="if-changed")
    assert len(requests) == 3


@pytest.mark.slow
def test_an_address_can_have_umlauts_and_a_password_that_only_its_server_gets(tmp_path: Path) -> None:
    requests = list[tuple[str, str]]()
    with serving(exporting(requests, lambda _: {"Content": "id\n1\n"})) as other:
        moved = exporting(requests, lambda path: {"Location": f"{other}/last" if path == "/next" else "/next"})
        with serving(moved) as web:
            address = web.replace("//", "//jörg:p%2Fa@ß@")
            assert rows(f"{address}/Umsätze%202026.csv?ort=Köln", tmp_path) == [(1,)]
    first = "/Ums%C3%A4tze%202026.csv?ort=K%C3%B6ln"
    assert requests == [(first, "jörg:p/a@ß"), ("/next", "jörg:p/a@ß"), ("/last", "")]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("address", "reason"),
    [
        ("http://ana:top/secret@127.0.0.1/all.csv", "Write them as %2F"),
        ("http://127.0.0.1/all sales.csv?signature=secret", "Write a space as %20"),
        ("s3://key:secret@sales/all.csv?regin=eu", "Unexpected query parameter in S3 URI: 'regin'"),
        ("s3://key:secret word@sales/all.csv", "the address cannot be used: Cannot parse URI"),
    ],
)
def test_an_invalid_address_is_explained_without_its_secrets(address: str, reason: str, tmp_path: Path) -> None:
    with pytest.raises(ModelError) as refused:
        rows(address, tmp_path)
    assert reason in str(refused.value)
    assert "secret" not in str(refused.value)


@pytest.mark.slow
def test_files_of_a_bucket_are_found_by_a_pattern(bucket: str, tmp_path: Path) -> None:
    assert rows(f"s3://sales/region=*/*.csv{bucket}", tmp_path) == [(1, "Graz", "EU"), (2, "Reno", "US")]
    assert rows(f"s3://key:secret@sales/all.csv.gz{bucket}", tmp_path / "other") == [(3, "Linz")]
    with pytest.raises(ModelError, match="there is no such file"):
        rows(f"s3://sales/none.csv{bucket}", tmp_path / "third")


@pytest.mark.slow
def test_the_files_of_a_job_beside_its_rows_are_left_out(bucket: str, files: Path, tmp_path: Path) -> None:
    folder = files / "sales" / "Ausfuhr März"
    written = {"day=1/part-0": "id\n1\n", "day=2/_part-1": "id\n2\n", "_temporary/0/part-0": "id\n1\n"}
    for name, content in (written | {"_SUCCESS": "", "day=1/_SUCCESS": "{}", "day=1/.part-0.crc": "crc"}).items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text(content)
    addresses = [f"s3://sales/Ausfuhr März{end}{bucket}" for end in ("", "/", "/**", "/*/*")]
    for number, address in enumerate([*addresses, f"{folder}/**"]):
        assert rows(address, tmp_path / str(number)) == [(1, 1), (2, 2)], address


@pytest.mark.slow
def test_no_refusal_shows_the_password_of_an_address(web: str, tmp_path: Path) -> None:
    address = f"{web.replace('//', '//ana:secret@')}/sales/all.csv.gz"
    for settings in (FileSettings(), FileSettings(delimiter=";")):
        with pytest.raises(ModelError) as refused:
            Database.open(tables=[Table("sales", Source.of(parquet=address, settings=settings))])
        assert "secret" not in str(refused.value)


def test_a_name_does_not_decide_whether_a_file_of_a_bucket_is_compressed(bucket: str, files: Path) -> None:
    with duckdb.connect() as connection:
        connection.execute(f"COPY (SELECT 7) TO '{files}/sales/a.parquet.gz' (FORMAT parquet, COMPRESSION gzip)")
    with Database.open(tables=[Table("t", Source.of(parquet=f"s3://sales/a.parquet.gz{bucket}"))]) as database:
        assert database.query("FROM t") == [(7,)]


@pytest.mark.slow
@pytest.mark.parametrize("written", ["csv", "json", "parquet"])
def test_the_null_partition_is_a_missing_value(written: str, tmp_path: Path) -> None:
    with duckdb.connect() as connection:
        for month in (2, 10, "__HIVE_DEFAULT_PARTITION__"):
            (tmp_path / f"month={month}").mkdir()
            connection.execute(f"COPY (SELECT 1 AS a, 2 AS b) TO '{tmp_path}/month={month}/a.{written}'")
    with Database.open(tables=[Table("t", Source.of(**{written: f"{tmp_path}/*/*"}))]) as database:
        assert database.query("SELECT month FROM t ORDER BY 1") == [(2,), (10,), (None,)]
