"""The results page: headline figures, the method, and the tables of each section. It also keeps the records."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from statistics import median

from benchmarks.comparison import Line, Samples, ratio_text
from benchmarks.records import ATTEMPTS, IMPROVEMENT, TOLERANCE, TOLERANCE_ELSEWHERE
from benchmarks.sections import HEADLINES, Section
from benchmarks.trials import Figure

Row = dict[str, str]
"""The cells of a row by the heads of their columns."""

FAILED = "failed"
REGRESSED = "regressed"
RECORDED_ON = "The records are from "
MEASURED_ELSEWHERE = re.compile(r"Measured later, on (.+): (.+)")
HEADS = ("benchmark", "ours, ms", "reference", "reference, ms", "ratio", "rounds", "target", "status", "record", "name")
FIGURE_HEADS = ("experiment", "median", "highest", "samples", "target", "status", "record", "name")
HEADLINE_HEADS = ("benchmark", "result", "compared with", "target", "status")
README_HEADS = HEADLINE_HEADS[:3]

METHOD = f"""\
**Benchmarks** are measured in rounds. Each round runs our side and its references back to back, in random order. Before
queries are timed against another engine or against SQL, their answers are compared. Times are the median of the
rounds, with the best round in parentheses. A ratio is our time divided by that of the reference, so less than 1 means
that we are faster: the median of the rounds, and in parentheses our best time divided by its best time. A target is
*met* if the median meets it, *unclear* if only the best does, and *missed* otherwise. A target such as
"≤ 1.20 + 15 ms" allows a fixed cost on top of the ratio.

**Experiments** are repeated as a whole. A target is *missed* if the median exceeds it, and *unclear* if only some
samples do. Figures that a busy machine distorts, such as ratios of times, are judged like benchmarks. A single sample
above a limit that says "at most" is a miss.

