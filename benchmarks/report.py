"""All measured rows with their records, as `records.json` stores them and as a run prints them.

A comparison is measured in rounds, each of which runs our side and its references back to back, in random order. Its
times are the median of the rounds, with the best round in parentheses. Its ratio is the median of the rounds' ratios,
and in parentheses our best time divided by the reference's best time. A target is *met* if the median meets it,
*unclear* if only the best does, and *missed* otherwise. "≤ 1.20 + 15 ms" allows a fixed cost on top of the ratio.

An experiment is repeated as a whole, and judged by its `Bound`.
"""

from __future__ import annotations

import json
from collections.abc import Iterable, Sequence
from dataclasses import asdict, dataclass, field
from pathlib import Path
from statistics import median

from benchmarks.comparison import Line, Samples, ratio_text
from benchmarks.trials import Figure

Row = dict[str, str]
"""The cells of a row by the heads of their columns."""

RECORDS = Path(__file__).with_name("records.json")
FAILED = "failed"
REGRESSED = "regressed"
HEADS = ("benchmark", "ours, ms", "reference", "reference, ms", "ratio", "rounds", "target", "status", "record", "name")
FIGURE_HEADS = ("experiment", "median", "highest", "samples", "target", "status", "record", "name")


@dataclass(slots=True)
class Results:
    """The contents of `records.json`."""

    origin: str = ""
    """The paragraph about the last whole run."""
    machine: Sequence[str] = ()
    recorded_on: str = ""
    """The processors on which the records were set."""
    elsewhere: dict[str, str] = field(default_factory=dict)
    """The processors of the benchmarks that were not measured on `machine`, or beside other work."""
    rows: dict[str, list[Row]] = field(default_factory=dict)
    """By the names of their benchmarks."""

    @classmethod
    def read(cls, file: Path) -> Results:
        """Read what `write` has written."""
        return cls(**json.loads(file.read_text(encoding="utf-8")))

    def write(self, file: Path) -> None:
        """Write JSON with one line for each row, so that a diff shows which rows have changed."""
        content = asdict(self)
        content["rows"] = {
            name: [{head: cell for head, cell in row.items() if cell} for row in rows]
            for name, rows in sorted(self.rows.items())
        }
        text = json.dumps(content, indent=1, ensure_ascii=False)
        file.write_text(text.replace("\n    ", " ").replace("\n   }", " }") + "\n", encoding="utf-8")

    def render(self) -> str:
        """Return all rows as Markdown."""
        parts = ["# Benchmarks", self.origin, *self.describe_failures(), self.describe_machine(self.rows)]
        return "\n\n".join([*parts, *self.render_tables(self.rows)]) + "\n"

    def describe_failures(self) -> list[str]:
        """Return a paragraph for the benchmarks that failed, and one for those that regressed, if there are any."""
        paragraphs = []
        for status, text in ((FAILED, "Not measured, because it failed"), (REGRESSED, "Regressed")):
            names = [name for name, rows in self.rows.items() if any(row.get("status") == status for row in rows)]
            if names:
                paragraphs.append(f"**{text}: {', '.join(sorted(names))}.**")
        return paragraphs

    def describe_machine(self, names: Iterable[str]) -> str:
        """Return a list of the machine's facts, which also names those of some benchmarks that ran elsewhere."""
        later: dict[str, list[str]] = {}
        for name in names:
            if name in self.elsewhere:
                later.setdefault(self.elsewhere[name], []).append(name)
        notes = [f"Measured later, on {processors}: {', '.join(measured)}" for processors, measured in later.items()]
        return "\n".join(f"- {fact}" for fact in (*self.machine, *notes))

    def render_tables(self, names: Iterable[str]) -> list[str]:
        """Return the table of the comparisons among some benchmarks, and that of the experiments, if they have rows."""
        named = [row | {"name": "" if at else name} for name in names for at, row in enumerate(self.rows.get(name, ()))]
        tables = {
            HEADS: [row for row in named if "experiment" not in row],
            FIGURE_HEADS: [row for row in named if "experiment" in row],
        }
        return [render_table(heads, rows) for heads, rows in tables.items() if rows]


def format_rows(results: Sequence[Line | Figure]) -> list[Row]:
    """Return a row for each result, still without its record and name."""
    rows = []
    case = None
    for result in results:
        if isinstance(result, Line):
            rows.append(dict(zip(HEADS, _row(result, first=result.case is not case), strict=False)))
            case = result.case
        else:
            rows.append(dict(zip(FIGURE_HEADS, _figure_row(result), strict=False)))
    return rows


def render_table(heads: Sequence[str], rows: Sequence[Row]) -> str:
    """Return a Markdown table, aligned also for those who read it as text."""
    return _aligned([heads, *([row.get(head, "") for head in heads] for row in rows)])


def _aligned(rows: Sequence[Sequence[str]]) -> str:
    widths = [max(len(row[column]) for row in rows) for column in range(len(rows[0]))]
    head, *body = [
        f"| {' | '.join(cell.ljust(width) for cell, width in zip(row, widths, strict=True))} |" for row in rows
    ]
    rule = f"|{'|'.join('-' * (width + 2) for width in widths)}|"
    return "\n".join([head, rule, *body])


def _row(line: Line, *, first: bool) -> tuple[str, ...]:
    ratio = line.ratio
    best = line.best_ratio
    return (
        line.case.title if first else "",
        _times(line.ours) if first else "",
        line.reference,
        _times(line.theirs) if line.theirs else "",
        f"{ratio_text(ratio)} ({ratio_text(best)})" if ratio is not None and best is not None else line.absent,
        str(len(line.ours.ms)) if first else "",
        str(line.target or ""),
        line.verdict,
    )


def _figure_row(figure: Figure) -> tuple[str, ...]:
    return (
        figure.title,
        figure.shown(median(figure.values)),
        figure.shown(max(figure.values)),
        str(len(figure.values)),
        figure.bound.told(figure.unit) if figure.bound else "",
        figure.verdict,
    )


def _times(samples: Samples) -> str:
    return f"{_number(samples.median)} ({_number(samples.best)})"


def _number(ms: float) -> str:
    """Return a number with three significant digits.

    >>> [_number(ms) for ms in (0.0012345, 0.12345, 1.2345, 12.345, 1234.5)]
    ['0.00123', '0.123', '1.23', '12.3', '1234']
    """
    for limit, digits in ((0.01, 5), (1, 3), (10, 2), (100, 1)):
        if ms < limit:
            return f"{ms:.{digits}f}"
    return f"{ms:.0f}"
