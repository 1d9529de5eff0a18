"""The doubt about a row of JSON or Parquet that is labelled as a total. Programs write these, so it is rare."""

# ruff: noqa: S608 - names are quoted, texts are literals

from __future__ import annotations

from itertools import compress
from math import isclose

from app_framework._internal.tabular.quoting import literal, quote
from app_framework._internal.tabular.sessions import Session
from app_framework.files.file_doubt import DoubtChoice, FileDoubt
from app_framework.files.parsing.total_labels import TOTAL_TEXT, may_be_name

COLUMNS_MAX = 50
"""The most columns of texts, and of numbers, that are examined."""


def doubt_labelled_sum(cursor: Session, rows: str, where: str, file: str) -> FileDoubt | None:
    """Return the doubt about rows that say only "total" and have the sum of all others.

    Args:
        cursor: reads the rows.
        rows: the query for the rows.
        where: the condition of their source, which the advice has to keep.
        file: the name for messages.
    """
    columns = cursor.describe(rows)
    texts = [column.name for column in columns if column.type.family == "text"][:COLUMNS_MAX]
    numbers = [column.name for column in columns if column.type.numeric][:COLUMNS_MAX]
    if not texts or not numbers:
        return None
    pattern = literal(TOTAL_TEXT)
    # Most sources end here. On a dictionary of Parquet, the engine tests each text only once.
    tests = ", ".join(f"bool_or(regexp_full_match(CAST({quote(name)} AS VARCHAR), {pattern}))" for name in texts)
    texts = [*compress(texts, cursor.rows(f"SELECT {tests} FROM ({rows})")[0])]
    if not texts:
        return None
    cells = ", ".join(f"CAST({quote(name)} AS VARCHAR)" for name in texts)
    values = f"SELECT DISTINCT unnest(range({len(texts)})) AS place, unnest([{cells}]) AS label FROM ({rows})"
    labels = cursor.rows(f"FROM ({values}) WHERE regexp_full_match(label, {pattern}) ORDER BY ALL LIMIT 10")
    sums = ", ".join(f"coalesce(sum(CAST({quote(name)} AS DOUBLE)), 0)" for name in numbers)
    for place, label in labels:
        if may_be_name(str(label)):
            continue
        column = texts[int(str(place))]
        is_other = f"{quote(column)} IS DISTINCT FROM {literal(str(label))}"
        groups = cursor.rows(f"SELECT {is_other}, count(*), {sums} FROM ({rows}) GROUP BY 1 ORDER BY 1")
        if len(groups) < 2:
            continue
        (own_count, *own), (count, *others) = ([float(str(value)) for value in group[1:]] for group in groups)
        filled = [(value, rest) for value, rest in zip(own, others, strict=True) if value]
        equal = [value for value, rest in filled if isclose(value, rest, rel_tol=1e-4, abs_tol=0.005)]
        # Prices and years do not add up, but an id or a small quantity may by chance.
        if count > own_count and (2 * len(equal) > len(filled) or any(abs(value) >= 100 for value in equal)):
            choice = DoubtChoice("leave it out", {"where": f"({where}) AND {is_other}" if where else is_other})
            reason = f"the row with `{label}` in column {column!r} has the sum of the other rows"
            return FileDoubt("total-row", reason, (choice,), "Change its label if it is no total", file=file)
    return None
