"""Runs statements on both servers, and groups the differences by their cause."""

from __future__ import annotations

import logging
import math
import re
import traceback
from collections import Counter
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from decimal import Decimal, InvalidOperation
from pathlib import Path

import psycopg

from tests.sql_endpoint.differential.fragments import Statement, shrink
from tests.sql_endpoint.differential.lenient_division import SUBSTITUTES, substitute_quotients
from tests.sql_endpoint.differential.servers import Connection, connect_to_both

EQUAL, INVALID, REFUSED = "equal", "refused by PostgreSQL", "refused"
WRONG_ROWS, WRONG_TYPES, WRONG_NAMES, INTERNAL = "wrong rows", "wrong types", "wrong names", "internal errors"
MISSED_ERROR = "missed errors"
"""PostgreSQL fails on a value, as in a division by zero, and the endpoint answers with rows that depend on it."""
FAULTS = (WRONG_ROWS, WRONG_TYPES, WRONG_NAMES, MISSED_ERROR, INTERNAL)

TOLERANCES = {"numeric": 1e-12, "float8": 1e-12, "float4": 1e-6}
"""The difference up to which floats and quotients are equal. Everything else is compared exactly."""
DEVIATION_TOLERANCES = TOLERANCES | {"numeric": 1e-10, "float8": 1e-10}
"""For `stddev` and `variance` of large values that lie close together, the reference promises only 11 digits."""
QUOTIENT_SCALE = 16
"""The least scale in which the endpoint sends a numeric that it has computed as a float."""

Row = tuple[str | None, ...]


@dataclass
class Answer:
    """A result as the server has sent it."""

    names: list[str]
    types: list[str]
    rows: list[Row]


@dataclass
class Outcome:
    """The outcome of comparing the results of a statement."""

    statement: Statement
    kind: str
    cause: str = ""
    detail: str = ""


class Comparison(logging.Handler):
    """Both servers. It listens to the log of the node, which has the causes of internal errors."""

    def __init__(self, reference: Connection, endpoint: Connection, *, has_cubes: bool = False) -> None:
        super().__init__(logging.ERROR)
        self.reference, self.endpoint = reference, endpoint
        self._has_cubes = has_cubes  # whether the reference is another node
        self._logged = ""

    @classmethod
    @contextmanager
    def start(cls) -> Iterator[Comparison]:
        with connect_to_both() as connections:
            comparison, log = cls(*connections), logging.getLogger("app_framework.sql_endpoint")
            log.addHandler(comparison)
            log.propagate = False
            try:
                yield comparison
            finally:
                log.propagate = True
                log.removeHandler(comparison)

    def emit(self, record: logging.LogRecord) -> None:
        if record.exc_info and (error := record.exc_info[1]):
            place = traceback.extract_tb(error.__traceback__)[-1]
            self._logged = f"{Path(place.filename).name}:{place.lineno} {type(error).__name__}: {error}"

    def compare(self, statement: Statement) -> Outcome:
        expected: Answer | psycopg.DataError
        try:
            expected = _ask(self.reference, statement, for_cubes=self._has_cubes)
        except psycopg.DataError as error:
            expected = error
        except psycopg.Error as error:
            return Outcome(statement, INVALID, *_describe(error.sqlstate, str(error)))
        self._logged = ""
        try:
            actual = _ask(self.endpoint, statement, for_cubes=True)
        except psycopg.Error as error:
            if self.endpoint.broken:
                raise AssertionError(f"the endpoint has closed the connection: {statement}") from error
            failed = REFUSED if isinstance(expected, Answer) else INVALID
            kind = INTERNAL if error.sqlstate in (None, "XX000") else failed
            return Outcome(statement, kind, *_describe(error.sqlstate, self._logged or str(error)))
        tolerances = DEVIATION_TOLERANCES if re.search("stddev|variance", str(statement)) else TOLERANCES
        if not isinstance(expected, Answer):
            is_unused = not self._has_cubes and self._is_quotient_unused(statement, actual, tolerances)
            kind = INVALID if is_unused else MISSED_ERROR
            return Outcome(statement, kind, *_describe(expected.sqlstate, str(expected)))
        if difference := _compare_rows(expected, actual, tolerances, ordered=statement.is_ordered):
            return Outcome(statement, WRONG_ROWS, detail=difference)
        for kind, right, given in (
            (WRONG_TYPES, expected.types, actual.types),
            (WRONG_NAMES, expected.names, actual.names),
        ):
            for one, other in zip(right, given, strict=True):
                if one != other:
                    return Outcome(statement, kind, f"{other} instead of {one}", f"expected {right}, got {given}")
        return Outcome(statement, EQUAL)

    def _is_quotient_unused(self, statement: Statement, actual: Answer, tolerances: dict[str, float]) -> bool:
        """Return whether PostgreSQL has the same rows, whatever the result of a division by zero is."""
        for substitute in SUBSTITUTES:
            try:
                with substitute_quotients(self.reference, substitute):
                    expected = _ask(self.reference, statement, for_cubes=False)
            except psycopg.DataError:
                return False
            if _compare_rows(expected, actual, tolerances, ordered=statement.is_ordered):
                return False
        return True

    def shrink(self, outcome: Outcome) -> Outcome:
        """Return the outcome of a smaller statement that differs in the same way."""

        def still_fails(smaller: Statement) -> bool:
            found = self.compare(smaller)
            return (found.kind, found.cause) == (outcome.kind, outcome.cause)

        return self.compare(shrink(outcome.statement, still_fails))


