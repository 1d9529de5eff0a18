"""Webhook of a test: an HTTP server that records what it receives."""

from __future__ import annotations

import json
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any


class Receiver:
    """The receiver of a webhook. `answers` returns the status for the ids of the documents in a request."""

    def __init__(self) -> None:
        self.answers: Callable[[list[str]], int] = lambda ids: 200
        self.requests: list[tuple[str, list[dict[str, Any]]]] = []
        self.accepted: list[str] = []
        receiver = self

        class Handler(BaseHTTPRequestHandler):
            def do_POST(self) -> None:
                body = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
                ids = [each["@metadata"]["@id"] for each in body["documents"]]
                receiver.requests.append((self.headers["Idempotency-Key"], body["documents"]))
                status = receiver.answers(ids)
                if status == 200:
                    receiver.accepted += ids
                self.send_response(status)
                self.send_header("Content-Length", "0")
                self.end_headers()

            def log_message(self, format: str, *args: object) -> None:  # noqa: A002
                pass

        self.server = ThreadingHTTPServer(("127.0.0.1", 0), Handler)
        self.url = f"http://127.0.0.1:{self.server.server_port}/orders"


@contextmanager
def receiving() -> Iterator[Receiver]:
    """Run a receiver."""
    receiver = Receiver()
    thread = threading.Thread(target=receiver.server.serve_forever, args=(0.02,))
    thread.start()
    try:
        yield receiver
    finally:
        receiver.server.shutdown()
        thread.join()
        receiver.server.server_close()
