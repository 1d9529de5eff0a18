"""Headers and errors of requests and their responses.

==============  =====================================================================================
``Af-Timeout``  milliseconds that the caller still waits; clocks of two nodes are never compared
``Af-Window``   bytes that a streamed response may be ahead of its reader; without it, a single response is expected
``Af-Frame``    of a streamed response: its number, ``end N``, ``beat N``, or ``ticket`` for a direct stream
``Af-Error``    code of an error; the payload is JSON with the message and the facts
``Af-Cancel``   reply subject of a cancelled request
==============  =====================================================================================

An error also has the headers of NATS's service API, which are the only ones that other programs send and read.
"""

from __future__ import annotations

import json
import math

from app_framework._internal.error_codes import CODES
from app_framework.messaging.bus import Message
from app_framework.messaging.errors import (
    RemoteError,
)

TIMEOUT_HEADER = "Af-Timeout"
WINDOW_HEADER = "Af-Window"
FRAME_HEADER = "Af-Frame"
ERROR_HEADER = "Af-Error"
SERVICE_ERROR_HEADER = "Nats-Service-Error"
SERVICE_CODE_HEADER = "Nats-Service-Error-Code"
DESCRIPTION_CHARS_MAX = 200
CANCEL_HEADER = "Af-Cancel"
CANCEL_PREFIX = "_AF.cancel."
CANCEL_FRAME = b"cancel"
FACTS = ("node", "leader", "epoch", "members", "retryable", "_refusal")
"""The attributes of errors that are sent to callers on other nodes. `_refusal` tells errors with one code apart."""
FACT_CHARS_MAX = 1_000


def is_no_responders(message: Message) -> bool:
    """Return whether a message is the server's response that a subject has no subscriber."""
    return not message.data and message.headers.get("Status") == "503"


def is_error(message: Message) -> bool:
    """Return whether a response is the error of a node, or of another NATS service."""
    headers = message.headers
    return ERROR_HEADER in headers or SERVICE_ERROR_HEADER in headers or SERVICE_CODE_HEADER in headers


def describe_error(code: str, detail: str) -> dict[str, str]:
    """Return the headers of an error. They are in ASCII, which all clients read; the payload has the exact text."""
    status = code if code.isdecimal() else str(CODES.get(code, (400, ""))[0])
    description = " ".join(detail[:DESCRIPTION_CHARS_MAX].split()).encode("ascii", "backslashreplace").decode()
    return {ERROR_HEADER: code, SERVICE_CODE_HEADER: status, SERVICE_ERROR_HEADER: description or code}


def read_error(subject: str, message: Message) -> RemoteError:
    """Return the error that the other node sent."""
    if ERROR_HEADER not in message.headers:
        detail = message.headers.get(SERVICE_ERROR_HEADER) or "the service gave no reason"
        return RemoteError(subject, message.headers.get(SERVICE_CODE_HEADER) or "INTERNAL", str(detail))
    code = message.headers[ERROR_HEADER]
    try:
        body = json.loads(message.data)
        facts = {str(name): str(value) for name, value in body["facts"].items()}
        return RemoteError(subject, code, str(body["detail"]), facts)
    except ValueError, KeyError, TypeError, AttributeError:
        return RemoteError(subject, code, "the other node gave no reason")


def facts_of(error: Exception) -> dict[str, str]:
    """Return the additional attributes of an error as text.

    >>> facts_of(RemoteError("svc.x", "NOT_LEADER", "ask the leader", {"leader": "http://n2"}))
    {'leader': 'http://n2'}
    """
    facts = dict(error.facts) if isinstance(error, RemoteError) else {}
    for name in FACTS:
        value = getattr(error, name, None)
        if value is not None:
            text = value if isinstance(value, str) else json.dumps(value, default=str)
            facts.setdefault(name, text[:FACT_CHARS_MAX])
    return facts


def write_timeout(timeout_s: float) -> str:
    """Return a time limit in milliseconds, rounded up so that a handler never gives up before its caller."""
    return str(math.ceil(timeout_s * 1000))
