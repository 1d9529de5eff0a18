"""Errors in the form that callers receive, over HTTP and inside a node: a code, the individual errors, and facts."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from types import SimpleNamespace
from typing import Any

from app_framework._internal.error_codes import CODES

FACTS = (
    *("node", "members", "missing", "written", "failed", "unknown", "retryable", "epoch", "leader"),
    *("request_id", "needs", "closed_to_viewers", "document", "replicas"),
)
"""The attributes of errors that callers receive. `web.problems.Facts` describes them."""

DETAIL_CHARS_MAX = 10_000
FIELD_CHARS_MAX = 1_000
"""The most characters of a client's own text that a response repeats."""

# Domain errors do not know the path parameter that contained the unknown name.
_PATH_FIELDS = {"UNKNOWN_CUBE": "cube", "UNKNOWN_TABLE": "table"}


@dataclass(frozen=True, slots=True)
class ErrorEntry:
    """One entry of a problem's `errors`."""

    code: str  # a code of `CODES`
    detail: str  # what is wrong and what to do
    field: str | None = None  # the place in the request, as the client wrote it
    near: tuple[str, ...] = ()  # similar names that the client may have meant

    def as_json(self) -> dict[str, object]:
        """Return the entry as JSON."""
        return {"code": self.code, "field": self.field, "detail": self.detail, "near": list(self.near)}


def describe_error(error: BaseException) -> dict[str, Any]:
    """Return the document of an error that callers may see."""
    entries = list_error_entries(error)
    code, detail = merge_error_entries(entries)
    errors = [entry.as_json() for entry in entries]
    status = CODES.get(code, (400, ""))[0]
    return {"status": status, "code": code, "detail": detail, "errors": errors, **read_facts(error)}


def list_error_entries(error: BaseException) -> tuple[ErrorEntry, ...]:
    """Return the entries of an error, at least one."""
    parts = getattr(error, "problems", ()) or getattr(error, "errors", ()) or (error,)
    return tuple(read_error_entry(part, getattr(error, "code", "INTERNAL")) for part in parts)


def merge_error_entries(entries: Sequence[ErrorEntry]) -> tuple[str, str]:
    """Return the common code of several entries, or INVALID_QUERY if the codes differ, and one sentence for all."""
    codes = {entry.code for entry in entries}
    return codes.pop() if len(codes) == 1 else "INVALID_QUERY", _joined([entry.detail for entry in entries])


def read_facts(error: BaseException) -> dict[str, Any]:
    """Return the facts of an error. An error of the client, which a route may pass on, has them in a mapping."""
    received = facts if isinstance(facts := getattr(error, "facts", None), Mapping) else {}
    return {name: value for name in FACTS if (value := getattr(error, name, received.get(name))) is not None}


def read_error_entry(part: object, code: str) -> ErrorEntry:
    """Convert an error, or a value that describes one, to an `ErrorEntry`."""
    if isinstance(part, Mapping) and "detail" in part:
        part = SimpleNamespace(**part)
    return ErrorEntry(
        code=getattr(part, "code", code),
        detail=_clip_text(getattr(part, "detail", None) or str(part), DETAIL_CHARS_MAX),
        field=_clip_text(
            getattr(part, "field", None) or _PATH_FIELDS.get(getattr(part, "code", code)), FIELD_CHARS_MAX
        ),
        near=tuple(getattr(part, "near", None) or ()),
    )


def _clip_text[Text: (str, str | None)](text: Text, most: int) -> Text:
    return f"{text[:most]}…" if text is not None and len(text) > most else text


def _joined(details: Sequence[str]) -> str:
    """Join several sentences.

    >>> _joined(["no measure 'ride'.", "no level 'yeer'."])
    "no measure 'ride'; no level 'yeer'."
    """
    *before, last = details
    return "; ".join([*(detail.removesuffix(".") for detail in before), last])
