"""Enters measurements into the results, and collects the reasons why a run fails."""

from __future__ import annotations

from dataclasses import dataclass, field

from benchmarks.comparison import Line, ratio_text
from benchmarks.records import TOLERANCE, TOLERANCE_ELSEWHERE, label_rows, read_ratios
from benchmarks.report import FAILED, REGRESSED, Results, format_rows
from benchmarks.trials import Figure


@dataclass(slots=True)
class Measurement:
    """One run of one benchmark."""

    results: list[Line | Figure] = field(default_factory=list)
    errors: list[str] = field(default_factory=list)
    """Wrong results, lost writes, and whatever else kept it from being measured."""


class Judge:
    """Compares measurements with the records, and replaces the rows.

    Args:
        results: those so far.
        is_elsewhere: whether their records are from another kind of machine. They then stay as they are.
        accept: whether the measured ratios become the records, also if they are worse.

    Attributes:
        errors: those of each benchmark that failed.
        regressions: for each benchmark, the rows that exceeded their record in every measurement, with the figures.
        unmatched: for each benchmark, the rows that had a record and no longer exist.
    """

    def __init__(self, results: Results, *, is_elsewhere: bool, accept: bool) -> None:
        self.errors: dict[str, list[str]] = {}
        self.regressions: dict[str, dict[str, str]] = {}
        self.unmatched: dict[str, list[str]] = {}
        self._results = results
        self._before = dict(results.rows)
        self._is_elsewhere = is_elsewhere
        self._accept = accept

    def enter(self, name: str, measurement: Measurement) -> None:
        """Judge the first or a further measurement of a benchmark."""
        before = self._before.get(name, [])
        if measurement.errors:  # the time of a wrong result means nothing
            self.errors[name] = measurement.errors
            self.regressions[name] = {}
            self._results.rows[name] = [row | {"status": FAILED} for row in before or [{"benchmark": "Not measured"}]]
            return
        labelled = zip(label_rows(before), before, strict=True)
        records = {label: float(row["record"]) for label, row in labelled if row.get("record")}
        tolerance = TOLERANCE_ELSEWHERE if self._is_elsewhere else TOLERANCE
        rows = format_rows(measurement.results)
        suspects = self.regressions.get(name)
        found = {}
        for label, row, ratio in zip(label_rows(rows), rows, read_ratios(measurement.results), strict=True):
            record = records.pop(label, None)
            if ratio is not None and (self._accept or not self._is_elsewhere):
                record = ratio.improve(None if self._accept else record)
            if record is None:
                continue
            row["record"] = ratio_text(record)
            if ratio is not None and ratio.exceeds(record * tolerance) and (suspects is None or label in suspects):
                row["status"] = REGRESSED
                found[label] = f"{ratio_text(ratio.median)}, and the record is {row['record']}"
        self.regressions[name] = found
        self.unmatched[name] = list(records)
        self._results.rows[name] = rows

    def list_failures(self) -> list[str]:
        """Return a line for each reason why the run fails. A missed target is none."""
        failures = [f"{name} failed: {error}" for name, errors in self.errors.items() for error in errors]
        for name, rows in self.regressions.items():
            failures += [f"{name} regressed: {label}: {figures}" for label, figures in rows.items()]
        return failures
