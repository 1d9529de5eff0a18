"""Compares the results of one kind of cube with those of the local cube, and its refusals with the reference."""

from __future__ import annotations

import re
from dataclasses import dataclass, field, replace
from datetime import datetime
from decimal import Decimal
from math import isclose
from pathlib import Path

from app_framework.errors import UserError
from tests.olap.matrix.kinds import Subject
from tests.olap.matrix.outputs import OUTPUTS, PLAIN, Result

REFERENCE = Path(__file__).parents[3] / "docs/reference/queries.md"
OUTPUT_WORDS = {
    "any": "",
    "drillthrough": "drillthrough",
    "members": "members",
    "continuous query": "follow",
    "`POST /sql`": "/sql",
    "MCP": "MCP",
}
"""The reference's words for outputs, each with a part of their names in `OUTPUTS`."""


@dataclass(frozen=True)
class Refusal:
    """A row of the reference's table."""

    cube: str
    output: str
    field: str
    words: str

    def fits(self, family, output, error):
        return self.cube in ("any", family) and OUTPUT_WORDS[self.output] in output and self.words in str(error)


def read_refusals():
    section = REFERENCE.read_text(encoding="utf-8").partition("## Refused combinations")[2].partition("\n## ")[0]
    return [
        Refusal(*row) for row in re.findall(r'^\| (.+?) \| (.+?) \| `(.+?)`.*? \| "(.+?)" \|', section, re.MULTILINE)
    ]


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
    refusals: list[Refusal] = field(default_factory=read_refusals)
    answers: list[tuple[str, dict, Result]] = field(default_factory=list)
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
            if not listed or not isinstance(error, UserError):
                self._report(name, request, f"fails with {type(error).__name__}: {error}")
            elif refused := {each.field for each in listed} & question.fields - without:
                self._collect(subject, question, name, mark, without | refused)  # the other fields still have to work
            return
        self.answers.append((name, request, found))
        if not (re.search(mark, str(found.marks)) if mark else not found.marks):
            self._report(name, request, f"has the marks {found.marks}, not {mark!r}")

    def compare(self, reference: Subject):
        known = {}
        for name, request, found in self.answers:
            shape = OUTPUTS[name].shape
            plain = {key: each for key, each in request.items() if key != "min-version"}
            if (key := f"{shape} {plain}") not in known:
                known[key] = ask(reference, PLAIN[shape], plain)
            expected = known[key]
            if name == "MCP find_members":  # a search finds no missing member
                expected = replace(expected, rows=[row for row in expected.rows if row != [None]])
            if difference := find_difference(expected, found, is_sorted=shape != "rows" or "order" in request):
                self._report(name, request, difference)

    def _report(self, name, request, text):
        self.faults.append(f"{name} {text.splitlines()[0]}\n    for {request}")


def find_difference(expected, found, *, is_sorted):
    for part in ("columns", "grouping", "count"):
        if getattr(found, part) not in (None, getattr(expected, part)):
            return f"has the {part} {getattr(found, part)}, not {getattr(expected, part)}"
    if len(found.rows) != len(expected.rows):
        return f"has {len(found.rows)} rows, not {len(expected.rows)}"
    both = [each.rows if is_sorted else sorted(each.rows, key=lambda row: row[0]) for each in (expected, found)]
    for right, row in zip(*both, strict=True):
        if len(right) != len(row) or not all(map(is_same, right, row)):
            return f"has the row {row}, not {right}"
    return None


def is_same(expected, found):
    """Return whether an output shows a value, as far as its format has a type for it."""
    if expected is None or found is None:
        return expected is found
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