@dataclass
class Report:
    """The outcomes of many statements."""

    counts: Counter[str] = field(default_factory=Counter)
    differences: list[Outcome] = field(default_factory=list)

    @classmethod
    def of(cls, outcomes: Iterable[Outcome]) -> Report:
        report = cls()
        for outcome in outcomes:
            report.counts[outcome.kind] += 1
            if outcome.kind != EQUAL:
                report.differences.append(outcome)
        return report

    @property
    def faults(self) -> int:
        return sum(self.counts[kind] for kind in FAULTS)

    @property
    def refused_share(self) -> float:
        """The share of refusals among the statements that PostgreSQL answers."""
        return self.counts[REFUSED] / max(1, self.counts.total() - self.counts[INVALID])

    def summarize(self) -> str:
        counts = ", ".join(f"{self.counts[kind]} {kind}" for kind in (INVALID, EQUAL, *FAULTS, REFUSED))
        return f"{self.counts.total()} statements: {counts} ({self.refused_share:.1%})"

    def explain(self, comparison: Comparison, kinds: Iterable[str], shrunk: int) -> Iterator[str]:
        """Yield the causes of each kind with their shortest statements. Only `shrunk` of each kind are made smaller."""
        for kind in kinds:
            found = sorted(
                (each for each in self.differences if each.kind == kind), key=lambda o: len(str(o.statement))
            )
            if kind == WRONG_ROWS:  # only the smallest statement shows the cause
                found = [*map(comparison.shrink, found[:shrunk]), *found[shrunk:]]
                for number, outcome in enumerate(found):
                    rules = sorted({each.rule for each in outcome.statement.tree.walk() if each.rule})
                    outcome.cause = "; ".join(rules) if number < shrunk else "not shrunk"
            if found:
                yield f"\n== {len(found)} {kind}"
            for number, (cause, count) in enumerate(Counter(each.cause for each in found).most_common()):
                example = next(each for each in found if each.cause == cause)
                if kind != WRONG_ROWS and number < shrunk:
                    example = comparison.shrink(example)
                yield f"{count:4} x {cause}\n       {example.statement}\n       {example.detail}"


def _ask(connection: Connection, statement: Statement, *, for_cubes: bool) -> Answer:
    if connection.info.parameter_status("TimeZone") != statement.zone:
        connection.execute(f"SET TIME ZONE '{statement.zone}'")
    text, parameters = statement.write(for_cubes=for_cubes)
    cursor = connection.execute(text, parameters or None)
    result, columns = cursor.pgresult, cursor.description or []
    assert result is not None
    types = [psycopg.postgres.types.get(each.type_code) for each in columns]
    values = [[result.get_value(row, n) for n in range(result.nfields)] for row in range(result.ntuples)]
    return Answer(
        [each.name for each in columns],
        [each.name.replace("varchar", "text") if each else "?" for each in types],  # no client tells them apart
        [tuple(None if value is None else value.decode() for value in row) for row in values],
    )


def _describe(state: str | None, message: str) -> tuple[str, str]:
    """Return a message without its names and numbers, and the message itself."""
    general = re.sub(r"'[^']*'|\"[^\"]*\"|(?<![\w:])\d+", "_", message.partition("\n")[0])
    return f"{state} {general[:110]}", " ".join(message.split())[:300]


def _compare_rows(expected: Answer, actual: Answer, tolerances: dict[str, float], *, ordered: bool) -> str:
    """Return the first difference between the rows of two results, "" if there is none."""
    if len(expected.types) != len(actual.types):
        return f"expected the columns {expected.names}, got {actual.names}"

    def equal(one: Row, other: Row) -> bool:
        return one == other or all(map(_is_close, one, other, expected.types, map(tolerances.get, expected.types)))

    missing, extra = Counter(expected.rows), Counter(actual.rows)
    unmatched, absent = list((extra - missing).elements()), []
    for row in (missing - extra).elements():
        match = next((n for n, other in enumerate(unmatched) if equal(row, other)), None)
        if match is None:
            absent.append(row)
        else:
            del unmatched[match]
    if absent or unmatched:
        sizes = f"{len(expected.rows)} rows expected, {len(actual.rows)} returned"
        return f"expected {sorted(absent, key=str)[:2]}, got {sorted(unmatched, key=str)[:2]} ({sizes})"
    for number, (one, other) in enumerate(zip(expected.rows, actual.rows, strict=True), 1):
        if ordered and not equal(one, other):
            return f"expected {one} as row {number}, got {other}"
    return ""


def _is_close(one: str | None, other: str | None, kind: str, tolerance: float | None) -> bool:
    if one is None or other is None or tolerance is None or one == other:
        return one == other
    try:
        if kind == "numeric" and len(other.partition(".")[2]) < QUOTIENT_SCALE:
            return Decimal(one) == Decimal(other)
        return math.isclose(float(one), float(other), rel_tol=tolerance, abs_tol=tolerance)
    except ValueError, InvalidOperation:
        return False
