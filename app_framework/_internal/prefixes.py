"""The common beginning of texts or lists. Python 3.15 deprecates `os.path.commonprefix`, which found it."""

from __future__ import annotations

from collections.abc import Sequence


def measure_common_prefix(sequences: Sequence[Sequence[object]]) -> int:
    """Return the number of items with which all sequences begin.

    >>> measure_common_prefix(["sales_01", "sales_02"]), measure_common_prefix([])
    (7, 0)
    """
    differences = (place for place, items in enumerate(zip(*sequences, strict=False)) if len(set(items)) > 1)
    return next(differences, min(map(len, sequences), default=0))


def find_common_prefix(texts: Sequence[str]) -> str:
    """Return the text with which all texts begin."""
    return texts[0][: measure_common_prefix(texts)] if texts else ""
