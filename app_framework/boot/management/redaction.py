"""Masks known secrets in every text that leaves the process.

Code that reads a secret adds it to the application's `Redactor`. Code that writes texts for people, such as log
formatters, health details and endpoints, masks them with it.

>>> redactor = Redactor()
>>> redactor.add("s3cr3t-canary")
>>> redactor.mask("cannot connect with s3cr3t-canary")
'cannot connect with ******'
"""

from __future__ import annotations

import json
import math
import re
import threading
from collections.abc import Iterable, Iterator, Mapping
from typing import TYPE_CHECKING
from urllib.parse import quote, quote_plus, unquote

from app_framework.boot.config.masking import MASK, find_embedded_secrets, is_secret_name, mask_urls
from app_framework.boot.failure import FailureAnalysis, FailureReport

if TYPE_CHECKING:
    from app_framework.boot.config.environment import Environment
    from app_framework.boot.config.property_source import KeyPath

DEPTH_MAX = 20
"""The maximum depth of masked values. Deeper ones, which may contain themselves, are shown as text."""

_PLACEHOLDER = re.compile(r"\$\{([^:{}]+)(?::[^{}]*)?\}")
_TEXT_LENGTH_MIN = 4
_NUMBER_LENGTH_MIN = 6
_EMBEDDED_LENGTH_MIN = 8
_WORD = re.compile(r"[A-Za-z_-]{,15}")
_WORD_ONLY_BELOW = 5
"""The length below which a secret is masked only as a whole word. Otherwise `pw` would hide half of `httpw`."""


class Redactor:
    """The secrets of one application, and methods to mask them in texts and values."""

    def __init__(self, secrets: Iterable[str] = ()) -> None:
        self._lock = threading.RLock()  # a finalizer or a signal handler may log while the pattern is compiled
        self._spellings: frozenset[str] = frozenset()
        self._pattern: re.Pattern[str] | None = None  # compiled when it is needed, and not for each secret of a start
        for secret in secrets:
            self.add(secret)

    def add(self, secret: str) -> None:
        """Add a secret. From now on it is masked, also in quoted, escaped or URL-encoded form."""
        if not secret.strip():
            return
        with self._lock:
            self._spellings |= _list_spellings(secret)
            self._pattern = None

    def mask(self, text: str) -> str:
        """Return `text` with every known secret, and the login and query of every URL, replaced by ``******``."""
        if self._spellings:
            text = (self._pattern or self._compile_pattern()).sub(MASK, text)
        return mask_urls(text)

    def _compile_pattern(self) -> re.Pattern[str]:
        with self._lock:
            longest_first = sorted(self._spellings, key=lambda text: (-len(text), text))
            self._pattern = re.compile("|".join(_build_pattern(text) for text in longest_first))
            return self._pattern

    def mask_value(self, value: object, *, depth: int = DEPTH_MAX) -> object:
        """Return a value that JSON can represent, with secrets masked in every text and number.

        Keys are names and stay unchanged. NaN and infinity become null, and values that JSON does not support become
        text.
        """
        if value is None or isinstance(value, bool):
            return value
        if isinstance(value, int | float):
            masked = self.mask(str(value))
            if masked != str(value):
                return masked
            if math.isfinite(value):
                return value
            return None
        if isinstance(value, str) or depth <= 0:
            return self.mask(str(value))
        if isinstance(value, Mapping):
            return {str(key): self.mask_value(inner, depth=depth - 1) for key, inner in value.items()}
        if isinstance(value, list | tuple | set | frozenset):
            return [self.mask_value(inner, depth=depth - 1) for inner in value]
        return self.mask(str(value))

    def __repr__(self) -> str:
        return f"<Redactor of {len(self._spellings)} spellings>"


def _list_spellings(secret: str) -> frozenset[str]:
    """Return the forms in which a secret may appear in logs: plain, in a repr, in JSON, in a URL."""
    return frozenset(
        {
            secret,
            repr(secret)[1:-1],
            json.dumps(secret)[1:-1],
            json.dumps(secret, ensure_ascii=False)[1:-1],
            quote(secret, safe=""),
            quote(secret),
            quote_plus(secret),
        }
    )


def _build_pattern(text: str) -> str:
    escaped = re.escape(text)
    return rf"(?<!\w){escaped}(?!\w)" if len(text) < _WORD_ONLY_BELOW else escaped


def known_secrets(environment: Environment) -> frozenset[str]:
    """Return every secret in the configuration, including those that another source overrides."""
    found: set[str] = set()
    for source in environment.sources:
        for path, leaf in source.root.leaves():  # by path, which is faster than by dotted name
            if not path:
                continue
            written = leaf.plain()
            has_placeholder = isinstance(written, str) and "${" in written
            found.update(_find_secrets(environment, path, written))
            if not has_placeholder and not environment.is_secret(path):
                continue
            used = environment.get(path)
            found.update(_find_secrets(environment, path, used))
            if has_placeholder and isinstance(used, str) and environment.is_credential(path):
                found.update(_extract_secret_parts(str(written), used))
    return frozenset(found)


def _find_secrets(environment: Environment, path: KeyPath, value: object) -> Iterator[str]:
    """Yield the secrets in a value. A placeholder can stand for a whole map or list."""
    if isinstance(value, Mapping):
        for key, inner in value.items():
            yield from _find_secrets(environment, (*path, str(key)), inner)
    elif isinstance(value, list | tuple):
        for position, inner in enumerate(value):
            yield from _find_secrets(environment, (*path, position), inner)
    elif _is_distinctive(value):
        if environment.is_credential(path):
            yield str(value)
        for part in find_embedded_secrets(str(value)):
            # A plain word may be anything else too, as in postgres:postgres@localhost or key=region.
            if len(part) >= _EMBEDDED_LENGTH_MIN and not _WORD.fullmatch(part):
                yield from (part, unquote(part))


def _is_distinctive(value: object) -> bool:
    """Return whether a value is unusual enough to mask. Masking ``10`` or ``true`` would make the log unreadable."""
    if isinstance(value, str):
        return len(value) >= _TEXT_LENGTH_MIN and "${" not in value
    return isinstance(value, int | float) and len(str(value)) >= _NUMBER_LENGTH_MIN


def _extract_secret_parts(written: str, used: str) -> frozenset[str]:
    """Return the secret parts of a text: in ``http://${HOST}/?key=${API_KEY}`` the value of the key, not the host."""
    names = _PLACEHOLDER.findall(written)
    pattern = "(.*)".join(re.escape(part) for part in _PLACEHOLDER.sub("\0", written).split("\0"))
    values = re.fullmatch(pattern, used, re.DOTALL)
    if values is None:
        return frozenset()
    found = zip(names, values.groups(), strict=True)
    return frozenset(value for name, value in found if is_secret_name(name) and _is_distinctive(value))


def redacted_failure(report: FailureReport, environment: Environment | None) -> FailureReport:
    """Return a failure report with all secrets masked, whatever the error and its analyzer contain."""
    redactor = Redactor(known_secrets(environment) if environment else ())
    words = FailureAnalysis(redactor.mask(report.description), redactor.mask(report.action))
    return FailureReport(report.error, words)
