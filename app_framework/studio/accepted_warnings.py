"""The warnings about opened data that a user has found harmless. One with other facts is another warning."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence

from app_framework.inference.corrections import CorrectionError
from app_framework.inference.opened.warning_kinds import ModelWarning


class AcceptedWarnings:
    """An immutable set of warnings.

    Attributes:
        entries: the id of each with its text, which is only for people. A key may also be the text of a warning, as
            release 0.9 has stored it, or as a user has copied it from a page or the log.
    """

    def __init__(self, entries: Mapping[str, str] | None = None) -> None:
        self.entries = dict(entries or {})
        self._keys = frozenset(map(_normalise, self.entries))

    def __contains__(self, warning: ModelWarning) -> bool:
        if not self._keys.isdisjoint(
            map(_normalise, (warning.id, *warning.former_ids, warning.text, *warning.other_texts))
        ):
            return True
        return bool(warning.former_parts) and self._keys.issuperset(map(_normalise, warning.former_parts))

    def renew_ids(self, present: Sequence[ModelWarning]) -> AcceptedWarnings:
        """Return a set with the present ids for former ones, which would also fit a warning that says more."""
        entries = dict(self.entries)
        for warning in present:
            for former_id in warning.former_ids:
                if entries.pop(former_id, None) is not None:
                    entries[warning.id] = warning.text
        return AcceptedWarnings(entries)

    def restrict(self, present: Sequence[ModelWarning]) -> AcceptedWarnings:
        """Return a set with only some warnings, under their present ids. One that is gone is new when it returns."""
        return self.change(present, (), ())

    def change(
        self, present: Sequence[ModelWarning], accept: Collection[str], restore: Collection[str]
    ) -> AcceptedWarnings:
        """Return a set with and without some ids. It forgets the warnings that are gone, so that it stays small.

        Raises:
            CorrectionError: an id is not that of a present warning, or is in both lists.
        """
        known = {warning.id: warning for warning in present if can_be_accepted(warning)}
        if {*accept, *restore} - known.keys():
            raise CorrectionError("This warning has changed or is gone. Reload the page to see the present ones.")
        if {*accept} & {*restore}:
            raise CorrectionError("A warning cannot be both accepted and restored.")
        chosen = (
            warning for key, warning in known.items() if key not in restore and (key in accept or warning in self)
        )
        return AcceptedWarnings({warning.id: warning.text for warning in chosen})


def can_be_accepted(warning: ModelWarning) -> bool:
    """Return whether a warning is in the banner, and is about the data. Skipped corrections are discarded instead."""
    return not warning.is_minor and warning.kind != "corrections"


def _normalise(text: str) -> str:
    """Return a text without what pages add to it: a capital, a period and line breaks."""
    plain = " ".join(text.split()).rstrip(".")
    return plain[:1].lower() + plain[1:]