**A run fails** on a wrong answer, a lost write, an error or a regression, but not on a missed target. A ratio has
*regressed* if its median and its best both exceed {TOLERANCE} times its *record* in {ATTEMPTS} separate measurements,
or {TOLERANCE_ELSEWHERE} times with other processors. A record falls when both beat it by a factor of {IMPROVEMENT},
and rises only with `--accept`. Absolute times depend on the machine, and have no record.
`make bench ARGS="--only NAME --update"` measures the rows of one name again."""


@dataclass(slots=True)
class Page:
    """The contents of the results page."""

    origin: str = ""
    """The paragraph about the run that wrote it."""
    machine: Sequence[str] = ()
    recorded_on: str = ""
    """The processors on which the records were set."""
    elsewhere: dict[str, str] = field(default_factory=dict)
    """The processors of the benchmarks that were not measured on `machine`, or beside other work."""
    headlines: dict[str, Row] = field(default_factory=dict)
    """By their titles."""
    rows: dict[str, list[Row]] = field(default_factory=dict)
    """By the names of their benchmarks."""

    @classmethod
    def parse(cls, text: str) -> Page:
        """Read what `render` has written.

        Raises:
            ValueError: if a row does not fit its table.
        """
        _title, origin, *blocks = text.split("\n\n")
        page = cls(origin)
        for block in blocks:
            if block.startswith("- ") and RECORDED_ON in block:
                page._read_facts(block)
            elif block.startswith("|"):
                page._read_table(block)
        return page

    def _read_facts(self, text: str) -> None:
        for fact in (line.removeprefix("- ") for line in text.splitlines()):
            if fact.startswith(RECORDED_ON):
                self.recorded_on = fact.removeprefix(RECORDED_ON)
            elif found := MEASURED_ELSEWHERE.fullmatch(fact):
                self.elsewhere |= dict.fromkeys(found[2].split(", "), found[1])
            else:
                self.machine = [*self.machine, fact]

    def _read_table(self, text: str) -> None:
        heads, _rule, *body = (re.split(r" *(?<!\\)\| *", line)[1:-1] for line in text.splitlines())
        name = ""
        for cells in body:
            if len(cells) != len(heads):
                raise ValueError(f"the row {cells} of the results page does not have the columns {heads}")
            row = dict(zip(heads, cells, strict=True))
            if tuple(heads) == HEADLINE_HEADS:
                self.headlines[row["benchmark"]] = row
            else:
                name = row.pop("name") or name
                self.rows.setdefault(name, []).append(row)

    def insert_headlines(self, readme: str) -> str:
        """Return a README with the headline figures in place of its table of figures."""
        rows = (self.headlines[title] for title in HEADLINES.values() if title in self.headlines)
        lines = [README_HEADS, ["---"] * len(README_HEADS), *([row[head] for head in README_HEADS] for row in rows)]
        head, *body = (f"| {' | '.join(cells)} |\n" for cells in lines)
        return re.sub(rf"{re.escape(head)}(\|.*\n)*", lambda _: "".join([head, *body]), readme)

    def render(self, sections: Sequence[Section], *, fact_rows: int) -> str:
        """Return the page as Markdown."""
        headlines = [self.headlines[title] for title in HEADLINES.values() if title in self.headlines]
        parts = ["# Benchmarks", self.origin, *([render_table(HEADLINE_HEADS, headlines)] if headlines else [])]
        names = [name for section in sections for name in section.benchmarks if name in self.rows]
        for status, text in ((FAILED, "Not measured, because it failed"), (REGRESSED, "Regressed")):
            if found := [name for name in names if any(row["status"] == status for row in self.rows[name])]:
                parts.append(f"**{text}: {', '.join(found)}.**")
        facts = "\n".join(f"- {fact}" for fact in self._list_facts(names))
        parts += ["## Machine and method", facts, METHOD]
        for section in sections:
            if tables := self.render_tables(section.benchmarks):
                parts += [f"## {section.title}", *tables, section.method.format(rows=f"{fact_rows:,}")]
        return "\n\n".join(parts) + "\n"

    def _list_facts(self, names: Sequence[str]) -> Iterator[str]:
        yield from self.machine
        yield RECORDED_ON + self.recorded_on
        for processors in sorted({self.elsewhere[name] for name in names if name in self.elsewhere}):
            measured = ", ".join(name for name in names if self.elsewhere.get(name) == processors)
            yield f"Measured later, on {processors}: {measured}"

    def render_tables(self, names: Iterable[str]) -> list[str]:
        """Return the table of the comparisons among some benchmarks, and that of the experiments, if they have rows."""
        named = [row | {"name": "" if at else name} for name in names for at, row in enumerate(self.rows.get(name, ()))]
        tables = {heads: [row for row in named if heads[0] in row] for heads in (HEADS, FIGURE_HEADS)}
        return [render_table(heads, rows) for heads, rows in tables.items() if rows]


def select_headlines(results: Sequence[Line | Figure]) -> dict[str, Row]:
    """Return a row for each headline figure among some results; a case counts with its first reference."""
    found: dict[str, Row] = {}
    for measured in results:
        if isinstance(measured, Line):
            own = f"{_number(measured.ours.median)} ms"
            result = own if measured.ratio is None else f"{_describe_ratio(measured.ratio)} ({own})"
            name = measured.case.name
            cells = (result, measured.reference, str(measured.target or ""), measured.verdict)
        else:
            _, middle, *_, target, _ = _figure_row(measured)
            result = _describe_ratio(median(measured.values)) if measured.unit == "x" else middle
            name = measured.name
            cells = (result, measured.reference, target, measured.verdict)
        if title := HEADLINES.get(name):
            found.setdefault(title, dict(zip(HEADLINE_HEADS, (title, *cells), strict=True)))
    return found


def _describe_ratio(ratio: float) -> str:
    """Return our time divided by that of the reference, in words for readers who do not know the method.

    >>> [_describe_ratio(ratio) for ratio in (0.25, 0.98, 1.5)]
    ['4.0 times as fast', 'about as fast', '1.50 times as long']
    """
    if abs(ratio - 1) < 0.05:
        return "about as fast"
    if 0 < ratio < 1:
        return f"{1 / ratio:.1f} times as fast"
    return f"{ratio_text(ratio)} times as long"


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
