"""A hint of a result: an English sentence that also has a code and parameters, by which pages translate it."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import Any, Self

UNKNOWN = "UNKNOWN_HINT"


class Hint(str):
    """It is a text, because results offer their hints as texts."""

    code: str
    parameters: Mapping[str, str | Sequence[str]]  # names of measures and levels

    def __new__(
        cls, text: str, code: str = UNKNOWN, parameters: Mapping[str, str | Sequence[str]] | None = None
    ) -> Self:
        """Return a text with its code."""
        hint = super().__new__(cls, text)
        hint.code = code
        hint.parameters = parameters or {}
        return hint


def list_hint_codes(texts: Iterable[str]) -> list[dict[str, object]]:
    """Return the code and the parameters of each hint, as JSON."""
    hints = (text if isinstance(text, Hint) else Hint(text) for text in texts)
    return [{"code": hint.code, "parameters": dict(hint.parameters)} for hint in hints]


def read_hints(texts: Iterable[str], codes: Iterable[Mapping[str, Any]] | None) -> tuple[str, ...]:
    """Return hints with what `list_hint_codes` has returned for them. Nodes of 0.11 send no codes."""
    if codes is None:
        return tuple(texts)
    return tuple(Hint(text, found["code"], found["parameters"]) for text, found in zip(texts, codes, strict=True))
