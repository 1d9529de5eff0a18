"""Subjects and headers of messages: their validation, and the matching of subjects with wildcards.

>>> matches("orders.*.paid", "orders.7.paid"), matches("orders.>", "orders")
(True, False)
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from functools import lru_cache
from itertools import zip_longest
from types import MappingProxyType

from app_framework.errors import UserError
from app_framework.messaging.bus import NO_HEADERS
from app_framework.messaging.errors import InvalidSubjectError

SUBJECT_CHARS_MAX = 1024
"""The maximum length of a subject. A server reads lines of up to 4 KiB, which contain a subject and a reply subject."""

NODE_NAME = r"^[A-Za-z0-9][A-Za-z0-9_-]{0,62}$"
"""Pattern of node names, which are used in subjects, file names and URLs."""

_WORD = r"[^\s.*>\x00-\x1f\x7f]+"
_SUBJECT = re.compile(rf"{_WORD}(?:\.{_WORD})*\Z")
_PATTERN = re.compile(rf"(?:(?:{_WORD}|\*)(?:\.(?:{_WORD}|\*))*(?:\.>)?|>)\Z")
_QUEUE = re.compile(r"[^\s\x00-\x1f\x7f]*\Z")
_HEADER_NAME = re.compile(r"[!#$%&'*+\-.^_`|~0-9A-Za-z]+\Z")
_LINE_ENDS = str.maketrans({"\r": " ", "\n": " "})


@lru_cache(maxsize=4096)
def check_subject(subject: str) -> str:
    """Return a subject to which messages can be sent, or raise an error.

    >>> check_subject("svc.node-1.status")
    'svc.node-1.status'

    Raises:
        InvalidSubjectError: when it has wildcards, spaces or empty words, or is longer than `SUBJECT_CHARS_MAX`.
    """
    if len(subject) > SUBJECT_CHARS_MAX or not _SUBJECT.match(subject):
        raise InvalidSubjectError(subject)
    return subject


def check_pattern(pattern: str) -> str:
    """Return a subject for a subscription, which may have wildcards, or raise an error.

    >>> check_pattern("svc.*.>")
    'svc.*.>'

    Raises:
        InvalidSubjectError: when it is invalid.
    """
    if len(pattern) > SUBJECT_CHARS_MAX or not _PATTERN.match(pattern):
        raise InvalidSubjectError(pattern)
    return pattern


def check_queue(queue: str) -> str:
    """Return the name of a queue group, which may be empty, or raise an error.

    Raises:
        InvalidSubjectError: when it has spaces.
    """
    if len(queue) > SUBJECT_CHARS_MAX or not _QUEUE.match(queue):
        raise InvalidSubjectError(queue)
    return queue


def matches(pattern: str, subject: str) -> bool:
    """Return whether a subscription to `pattern` receives messages to `subject`."""
    return words_match(tuple(pattern.split(".")), subject.split("."))


def words_match(pattern: tuple[str, ...], subject: list[str]) -> bool:
    """Return whether the words of a pattern match the words of a subject."""
    for position, word in enumerate(pattern):
        if word == ">":
            return len(subject) > position
        if position >= len(subject) or word not in {"*", subject[position]}:
            return False
    return len(pattern) == len(subject)


def overlap(pattern: str, other: str) -> bool:
    """Return whether some subject matches two patterns.

    >>> overlap("a.*.c", "a.b.>"), overlap("a.>", "a"), overlap("a.*", "b.*")
    (True, False, False)
    """
    for word, other_word in zip_longest(pattern.split("."), other.split(".")):
        if word is None or other_word is None:
            return False
        if ">" in (word, other_word):
            return True
        if word != other_word and "*" not in (word, other_word):
            return False
    return True


def literal_prefix(pattern: str) -> str:
    """Return the words of a pattern before its first wildcard, with which every matching subject begins.

    >>> literal_prefix("_INBOX.x7.*"), literal_prefix("a.b"), literal_prefix(">")
    ('_INBOX.x7', 'a.b', '')
    """
    words = pattern.split(".")
    wild = next((position for position, word in enumerate(words) if word in {"*", ">"}), len(words))
    return ".".join(words[:wild])


@lru_cache(maxsize=1024)
def check_header_name(name: str) -> str:
    """Return the name of a header, or raise an error.

    Raises:
        UserError: when it is empty or has characters that HTTP does not allow in names.
    """
    if not _HEADER_NAME.match(name):
        raise UserError(f"{name!r} is not a header's name: write letters, digits and '-', such as 'Trace-Id'")
    return name


def clean_headers(headers: Mapping[str, str]) -> Mapping[str, str]:
    r"""Return headers as they arrive: values without surrounding spaces, and with spaces instead of line ends.

    >>> dict(clean_headers({"Note": " two\nlines "}))
    {'Note': 'two lines'}

    Raises:
        UserError: when a name is invalid.
    """
    if not headers:
        return NO_HEADERS
    return MappingProxyType({check_header_name(name): _flatten_value(value) for name, value in headers.items()})


def headers_size(headers: Mapping[str, str]) -> int:
    """Return the size of headers in a message, in bytes. It counts towards the maximum size."""
    if not headers:
        return 0
    size = 12  # the line NATS/1.0 and the line end after all headers
    for name, value in headers.items():
        size += len(name) + 4 + (len(value) if value.isascii() else len(value.encode()))
    return size


def _flatten_value(value: str) -> str:
    value = value.strip()
    return value.translate(_LINE_ENDS) if "\n" in value or "\r" in value else value
