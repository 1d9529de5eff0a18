"""The engine of ClickHouse behind its HTTP interface, as far as the official client uses it.

The makers publish no package with their server, only the library `chdb`, which is the same engine.

python -m tests.engines.http_server PORT FOLDER
"""

from __future__ import annotations

import re
import sys
from email import message_from_bytes
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from threading import Lock
from typing import override
from urllib.parse import parse_qsl, urlsplit

OF_REQUESTS = {"database", "query_id", "default_format", "client_protocol_version", "session_id", "wait_end_of_query"}
"""The parameters of a request that are not settings of its query."""
FIELD_BYTES_MAX, FIELDS_MAX = 131_072, 1_000
"""The defaults of a server for `http_max_field_value_size` and `http_max_fields`."""
one_at_a_time = Lock()


class Requests(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def do_GET(self) -> None:
        self.answer(b"Ok.\n")

    def do_POST(self) -> None:
        given = dict(parse_qsl(urlsplit(self.path).query, keep_blank_values=True))
        body = self.rfile.read(int(self.headers["Content-Length"]))
        if (kind := self.headers.get("Content-Type", "")).startswith("multipart/"):
            for part in message_from_bytes(f"Content-Type: {kind}\r\n\r\n".encode() + body).get_payload():
                name = part.get_param("name", header="content-disposition")
                given[name] = part.get_payload(decode=True).decode()
            body = b""
        if len(given) > FIELDS_MAX or any(len(value.encode()) > FIELD_BYTES_MAX for value in given.values()):
            self.answer(b"Code: 1000. HTML Form Exception: Field value too long", 500)
            return
        text = f"{given.pop('query', '')}\n{body.decode()}".strip()
        values = {name[6:]: given.pop(name) for name in [*given] if name.startswith("param_")}
        written = {name: value if value.isdigit() else f"'{value}'" for name, value in given.items()}
        settings = ", ".join(f"{name} = {value}" for name, value in written.items() if name not in OF_REQUESTS)
        if settings and re.match(r"select|with", text, re.IGNORECASE):
            before, form, after = text.rpartition("\n FORMAT ") if "\n FORMAT " in text else (text, "", "")
            text = f"{before} SETTINGS {settings}{form}{after}"
        try:
            with one_at_a_time:
                found = engine.query(text, "TabSeparated", params=values or None)
            self.answer(found.bytes() or b"")
        except RuntimeError as error:
            code = re.search(r"Code: (\d+)", str(error))
            self.answer(str(error).encode(), 500, {"X-ClickHouse-Exception-Code": code[1] if code else "1"})

    def answer(self, content: bytes, status: int = 200, headers: dict[str, str] | None = None) -> None:
        self.send_response(status)
        for name, value in {"Content-Length": str(len(content)), **(headers or {})}.items():
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(content)

    @override
    def log_message(self, format: str, *args: object) -> None:
        """Log nothing."""


if __name__ == "__main__":
    from chdb import session

    engine = session.Session(sys.argv[2])
    ThreadingHTTPServer(("127.0.0.1", int(sys.argv[1])), Requests).serve_forever()
