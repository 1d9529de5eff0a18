"""Change vectors: what is newer, what is in conflict, and what a merge covers."""

from __future__ import annotations

import pytest
from hypothesis import given, strategies as st

from app_framework.documents.model.change_vector import CHARS_MAX, ChangeVector, InvalidVectorError

pytestmark = pytest.mark.slow

TABLE = [
    ("A:1", "B:2", "conflict", "A:1,B:2", -1),
    ("A:3,B:1", "A:3", "newer", "A:3,B:1", 1),
    ("A:3,B:1", "B:1", "newer", "A:3,B:1", 3),
    ("A:3,B:1", "B:2", "conflict", "A:3,B:2", 2),
    ("A:3,B:3,C:5", "A:3,B:1", "newer", "A:3,B:3,C:5", 7),
    ("A:3,B:3,C:5", "B:2", "newer", "A:3,B:3,C:5", 9),
    ("A:8,B:5", "A:7,B:5", "newer", "A:8,B:5", 1),
    ("A:7,B:8", "A:7,B:5", "newer", "A:7,B:8", 3),
    ("A:8,B:5", "A:7,B:8", "conflict", "A:8,B:8", -2),
    ("A:8,B:10,C:34", "A:23,B:12,C:65", "older", "A:23,B:12,C:65", -48),
    ("A:18,B:12,C:51", "A:23,B:12,C:65", "older", "A:23,B:12,C:65", -19),
    ("A:18,B:12,C:65", "A:58,B:12,C:51", "conflict", "A:58,B:12,C:65", -26),
    ("", "A:1", "older", "A:1", -1),
    ("A:1", "", "newer", "A:1", 1),
    ("A:10", "A:9", "newer", "A:10", 1),
    ("A:7,B:5", "B:5,A:7", "equal", "A:7,B:5", 0),
    ("A:8-0tIX,B:5-kSXf", "A:9-zzzz,B:5-kSXf", "conflict", "A:8-0tIX,A:9-zzzz,B:5-kSXf", -1),
]


@pytest.mark.parametrize(("remote", "local", "order", "merged", "distance"), TABLE)
def test_two_vectors_are_ordered_only_when_one_covers_the_other(
    remote: str, local: str, order: str, merged: str, distance: int
) -> None:
    ours, theirs = ChangeVector.parse(local), ChangeVector.parse(remote)
    assert theirs.covers(ours) == (order in ("newer", "equal"))
    assert ours.covers(theirs) == (order in ("older", "equal"))
    assert str(theirs.merge(ours)) == merged
    assert theirs.distance(ours) == distance


VECTORS = st.dictionaries(st.sampled_from(["A", "B", "A-x1", "C-k9"]), st.integers(0, 5)).map(ChangeVector)


@given(VECTORS, VECTORS, VECTORS)
def test_a_merge_does_not_depend_on_the_order_and_covers_both(
    a: ChangeVector, b: ChangeVector, c: ChangeVector
) -> None:
    assert a.merge(b) == b.merge(a)
    assert a.merge(b).merge(c) == a.merge(b.merge(c)) == a.merge(b, c)
    assert a.merge(a) == a
    assert a.merge(b).covers(a)
    assert a.merge(b).covers(b)


@given(VECTORS)
def test_the_text_of_a_vector_is_read_again(vector: ChangeVector) -> None:
    assert ChangeVector.parse(str(vector)) == vector


@pytest.mark.parametrize(
    "text", ["A", "A:", ":1", "A:x", "A:-1", "A:1;B:2", "A:1,,B:2", "Ä:1", "A:" + "9" * 30, "A:1," * CHARS_MAX]
)
def test_another_text_is_refused(text: str) -> None:
    with pytest.raises(InvalidVectorError, match="is not a change vector"):
        ChangeVector.parse(text)
