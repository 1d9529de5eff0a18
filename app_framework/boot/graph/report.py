"""The conditions report: which components are created, which are not, and the deciding reason."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass
from typing import Any

from app_framework.boot.graph.conditions import Outcome
from app_framework.boot.origin import Origin, locate


@dataclass(frozen=True, slots=True)
class ReportEntry:
    """The decision about one auto-configuration, configuration class, component or bean."""

    subject: str  # ``database`` for a class, ``database.engine`` for a bean of it
    outcomes: tuple[Outcome, ...]  # the outcomes of all evaluated conditions, in order
    target: object  # the class or function itself
    provides: Any = None  # the type that is missing if the decision was negative; None for a class of beans
    owner: str | None = None  # id of the auto-configuration; None for the user's own
    # The entry of the class whose conditions failed, so that this bean was not evaluated.
    blocked_by: ReportEntry | None = None

    @property
    def origin(self) -> Origin:
        """The file and line of the class or function."""
        return locate(self.target)

    @property
    def matched(self) -> bool:
        """True if all conditions matched."""
        return self.blocked_by is None and all(outcome.matched for outcome in self.outcomes)

    @property
    def not_matched(self) -> tuple[Outcome, ...]:
        """The outcomes that did not match."""
        return tuple(outcome for outcome in self.outcomes if not outcome.matched)

    @property
    def remedies(self) -> tuple[str, ...]:
        """The changes that would make the conditions match, as far as they are known."""
        if self.blocked_by:
            return self.blocked_by.remedies
        return tuple(outcome.remedy for outcome in self.not_matched if outcome.remedy)

    @property
    def reason(self) -> str:
        """The deciding reason: the first outcome that did not match, or all that matched."""
        if self.blocked_by:
            return f"{self.blocked_by.subject!r} is off: {self.blocked_by.reason}"
        if self.not_matched:
            return str(self.not_matched[0])
        return "; ".join(outcome.message for outcome in self.outcomes) or "no conditions"

    @property
    def short_reason(self) -> str:
        """The reason for short lines. For conditions that matched, it contains only their names."""
        if not self.matched:
            return self.reason
        return ", ".join(outcome.condition for outcome in self.outcomes) or "no conditions"


class ConditionReport:
    """All decisions made while the application was assembled."""

    def __init__(self, entries: Iterable[ReportEntry] = (), exclusions: Iterable[str] = ()) -> None:
        self._entries = {entry.subject: entry for entry in entries}
        self.exclusions = tuple(exclusions)

    def add(self, entry: ReportEntry) -> None:
        """Record a decision."""
        self._entries[entry.subject] = entry

    @property
    def entries(self) -> tuple[ReportEntry, ...]:
        """All decisions in the order in which they were made."""
        return tuple(self._entries.values())

    @property
    def positive(self) -> tuple[ReportEntry, ...]:
        """The entries whose conditions all matched, without those that have no conditions."""
        return tuple(entry for entry in self.entries if entry.matched and entry.outcomes)

    @property
    def negative(self) -> tuple[ReportEntry, ...]:
        """The entries that did not match."""
        return tuple(entry for entry in self.entries if not entry.matched)

    @property
    def unconditional(self) -> tuple[str, ...]:
        """The subjects that have no conditions."""
        return tuple(entry.subject for entry in self.entries if entry.matched and not entry.outcomes)

    def __getitem__(self, subject: str) -> ReportEntry:
        """Return the decision about ``database`` or ``database.engine``.

        Raises:
            KeyError: when there was no decision about this subject.
        """
        return self._entries[subject]

    def __contains__(self, subject: object) -> bool:
        return subject in self._entries

    def decision_about(self, ids: Sequence[str]) -> tuple[bool, str]:
        """Return whether any of several auto-configurations is on, and the deciding reason for each."""
        on = any(id_ in self and self[id_].matched for id_ in ids)
        if len(ids) == 1:
            return on, self._reason(ids[0], short=False)
        return on, "; ".join(f"{id_}: {self._reason(id_, short=True)}" for id_ in ids)

    def _reason(self, auto_configuration: str, *, short: bool) -> str:
        if auto_configuration in self.exclusions:
            return "excluded by app.autoconfigure.exclude"
        if auto_configuration not in self:
            return "app.autoconfigure.enabled is false"
        entry = self[auto_configuration]
        return entry.short_reason if short else entry.reason

    def to_text(self) -> str:
        """Return the report as readable text."""
        lines = ["CONDITIONS", ""]
        lines += ["On:", *(_lines(self.positive, lambda entry: map(str, entry.outcomes)) or ["  none"]), ""]
        lines += ["Off:", *(_lines(self.negative, _explain_off) or ["  none"]), ""]
        lines += ["Excluded:", *([f"  {name}" for name in self.exclusions] or ["  none"]), ""]
        lines += ["Without conditions:", *([f"  {name}" for name in self.unconditional] or ["  none"])]
        return "\n".join(lines) + "\n"

    def to_json(self) -> dict[str, object]:
        """Return the report in the shape of Spring Boot's ``conditions`` endpoint."""
        return {
            "positiveMatches": {
                entry.subject: [_serialize_outcome(outcome) for outcome in entry.outcomes] for entry in self.positive
            },
            "negativeMatches": {
                entry.subject: {
                    "notMatched": [_serialize_outcome(outcome) for outcome in _list_unmatched(entry)],
                    "matched": [_serialize_outcome(outcome) for outcome in entry.outcomes if outcome.matched],
                }
                for entry in self.negative
            },
            "exclusions": list(self.exclusions),
            "unconditionalClasses": list(self.unconditional),
        }

    def __repr__(self) -> str:
        return f"<ConditionReport {len(self.positive)} on, {len(self.negative)} off>"


def _lines(entries: Iterable[ReportEntry], explain: Callable[[ReportEntry], Iterable[str]]) -> list[str]:
    return [
        line
        for entry in entries
        for line in (f"  {entry.subject}  {entry.origin}", *(f"    - {reason}" for reason in explain(entry)))
    ]


def _explain_off(entry: ReportEntry) -> Iterator[str]:
    yield from (f"did not match: {outcome}" for outcome in _list_unmatched(entry))
    yield from (f"matched: {outcome}" for outcome in entry.outcomes if outcome.matched)


def _list_unmatched(entry: ReportEntry) -> tuple[Outcome, ...]:
    return (Outcome(False, f"{entry.blocked_by.subject!r} is off"),) if entry.blocked_by else entry.not_matched


def _serialize_outcome(outcome: Outcome) -> dict[str, object]:
    found: dict[str, object] = {"condition": outcome.condition, "message": outcome.message}
    if outcome.origin:
        found["origin"] = str(outcome.origin)
    return found
