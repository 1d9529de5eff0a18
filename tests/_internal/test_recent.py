"""The cache of recent values."""

from __future__ import annotations

from app_framework._internal.recent import RecentValues


def test_a_value_that_is_too_large_removes_only_the_former_value_of_its_key() -> None:
    texts = RecentValues[int, str](4, weigh=len)
    texts.keep(1, "a")
    texts.keep(2, "b")
    assert texts.keep(1, "too large") == "too large"
    assert (texts.get(1), texts.get(2)) == (None, "b")


def test_discarding_does_not_count_as_a_use() -> None:
    texts = RecentValues[int, str](2)
    texts.keep(1, "a")
    texts.keep(2, "b")
    texts.get(1)
    texts.discard(lambda _: False)
    texts.keep(3, "c")
    assert (texts.get(1), texts.get(2)) == ("a", None)
