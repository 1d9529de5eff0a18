"""The errors of communication between nodes. They differ in whether the other node may have acted.

ServiceUnavailableError
└── MessengerError
    ├── DisconnectedError          there is no connection; nothing was sent
    ├── NoRespondersError          the subject has no subscriber; nothing was done
    ├── DeadlineExceededError      there was no response in time; the outcome is unknown
    ├── StreamBrokenError          a streamed response is incomplete, because a frame or its producer was lost
    └── NatsServerError            the server's process did not start, or has ended
        └── NatsServerTooOldError  its version does not store metadata safely
UserError
├── InvalidSubjectError            the subject cannot be published to or subscribed to
├── PayloadTooLargeError           the message exceeds the maximum size
└── RemoteError                    the handler on the other node refused or failed
"""

from __future__ import annotations

from dataclasses import dataclass

from app_framework.errors import ServiceUnavailableError, UserError


class MessengerError(ServiceUnavailableError):
    """Raised when a message could not be delivered, or got no response."""

    code = "UNAVAILABLE"


@dataclass(eq=False)
class DisconnectedError(MessengerError):
    """Raised when there is no connection. Nothing was sent."""

    messenger: str  # the name of the messenger
    reason: str = ""  # the reason, if known

    def __str__(self) -> str:
        return f"messenger {self.messenger!r} is not connected" + (f": {self.reason}" if self.reason else "")


@dataclass(eq=False)
class NoRespondersError(MessengerError):
    """Raised when a subject has no subscriber. Nothing was done."""

    subject: str  # the subject of the request

    def __str__(self) -> str:
        return f"no service responds on {self.subject!r}"


@dataclass(eq=False)
class DeadlineExceededError(MessengerError):
    """Raised when there is no response in time. The other node may have acted or not."""

    code = "TIMEOUT"
    subject: str  # the subject of the request
    timeout_s: float  # the time that the caller waited

    def __str__(self) -> str:
        return f"no response on {self.subject!r} within {self.timeout_s:g} s"


@dataclass(eq=False)
class StreamBrokenError(MessengerError):
    """Raised when a streamed response ended before it was complete."""

    subject: str  # the subject of the request
    reason: str  # a missing frame, a silent producer, or a lost connection

    def __str__(self) -> str:
        return f"the stream from {self.subject!r} broke: {self.reason}"


@dataclass(eq=False)
class InvalidSubjectError(UserError):
    """Raised when a subject is invalid."""

    subject: str

    def __str__(self) -> str:
        return (
            f"{self.subject!r} is not a subject: write words joined by dots, without spaces; "
            "'*' for one word and a last '>' for the rest are for subscriptions only"
        )


@dataclass(eq=False)
class PayloadTooLargeError(UserError):
    """Raised when a message is larger than the messenger supports."""

    code = "TOO_LARGE"
    size_bytes: int  # the size of payload and headers
    limit_bytes: int  # the maximum size of a message

    def __str__(self) -> str:
        return (
            f"the message has {self.size_bytes:,} bytes, and the limit is {self.limit_bytes:,}; "
            "send it as a stream, or offer it for download"
        )


class RemoteError(UserError):
    """Raised when the handler on the other node refused or failed.

    Attributes:
        subject: the subject of the request.
        code: the error code, as in HTTP responses: NOT_LEADER, OVERLOADED, TIMEOUT, INTERNAL …. Other NATS services
            send numbers, such as ``"402"``.
        detail: the error message of the other node.
        facts: additional values of the error, such as ``leader``.
    """

    def __init__(self, subject: str, code: str, detail: str, facts: dict[str, str] | None = None) -> None:
        self.subject = subject
        self.code = code
        self.detail = detail
        self.facts = facts or {}
        super().__init__(subject, code, detail)

    def __str__(self) -> str:
        return f"{self.subject!r} answered {self.code}: {self.detail}"


@dataclass(eq=False)
class NatsServerError(MessengerError):
    """Raised when a nats-server process does not start, or has ended."""

    name: str  # the name of the server
    reason: str  # the last error message of the server, if there is one

    def __str__(self) -> str:
        return f"the nats-server {self.name!r} is not running: {self.reason}"


class NatsServerTooOldError(NatsServerError):
    """Raised for an old nats-server, on which several concurrent compare-and-set writers can succeed.

    Attributes:
        version: the version of the server.
        minimum: the required version.
    """

    def __init__(self, name: str, version: str, minimum: str) -> None:
        self.version = version
        self.minimum = minimum
        super().__init__(name, f"it is version {version}, at least {minimum} is needed")
