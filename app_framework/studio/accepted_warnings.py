"""The warnings about opened data that a user has found harmless. One with other facts is another warning."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence

from app_framework.inference.corrections import CorrectionError
from app_framework.inference.opened.upgrades import upgrade_accepted
from app_framework.inference.opened.warning_kinds import ModelWarning


class AcceptedWarnings:
    """An immutable set of warnings.

    Attributes:
        entries: the id of each with its text, which is only for people. `upgrade_accepted` knows other keys.
    """

    def __init__(self, entries: Mapping[str, str] | None = None) -> None:
        self.entries = dict(entries or {})

    def __contains__(self, warning: ModelWarning) -> bool:
        return warning.id in upgrade_accepted(self.entries, [warning])

    def renew_ids(self, present: Sequence[ModelWarning]) -> AcceptedWarnings:
        """Return a set with the present ids for other keys. A former id would also fit a warning that says more."""
        return AcceptedWarnings(upgrade_accepted(self.entries, present))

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
