"""What users read: `results.md` and the figures of the README. `python -m benchmarks.page` writes both again."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from fnmatch import fnmatchcase
from pathlib import Path

from benchmarks.comparison import ratio_text
from benchmarks.records import label_rows
from benchmarks.report import RECORDS, Results, Row
from benchmarks.topics import TOPICS, Pick

HEADS = ("benchmark", "ours", "ratio", "reference", "target")
README_HEADS = ("benchmark", "result", "compared with")

METHOD = """\
A ratio is our figure divided by that of the reference, so less than 1 means that we are faster. Both sides are measured
back to back in rounds, and their query results are compared. Figures are medians; failovers and memory often have only
one sample. A target is *unclear* if the samples lie on both sides of it.

This page is a selection. [records.json](records.json) has all {rows} rows, with {met} targets met, {unclear} unclear
and {missed} missed. The docstring of each benchmark has its method, and [sections.py](sections.py) lists them all.
`make bench ARGS="--only NAME"` runs one on your machine."""


def publish_results(results: Results, folder: Path) -> None:
    """Write the page into the folder of the benchmarks, and the figures into the README above it."""
    (folder / "results.md").write_text(render_page(results), encoding="utf-8")
    readme = folder.parent / "README.md"
    if readme.exists():
        readme.write_text(insert_headlines(results, readme.read_text(encoding="utf-8")), encoding="utf-8")


def render_page(results: Results) -> str:
    """Return the page as Markdown. A row that has not been measured yet is left out."""
    rows = [row for measured in results.rows.values() for row in measured]
    statuses = Counter(row.get("status") for row in rows)
    method = METHOD.format(rows=len(rows), met=statuses["met"], unclear=statuses["unclear"], missed=statuses["missed"])
    shown = dict.fromkeys(pick.benchmark for topic in TOPICS for pick in topic.picks)
    parts = ["# Benchmarks", results.origin, *results.describe_failures()]
    parts += ["## Machine and method", results.describe_machine(shown), method]
    for topic in TOPICS:
        table = [_format_cells(pick, row) for pick in topic.picks for row in find_rows(results, pick)]
        if table:
            parts += [f"## {topic.title}", topic.method, _render_table(HEADS, table)]
    return "\n\n".join(parts) + "\n"


def insert_headlines(results: Results, readme: str) -> str:
    """Return a README with the headline figures in place of its table of figures."""
    picks = [pick for topic in TOPICS for pick in topic.picks if pick.is_headline]
    rows = [_format_headline(pick, row) for pick in picks for row in find_rows(results, pick)]
    table = _render_table(README_HEADS, rows)
    head = table.partition("\n")[0]
    return re.sub(rf"{re.escape(head)}\n(\|.*\n)*", lambda _: f"{table}\n", readme)


def find_rows(results: Results, pick: Pick) -> Iterator[Row]:
    """Yield the rows that a pick matches. The row of a further reference gets our time from the row above."""
    rows = results.rows.get(pick.benchmark, [])
    ours = ""
    for label, row in zip(label_rows(rows), rows, strict=True):
        ours = row.get("ours, ms") or ours
        if fnmatchcase(label, pick.label):
            yield row | {"ours, ms": ours}


def _format_cells(pick: Pick, row: Row) -> Sequence[str]:
    ours, ratio, reference = _read_figures(pick, row)
    target = ", ".join(filter(None, (row.get("target", "").replace(" x", ""), row.get("status"))))
    return pick.title, ours, ratio, reference, target


def _format_headline(pick: Pick, row: Row) -> Sequence[str]:
    ours, ratio, reference = _read_figures(pick, row)
    if not ratio:
        return pick.title, ours, reference
    result = _describe_ratio(float(ratio))
    return pick.title, f"{result} ({ours})" if ours else result, reference


def _read_figures(pick: Pick, row: Row) -> tuple[str, str, str]:
    """Return our figure, the ratio and the reference, as far as the row has them."""
    if "experiment" in row:
        if row["median"].endswith(" x"):
            return "", row["median"].removesuffix(" x"), pick.reference
        return row["median"], "", ""
    ours = f"{row['ours, ms'].split()[0]} ms"
    if not row.get("reference, ms"):
        return ours, "", ""
    return ours, row["ratio"].split()[0], pick.reference or row["reference"]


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


def _render_table(heads: Sequence[str], rows: Iterable[Sequence[str]]) -> str:
    return "\n".join(f"| {' | '.join(cells)} |" for cells in (heads, ["---"] * len(heads), *rows))


if __name__ == "__main__":
    publish_results(Results.read(RECORDS), RECORDS.parent)
