"""The warnings about opened data that a user has found harmless. One with other facts is another warning."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Sequence
from hashlib import sha256

from app_framework.inference.corrections import CorrectionError
from app_framework.inference.opened.opened_files import ModelWarning


class AcceptedWarnings:
    """An immutable set of warnings.

    Attributes:
        texts: the facts of each, as a model stores them, or as a user has copied them from a page or the log.
    """

    def __init__(self, texts: Iterable[str] = ()) -> None:
        self.texts = tuple(dict.fromkeys(texts))
        self._ids = frozenset(map(_hash_text, self.texts))

    def __contains__(self, warning: ModelWarning) -> bool:
        return identify_warning(warning) in self._ids

    def change(
        self, present: Sequence[ModelWarning], accept: Collection[str], restore: Collection[str]
    ) -> AcceptedWarnings:
        """Return a set with and without some ids. It forgets the warnings that are gone, so that it stays small.

        Raises:
            CorrectionError: an id is not that of a present warning, or is in both lists.
        """
        known = {identify_warning(warning): warning for warning in present if can_be_accepted(warning)}
        if {*accept, *restore} - known.keys():
            raise CorrectionError("This warning has changed or is gone. Reload the page to see the present ones.")
        if {*accept} & {*restore}:
            raise CorrectionError("A warning cannot be both accepted and restored.")
        ids = self._ids.union(accept).difference(restore)
        return AcceptedWarnings(warning.facts or warning.text for key, warning in known.items() if key in ids)


def can_be_accepted(warning: ModelWarning) -> bool:
    """Return whether a warning is in the banner, and is about the data. Skipped corrections are discarded instead."""
    return not warning.is_minor and warning.kind != "corrections"


def identify_warning(warning: ModelWarning) -> str:
    """Return the id of a warning, which changes with the files, numbers and values that it names."""
    return _hash_text(warning.facts or warning.text)


def _hash_text(text: str) -> str:
    """Return a hash that ignores what pages add to a text: a capital, a period and line breaks."""
    plain = " ".join(text.split()).rstrip(".")
    plain = plain[:1].lower() + plain[1:]
    return sha256(plain.encode(errors="backslashreplace")).hexdigest()[:16]
