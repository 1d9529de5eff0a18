"""The results page: headline figures, the method, and the tables of each section."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from datetime import UTC, datetime
from statistics import median

from benchmarks.comparison import Line, Samples, ratio_text
from benchmarks.sections import HEADLINES, Section
from benchmarks.trials import Figure

HEADS = ("benchmark", "ours, ms", "reference", "reference, ms", "ratio", "rounds", "target", "status")
FIGURE_HEADS = ("experiment", "median", "highest", "samples", "target", "status")
HEADLINE_HEADS = ("benchmark", "result", "compared with", "target", "status")

METHOD = """\
**Benchmarks** are measured in rounds. Each round runs our side and its references back to back, in random order. Before
queries are timed against another engine or against SQL, their answers are compared. Times are the median of the
rounds, with the best round in parentheses. A ratio is our time divided by that of the reference, so less than 1 means
that we are faster: the median of the rounds, and in parentheses our best time divided by its best time. A target is
*met* if the median meets it, *unclear* if only the best does, and *missed* otherwise. Missing a target in parentheses
does not fail the run.

**Experiments** are repeated as a whole. A target is *missed* if the median exceeds it, and *unclear* if only some
samples do. Figures that a busy machine distorts, such as ratios of times, are judged like benchmarks. A single lost
write or wrong answer is a miss, and so is a single sample above a limit that says "at most"."""


@dataclass(slots=True)
class Results:
    """The measurements of one section."""

    section: Section
    lines: list[Line] = field(default_factory=list)
    figures: list[Figure] = field(default_factory=list)
    failed: list[str] = field(default_factory=list)
    """The names of the benchmarks and cases that could not be measured."""

    @property
    def is_passed(self) -> bool:
        """Whether everything was measured, and no binding target is missed."""
        binding = [line.verdict for line in self.lines if line.target is not None and line.target.binding]
        return not self.failed and "missed" not in (*binding, *(figure.verdict for figure in self.figures))


def render_page(found: Sequence[Results], machine: Sequence[str], *, rows: int, elapsed_s: float) -> str:
    """Return the results of a run as Markdown."""
    headlines = list(_select_headlines(found))
    run = f"on {datetime.now(UTC):%Y-%m-%d}, from one run of {elapsed_s / 60:.0f} minutes"
    parts = [
        "# Benchmarks",
        f"`make bench` wrote this page {run}. Fact tables have {rows:,} rows.",
        *([_aligned([HEADLINE_HEADS, *headlines])] if headlines else []),
        *list_failures(found),
        "## Machine and method",
        "\n".join(f"- {fact}" for fact in machine),
        METHOD,
    ]
    for results in found:
        if tables := render_tables(results):
            parts += [f"## {results.section.title}", *tables, results.section.method.format(rows=f"{rows:,}")]
    return "\n\n".join(parts) + "\n"


def _select_headlines(found: Sequence[Results]) -> Iterator[tuple[str, ...]]:
    """Yield a row for each headline figure that was measured; a case counts with its first reference."""
    lines = {line.case.name: line for results in found for line in reversed(results.lines)}
    figures = {figure.name: figure for results in found for figure in results.figures}
    for name, title in HEADLINES.items():
        if (line := lines.get(name)) is not None:
            own = f"{_number(line.ours.median)} ms"
            result = own if line.ratio is None else f"{ratio_text(line.ratio)} times the time ({own})"
            yield title, result, line.reference, str(line.target or ""), line.verdict
        elif (figure := figures.get(name)) is not None:
            _, middle, *_, target, verdict = _figure_row(figure)
            yield title, middle, "", target, verdict


def list_failures(found: Sequence[Results]) -> list[str]:
    """Return the paragraph that names the benchmarks that failed, if any did."""
    names = [name for results in found for name in results.failed]
    return [f"**Not measured, because it failed: {', '.join(names)}.**"] if names else []


def render_tables(results: Results) -> list[str]:
    """Return those tables of a section that have rows."""
    return [
        *([table(results.lines)] if results.lines else []),
        *([figures_table(results.figures)] if results.figures else []),
    ]


def table(lines: Sequence[Line]) -> str:
    """Return the lines as a Markdown table, aligned also for those who read it as text."""
    return _aligned([HEADS, *(_row(line, first=_is_first(lines, at)) for at, line in enumerate(lines))])


def figures_table(figures: Sequence[Figure]) -> str:
    """Return the figures of trials as a Markdown table."""
    return _aligned([FIGURE_HEADS, *map(_figure_row, figures)])


def _aligned(rows: Sequence[Sequence[str]]) -> str:
    widths = [max(len(row[column]) for row in rows) for column in range(len(rows[0]))]
    head, *body = [
        f"| {' | '.join(cell.ljust(width) for cell, width in zip(row, widths, strict=True))} |" for row in rows
    ]
    rule = f"|{'|'.join('-' * (width + 2) for width in widths)}|"
    return "\n".join([head, rule, *body])


def _row(line: Line, *, first: bool) -> tuple[str, ...]:
    ratio, best = line.ratio, line.best_ratio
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


def _is_first(lines: Sequence[Line], at: int) -> bool:
    return at == 0 or lines[at - 1].case is not lines[at].case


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
