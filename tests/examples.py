"""The number of examples that `make test` tries. `make soak` and `make acceptance` try more."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from itertools import cycle, islice, product

import pytest
from hypothesis import settings


def examples(count: int, *, soak: int | None = None) -> int:
    """Return the number of examples of a property test.

    `make test` tries `count`, and `make soak` as many new ones. `make acceptance` tries three times as many, and
    `make soak MINUTES=all` 50 times as many, or `soak`.
    """
    return {"acceptance": 3 * count, "soak": soak or 50 * count}.get(settings.get_current_profile_name(), count)


def sample(count: int, values: Sequence[object]) -> list[object]:
    """Return the parameters of a test. `make test` tries the first `count` of them, `make acceptance` the others."""
    others = (
        pytest.param(*(each if isinstance(each, tuple) else (each,)), marks=pytest.mark.acceptance)
        for each in values[count:]
    )
    return [*values[:count], *others]


def sample_combinations(*dimensions: Collection[object]) -> list[object]:
    """Return all combinations as parameters. CI tries just enough to have each value, `make acceptance` the others."""
    covering = list(islice(zip(*map(cycle, dimensions), strict=True), max(map(len, dimensions))))
    others = [combination for combination in product(*dimensions) if combination not in covering]
    return sample(len(covering), covering + others)
