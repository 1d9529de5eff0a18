"""Compares the results of one kind of cube with those of the local cube, and its refusals with the listed ones."""

from __future__ import annotations

import json
import re
from dataclasses import dataclass, field, replace
from datetime import datetime
from decimal import Decimal
from math import isclose

from app_framework.errors import UserError
from tests.olap.matrix.kinds import Subject
from tests.olap.matrix.outputs import OUTPUTS, PLAIN, Result
from tests.olap.matrix.refusals import FieldRefusal, is_clear, read_field_refusals


def ask(subject, name, request):
    shape, request = OUTPUTS[name].shape, {**request}
    for each in request.keys() & {"version", "min-version"}:
        request[each] = subject.versions[request[each]]
    if shape == "members" and "version" in request:
        request["version"] = max(request["version"].values())
    return OUTPUTS[name].ask(subject, subject.adapt(shape, request))


@dataclass
class Comparison:
    """Collects the results of a kind first, because no other node can run beside a simulated cluster."""

    family: str
    expected: dict[str, Result | UserError] = field(default_factory=dict)  # by request; several kinds can share them
    refusals: list[FieldRefusal] = field(default_factory=read_field_refusals)
    answers: list[tuple[str, dict, Result]] = field(default_factory=list)
    refused: list[tuple[str, dict, str]] = field(default_factory=list)  # the clear refusals of `collect_request`
    faults: list[str] = field(default_factory=list)

    def collect(self, subject: Subject, question, outputs, mark=""):
        """Ask a query through some outputs. `mark` is the pattern of the warning that they must show."""
        for name in outputs:
            self._collect(subject, question, name, mark, OUTPUTS[name].lacks)

    def _collect(self, subject, question, name, mark, without):
        request = question.write(OUTPUTS[name].shape, without)
        try:
            found = ask(subject, name, request)
        except Exception as error:
            listed = [each for each in self.refusals if each.fits(self.family, name, error)]
            refused = {each.field for each in listed} & question.fields - without
            if not listed or not is_clear(error, subject.adapt(OUTPUTS[name].shape, request)):
                self._report_failure(name, request, error)
            elif refused:
                self._collect(subject, question, name, mark, without | refused)  # the other fields still have to work
            return
        self._keep(name, request, found, mark)

    def collect_request(self, subject: Subject, name, request):
        """Send one request, which may be refused. It is halved then, so that one measure hides no others."""
        try:
            found = ask(subject, name, request)
        except Exception as error:
            measures = request.get("measures", ())
            middle = len(measures) // 2
            if middle:
                self.collect_request(subject, name, request | {"measures": measures[:middle]})
                self.collect_request(subject, name, request | {"measures": measures[middle:]})
            elif is_clear(error, request):
                self.refused.append((name, request, str(error)))
            else:
                self._report_failure(name, request, error)
            return
        self._keep(name, request, found, "")

    def check_listed_refusals(self, subject: Subject, cube):
        """Check that the example of each refusal that is listed for a family of cubes is still refused."""
        for refusal in self.refusals:
            if refusal.cube != cube:
                continue
            name, request = refusal.example
            try:
                ask(subject, name, request)
            except UserError as error:
                if refusal.fits(self.family, name, error):
                    continue
            self._report(name, request, f"is no longer refused with {refusal.says!r}")

    def _keep(self, name, request, found, mark):
        self.answers.append((name, request, found))
        if not (re.search(mark, str(found.marks)) if mark else not found.marks):
            self._report(name, request, f"has the marks {found.marks}, not {mark!r}")

    def compare(self, reference: Subject):
        for name, request, found in self.answers:
            shape = OUTPUTS[name].shape
            expected = self._expect(reference, shape, request)
            if isinstance(expected, UserError):
                self._report(name, request, f"has a result, but the local cube refuses it: {expected}")
                continue
            if name == "MCP find_members":  # a search finds no missing member
                expected = replace(expected, rows=[row for row in expected.rows if row != [None]])
            if shape == "change":  # all kinds could lose the same hints
                expected = replace(expected, hints=self._list_hints_of_periods(reference, request))
            if difference := find_difference(expected, found, is_sorted=shape != "rows" or "order" in request):
                self._report(name, request, difference)

    def list_own_refusals(self, reference: Subject):
        """Return the refusals of the requests that the local cube accepts."""
        return [
            (name, request, text)
            for name, request, text in self.refused
            if not isinstance(self._expect(reference, OUTPUTS[name].shape, request), UserError)
        ]

    def _expect(self, reference, shape, request):
        plain = {key: each for key, each in request.items() if key != "min-version"}
        key = f"{shape} {plain}"
        if key not in self.expected:
            try:
                self.expected[key] = ask(reference, PLAIN[shape], plain)
            except UserError as error:
                self.expected[key] = error.with_traceback(None)
        return self.expected[key]

    def _list_hints_of_periods(self, reference, change):
        shared = {name: change[name] for name in ("any", "define", "time-zone") if name in change}
        hints = {}
        for period in (change["from"], change["to"]):
            query = {**shared, "measures": [change["measure"]], "where": change.get("where", {}) | period}
            hints |= dict.fromkeys(self._expect(reference, "cells", query).hints)
        return [*hints]

    def _report_failure(self, name, request, error):
        self._report(name, request, f"fails with {type(error).__name__}: {error}")

    def _report(self, name, request, text):
        self.faults.append(f"{name} {text.splitlines()[0]}\n    for {request}")


def find_difference(expected, found, *, is_sorted):
    for part in ("columns", "types", "grouping", "count", "hints"):
        if getattr(found, part) not in (None, getattr(expected, part)):
            return f"has the {part} {getattr(found, part)}, not {getattr(expected, part)}"
    if len(found.rows) != len(expected.rows):
        return f"has {len(found.rows)} rows, not {len(expected.rows)}"
    both = [
        each.rows if is_sorted else sorted(each.rows, key=lambda row: [*map(str, row)]) for each in (expected, found)
    ]
    for right, row in zip(*both, strict=True):
        if len(right) != len(row) or not all(map(is_same, right, row)):
            return f"has the row {row}, not {right}"
    return None


def is_same(expected, found):
    """Return whether an output shows a value, as far as its format has a type for it."""
    if expected is None or found is None:
        return expected is found
    if isinstance(expected, list | tuple):
        items = json.loads(found) if isinstance(found, str) else found
        return len(items) == len(expected) and all(map(is_same, expected, items))
    if isinstance(expected, bool):
        return found is expected or found == str(expected).lower()
    if isinstance(expected, float):
        return isclose(expected, float(found), rel_tol=1e-9, abs_tol=1e-12)
    if isinstance(expected, int | Decimal):
        return Decimal(str(found)) == expected
    if isinstance(expected, datetime):  # a workbook has only the time on the clock
        moment = datetime.fromisoformat(str(found))
        return moment.isoformat() == (expected if moment.tzinfo else expected.replace(tzinfo=None)).isoformat()
    return str(found) == str(expected)
