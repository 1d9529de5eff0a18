"""The result of a verification, as text for people and as JSON."""

from __future__ import annotations

import json
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, cast

from app_framework._internal.system.terminal import join_command
from app_framework.verify.steps import names_in

if TYPE_CHECKING:
    from app_framework.verify.comparison import Difference
    from app_framework.verify.steps import QueryDocument

NAMES_SHOWN = 8
"""The most names that a line lists."""

IN_COMMAND = ("measures", "levels", "where", "define", "totals", "time-zone")
"""The parts of a query that a command of the report can have."""


@dataclass
class Report:
    """The result of a verification.

    Attributes:
        cube: the name of the cube.
        seed: the seed of the queries. The same seed runs the same ones.
        results: the number of equal results.
        seconds: the time that it took.
        difference: the smallest query with a difference; None if all results are equal.
        statement: the statement with which the cube answers this query.
        not_checked: the levels and measures without a naive statement, each with the reason.
        advice: what the rows show about the model.
    """

    cube: str
    seed: int
    answers: int = 0
    seconds: float = 0.0
    difference: Difference | None = None
    statement: str = ""
    not_checked: dict[str, str] = field(default_factory=dict)
    advice: list[str] = field(default_factory=list)

    def to_dict(self) -> dict[str, object]:
        """Return the JSON document of the report."""
        found = self.difference
        return {
            "cube": self.cube,
            "seed": self.seed,
            "answers": self.answers,
            "seconds": round(self.seconds, 1),
            "notChecked": self.not_checked,
            "advice": self.advice,
            "difference": found
            and {
                "question": found.question,
                "measure": found.measure,
                "cell": found.cell,
                "cube": found.product,
                "rows": found.rows,
                "cubeStatement": self.statement,
                "rowsStatement": found.sql,
                **({"law": found.law, "counterpart": found.counterpart} if found.law else {}),
            },
            "text": str(self),
        }

    def __str__(self) -> str:
        return "\n".join(self._lines())

    def _lines(self) -> Iterator[str]:
        if self.difference is None:
            yield f"{self.cube}: {self.answers:,} answers equal, in {self.seconds:.0f} s. Seed {self.seed}."
        else:
            yield f"{self.cube}: an answer differs after {self.answers:,} equal ones. Seed {self.seed}."
            yield from self._differing(self.difference)
        by_reason: dict[str, list[str]] = {}
        for name, reason in self.not_checked.items():
            by_reason.setdefault(reason, []).append(name)
        for reason, names in by_reason.items():
            more = f" and {len(names) - NAMES_SHOWN:,} more" if len(names) > NAMES_SHOWN else ""
            yield f"{len(names):,} not checked, because {reason}: {', '.join(names[:NAMES_SHOWN])}{more}."
        if self.advice:
            yield from ("", "Advice on the model:", *(f"- {sentence}" for sentence in self.advice))

    def _differing(self, found: Difference) -> Iterator[str]:
        cell = ", ".join(f"{level} {'N/A' if member is None else member}" for level, member in found.cell.items())
        yield from ("", "The smallest question that differs:", f"  {_command(self.cube, found.question)}", "")
        yield f"{found.measure or 'the cells'}{f' at {cell}' if cell else ''}:"
        if found.counterpart is not None:
            yield from (f"  this question  {found.product}", f"  the other one  {found.rows}", "")
            yield f'This breaks the law "{found.law}". The other question:'
            yield f"  {_command(self.cube, found.counterpart)}"
            yield from ("", "The statement of the cube:", self.statement, "")
            return
        yield f"  the cube  {found.product}"
        yield f"  the rows  {found.rows}"
        yield from ("", "The statement of the cube:", self.statement, "", "The statement over the rows:", found.sql, "")


def _command(cube: str, query: QueryDocument) -> str:
    """Return the command that runs a query; the JSON of the query if no command can."""
    words = ["af", "query", cube]
    in_json = json.dumps(query, default=str, ensure_ascii=False)
    if any(part for name, part in query.items() if name not in IN_COMMAND):
        return f"POST /cubes/{cube}/query {in_json}"
    if levels := names_in(query, "levels"):
        words += ["--by", ",".join(levels)]
    words += ["--measure", ",".join(names_in(query, "measures"))]
    for name, wanted in cast("Mapping[str, object]", query.get("where") or {}).items():
        filters = _format_filter(name, wanted)
        if filters is None:
            return f"POST /cubes/{cube}/query {in_json}"
        words += [word for condition in filters for word in ("--where", condition)]
    for name, body in cast("Mapping[str, object]", query.get("define") or {}).items():
        words += ["--define", f"{name}={json.dumps(body, default=str, ensure_ascii=False)}"]
    if query.get("totals", "none") != "none":
        words += ["--totals", str(query["totals"])]
    if zone := query.get("time-zone"):
        words += ["--time-zone", str(zone)]
    return join_command(words)


def _format_filter(name: str, wanted: object) -> list[str] | None:
    """Return a filter as the options of the command have it; None if they cannot have it."""
    signs = {"from": ">=", "to": "<=", "above": ">", "below": "<", "not": "!="}
    if not isinstance(wanted, Mapping):
        wanted_members = wanted if isinstance(wanted, list) else [wanted]
        return [f"{name}={_format_member(member)}" for member in wanted_members]
    if not wanted.keys() <= signs.keys():
        return None
    found = {signs[key]: value if isinstance(value, list) else [value] for key, value in wanted.items()}
    return [f"{name}{sign}{_format_member(member)}" for sign, members in found.items() for member in members]


def _format_member(member: object) -> str:
    if member is None:
        return ""
    return str(member).lower() if isinstance(member, bool) else str(member)
