"""The two base classes of all errors, and functions that suggest names for mistyped ones.

Exception
├── UserError        the caller can correct it; the message can be shown to clients
│   └── NoSuchNameError      a name does not exist; suggests similar ones
└── FrameworkError   the operator can solve it; the log has the full message, clients receive the code
"""

from __future__ import annotations

import difflib
from collections.abc import Iterable
from itertools import islice

NEAR_CHARS_MAX = 100
NEAR_KNOWN_MAX = 1_000
"""The limits for suggestions: longer words are not typing mistakes, and further names are not compared.

They keep the refusal of an unknown name fast.
"""

__all__ = [
    "FrameworkError",
    "NoSuchNameError",
    "RepeatRequestError",
    "RolledBackError",
    "ServiceUnavailableError",
    "TransactionError",
    "UserError",
]


class UserError(Exception):
    """Raised for an error of the caller. The message says what is wrong, where, and how to correct it."""

    code = "INVALID_REQUEST"


class NoSuchNameError(UserError):
    """Raised when an object of some kind does not exist under the given name.

    Attributes:
        name: the given name.
        near: the names that were probably meant.
    """

    kind = "thing"

    def __init__(self, name: str, near: tuple[str, ...] = ()) -> None:
        super().__init__()
        self.name = name
        self.near = near

    def __str__(self) -> str:
        return with_near(f"There is no {self.kind} {self.name!r}.", self.near)


class FrameworkError(Exception):
    """Raised for a problem of the installation or its environment, which the operator can solve."""

    code = "INTERNAL"


class ServiceUnavailableError(FrameworkError):
    """Raised when a request cannot be served now. The same request may succeed later.

    Attributes:
        retryable: whether the same request can succeed later.
    """

    code = "SERVICE_UNAVAILABLE"
    retryable = True


class TransactionError(FrameworkError):
    """Raised when code uses a session or a transaction in a way that would lose or mix work, or writes too late."""


class RolledBackError(FrameworkError):
    """Raised instead of a commit when an error that was caught has undone the work. An error status still stands."""


class RepeatRequestError(Exception):
    """Raised from an error by a component of a GET request, which has changed nothing and can succeed when retried."""

    KEY = "app_framework.is_repeated"
    """The key of the ASGI scope that says whether this is the repetition. It is absent if there can be none."""


def plain_words(error: BaseException) -> str:
    """Return the message of an error, without the number with which errors of the operating system begin.

    >>> plain_words(FileNotFoundError(2, "No such file or directory", "/srv/in")), plain_words(ValueError())
    ('No such file or directory: /srv/in', 'ValueError')
    """
    if isinstance(error, OSError) and error.strerror:
        return f"{error.strerror}: {error.filename}" if error.filename else error.strerror
    return str(error) or type(error).__name__


def near_matches(word: str, known: Iterable[str], limit: int = 3) -> tuple[str, ...]:
    """Return the known words that are most similar to `word`, the most similar first.

    Differences in case and between ``-``, ``_`` and ``.`` are ignored. There are no suggestions for long words, and
    only the first thousand known words are compared.

    >>> near_matches("conect-timeout", ["connect-timeout", "servers"])
    ('connect-timeout',)
    """
    if len(word) > NEAR_CHARS_MAX:
        return ()
    folded: dict[str, str] = {}
    for candidate in islice(known, NEAR_KNOWN_MAX):
        if len(candidate) <= NEAR_CHARS_MAX:
            folded.setdefault(_fold(candidate), candidate)
    close = difflib.get_close_matches(_fold(word), folded, n=limit, cutoff=0.6)
    return tuple(folded[name] for name in close)


def did_you_mean(near: Iterable[str]) -> str:
    """Return ``Did you mean: a, b``, or an empty text without suggestions.

    >>> did_you_mean(["port"])
    'Did you mean: port'
    """
    names = ", ".join(near)
    return f"Did you mean: {names}" if names else ""


def with_near(sentence: str, near: Iterable[str]) -> str:
    """Return a sentence, followed by the names that were probably meant.

    >>> with_near("There is no setting 'prot'.", ["port"])
    "There is no setting 'prot'. Did you mean: port?"
    """
    hint = did_you_mean(near)
    return f"{sentence} {hint}?" if hint else sentence


def _fold(word: str) -> str:
    return word.lower().replace("_", "-").replace(".", "-")
