"""A server with as much of the protocol of S3 as backups use, whose objects have any age and can be locked."""

from __future__ import annotations

import io
import os
import re
import threading
from collections.abc import Iterator
from dataclasses import dataclass, field
from datetime import UTC, datetime
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import parse_qsl, unquote, urlsplit

import pytest

NO_CHECKSUM = "Content-MD5 OR x-amz-checksum- HTTP header is required for Put Object requests with Object Lock"


@dataclass
class StoredObject:
    content: bytes = b"?"
    time: datetime = field(default_factory=lambda: datetime.now(UTC))


class MemoryBucket(ThreadingHTTPServer):
    """One bucket.

    Attributes:
        demands_checksums: True as under Object Lock, False as a server that cannot read them, None for neither.
        locked: the keys whose deletion is refused.
        refused_bytes: the size of all refused uploads.
    """

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), _Handler)
        self.address = f"s3://backups/shop?region=eu-west-1&scheme=http&endpoint_override=127.0.0.1:{self.server_port}"
        self.objects: dict[str, StoredObject] = {}
        self.parts: dict[str, dict[int, bytes]] = {}
        self.demands_checksums: bool | None = None
        self.locked: set[str] = set()
        self.refused_bytes = 0

    def list_files(self) -> set[str]:
        """Return the keys without the markers of directories."""
        return {key for key in self.objects if not key.endswith("/")}


@pytest.fixture
def memory_bucket(monkeypatch: pytest.MonkeyPatch) -> Iterator[MemoryBucket]:
    monkeypatch.setenv("AWS_ACCESS_KEY_ID", "key")
    monkeypatch.setenv("AWS_SECRET_ACCESS_KEY", "secret")
    monkeypatch.setenv("AWS_EC2_METADATA_DISABLED", "true")
    monkeypatch.setenv("AWS_CONFIG_FILE", os.devnull)
    monkeypatch.delenv("AWS_REQUEST_CHECKSUM_CALCULATION", raising=False)
    with MemoryBucket() as bucket:
        threading.Thread(target=bucket.serve_forever, args=(0.01,), daemon=True).start()
        yield bucket
        bucket.shutdown()


class _Handler(BaseHTTPRequestHandler):
    server: MemoryBucket
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def parse_request(self) -> bool:
        is_valid = super().parse_request()
        address = urlsplit(self.path)
        self.key = unquote(address.path).removeprefix("/backups").lstrip("/")
        self.query = dict(parse_qsl(address.query, keep_blank_values=True))
        if "chunked" in self.headers.get("Transfer-Encoding", ""):
            self.body = _join_chunks(self.rfile)
        else:
            self.body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        if "aws-chunked" in self.headers.get("Content-Encoding", ""):
            self.body = _join_chunks(io.BytesIO(self.body))
        return is_valid

    def do_PUT(self) -> None:
        has_checksum = any(
            re.match("content-md5|x-amz-(checksum-|trailer)", name, re.IGNORECASE) for name in self.headers
        )
        if self.server.demands_checksums not in (None, has_checksum):
            self.server.refused_bytes += len(self.body)
            self.refuse(400, "InvalidRequest", "unsupported header" if has_checksum else NO_CHECKSUM)
            return
        if "uploadId" in self.query:
            self.server.parts[self.key][int(self.query["partNumber"])] = self.body
        else:
            self.server.objects[self.key] = StoredObject(self.body)
        self.respond(200)

    def do_POST(self) -> None:
        if "uploads" in self.query:
            self.server.parts[self.key] = {}
            self.respond(200, b"<InitiateMultipartUploadResult><UploadId>1</UploadId></InitiateMultipartUploadResult>")
        elif "uploadId" in self.query:
            parts = self.server.parts.pop(self.key)
            self.server.objects[self.key] = StoredObject(b"".join(parts[number] for number in sorted(parts)))
            self.respond(200, b"<CompleteMultipartUploadResult/>")
        else:
            keys = set(re.findall("<Key>(.*?)</Key>", self.body.decode()))
            for key in keys - self.server.locked:
                self.server.objects.pop(key, None)
            errors = [f"<Error><Key>{key}</Key><Message>locked</Message></Error>" for key in keys & self.server.locked]
            self.respond(200, f"<DeleteResult>{''.join(errors)}</DeleteResult>".encode())

    def do_DELETE(self) -> None:
        if "uploadId" not in self.query:
            self.server.objects.pop(self.key, None)
        self.respond(204)

    def do_GET(self) -> None:
        if not self.key:
            self.respond(200, self.write_listing().encode())
        elif self.key not in self.server.objects:
            self.refuse(404, "NoSuchKey", "")
        elif wanted := re.fullmatch(r"bytes=(\d+)-(\d+)", self.headers.get("Range", "")):
            self.respond(206, self.server.objects[self.key].content[int(wanted[1]) : int(wanted[2]) + 1])
        else:
            self.respond(200, self.server.objects[self.key].content)

    def do_HEAD(self) -> None:
        self.do_GET()

    def write_listing(self) -> str:
        prefix = self.query.get("prefix", "")
        entries = []
        for key, stored in sorted(self.server.objects.items()):
            if not key.startswith(prefix):
                continue
            folder, slash, _ = key.removeprefix(prefix).partition("/")
            if slash and "delimiter" in self.query:
                entries.append(f"<CommonPrefixes><Prefix>{prefix}{folder}/</Prefix></CommonPrefixes>")
            else:
                time = f"<LastModified>{stored.time:%Y-%m-%dT%H:%M:%SZ}</LastModified>"
                entries.append(f"<Contents><Key>{key}</Key><Size>{len(stored.content)}</Size>{time}</Contents>")
        listed = dict.fromkeys(entries)
        return f"<ListBucketResult><KeyCount>{len(listed)}</KeyCount>{''.join(listed)}</ListBucketResult>"

    def refuse(self, status: int, code: str, message: str) -> None:
        self.respond(status, f"<Error><Code>{code}</Code><Message>{message}</Message></Error>".encode())

    def respond(self, status: int, body: bytes = b"") -> None:
        self.send_response(status)
        self.send_header("ETag", '"1"')
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        if self.command != "HEAD":
            self.wfile.write(body)

    def log_message(self, *_: object) -> None:
        """Stay quiet."""


def _join_chunks(stream: io.BufferedIOBase) -> bytes:
    chunks = []
    while size := int(stream.readline().partition(b";")[0], 16):
        chunks.append(stream.read(size + 2)[:-2])
    while stream.readline().strip():  # the trailer
        pass
    return b"".join(chunks)
