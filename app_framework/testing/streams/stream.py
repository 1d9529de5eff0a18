"""A stream that a test publishes to and damages. It behaves the same on a simulated and on a real server."""

from __future__ import annotations

import json
from collections.abc import Mapping, Sequence
from typing import Any, Protocol

from app_framework.messaging.jetstream.client import StreamError
from app_framework.messaging.jetstream.streams import write_message
from app_framework.messaging.subject import check_subject, matches


class StreamServer(Protocol):
    """A NATS server with JetStream."""

    @property
    def is_running(self) -> bool:
        """Whether it runs."""

    def request(self, subject: str, data: bytes, headers: Mapping[str, str]) -> Mapping[str, Any]:
        """Return the response to a request of the API, or to a message for a stream."""

    def kill(self) -> None:
        """End the server. Its streams stay, and its consumers do not."""

    def start(self) -> None:
        """Start the server."""

    def copy_stream(self, name: str) -> object:
        """Return a copy of a stream, while the server is down."""

    def restore_stream(self, name: str, stored: object) -> None:
        """Replace a stream with a copy, while the server is down."""

    def close(self) -> None:
        """End the server, and release what it has."""


class StreamTester:
    """A stream, which `DistributionTestHelper.stream` creates. All streams of a test are on one server.

    Attributes:
        name: the name of the stream.
    """

    def __init__(self, server: StreamServer, name: str, subjects: Sequence[str]) -> None:
        self.name = name
        self._server = server
        self._subjects = [*subjects]
        self._create()

    def publish(self, subject: str, *messages: object, message_id: str = "") -> int:
        """Store messages, and return the sequence number of the last one. `settle` waits until the tables have them.

        Args:
            subject: their subject.
            messages: for each message bytes, a change, or a list of changes.
            message_id: lets a message count once if it is published again within two minutes.
        """
        if not any(matches(pattern, check_subject(subject)) for pattern in self._subjects):
            raise ValueError(f"stream {self.name} has the subjects {', '.join(self._subjects)}, and not {subject!r}")
        if message_id and len(messages) != 1:
            raise ValueError("`message_id` is for one message")
        headers = {"Nats-Msg-Id": message_id} if message_id else {}
        sequences = [self._ask(subject, write_message(message), headers)["seq"] for message in messages]
        return int(sequences[-1]) if sequences else self.last_sequence

    @property
    def last_sequence(self) -> int:
        """The number of the last message that the stream has stored."""
        return int(self._call("STREAM.INFO")["state"]["last_seq"])

    def purge(self) -> None:
        """Remove all messages, as a limit of the stream would. The numbers go on."""
        self._call("STREAM.PURGE")

    def delete_message(self, sequence: int) -> None:
        """Remove one message."""
        self._call("STREAM.MSG.DELETE", {"seq": sequence})

    def recreate(self) -> None:
        """Delete the stream and create it again, so that its numbers begin with 1."""
        self._call("STREAM.DELETE")
        self._create()

    def kill_server(self) -> None:
        """Kill the server. Its disk stays."""
        if self._server.is_running:
            self._server.kill()

    def start_server(self) -> None:
        """Start the server, unless it runs."""
        if not self._server.is_running:
            self._server.start()

    def snapshot(self) -> object:
        """Restart the server, and return a copy of the stream for `restore`."""
        self.kill_server()
        copy = self._server.copy_stream(self.name)
        self.start_server()
        return copy

    def restore(self, snapshot: object) -> None:
        """Restart the server with an earlier state of the stream."""
        self.kill_server()
        self._server.restore_stream(self.name, snapshot)
        self.start_server()

    def _create(self) -> None:
        self._call("STREAM.CREATE", {"name": self.name, "subjects": self._subjects})

    def _call(self, operation: str, body: Mapping[str, object] | None = None) -> Mapping[str, Any]:
        return self._ask(f"$JS.API.{operation}.{self.name}", json.dumps(body).encode() if body else b"", {})

    def _ask(self, subject: str, data: bytes, headers: Mapping[str, str]) -> Mapping[str, Any]:
        if not self._server.is_running:
            raise StreamError(f"the server of stream {self.name} is down; call `start_server`")
        response = self._server.request(subject, data, headers)
        if failure := response.get("error"):
            raise StreamError(
                f"JetStream says {failure['description']!r} about stream {self.name}", failure["err_code"]
            )
        return response

    def __repr__(self) -> str:
        return f"<StreamTester {self.name} {', '.join(self._subjects)}>"
