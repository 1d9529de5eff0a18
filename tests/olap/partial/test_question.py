"""What a node is asked travels as words, and what is not a query is refused before anything is read."""

from __future__ import annotations

import json
from datetime import UTC, date, datetime, time
from decimal import Decimal
from typing import Any
from uuid import UUID

import pytest

from app_framework.olap.partial.query import PartialCell, PartialCuboid, PartialQuery, PartialQueryError, Restriction
from app_framework.olap.query import AtPath, Between, In, NotIn, StartsWith

pytestmark = pytest.mark.slow

INSTANT = datetime(2024, 2, 29, 12, tzinfo=UTC)
QUESTION = PartialQuery(
    cuboids=(
        PartialCuboid(
            levels=("Geo.Geo.city", "Date.Date.day"),
            where=(
                Restriction("Geo.Geo", AtPath((("AT", "Graz"), (None,)))),
                Restriction("Geo.Geo.city", NotIn(("Bern", None))),
                Restriction("Date.Date.day", Between(3, None)),
                Restriction("Name.Name.name", StartsWith("é")),
            ),
            contexts=((), (Restriction("Geo.Geo.city", In(("Rome",))),)),
            cells=(PartialCell("sold"), PartialCell("sold", 1)),
        ),
        PartialCuboid(),
    ),
    branch="scenario",
    version=7,
    timeout_s=0.5,
    rows_max=10,
    dictionaries={"3f": 7},
)


def test_a_query_is_the_same_after_it_travelled() -> None:
    """Levels, filters of every kind, contexts, measures, branch, version and limits."""
    assert PartialQuery.parse(QUESTION.to_bytes()) == QUESTION


@pytest.mark.parametrize(
    ("member", "text"),
    [
        (date(2024, 2, 29), "2024-02-29"),
        (time(12, 30), "12:30:00"),
        (INSTANT, "2024-02-29T12:00:00+00:00"),
        (Decimal("1.50"), "1.50"),
        (UUID(int=1), "00000000-0000-0000-0000-000000000001"),
        (2**70, 2**70),
        (True, True),
        (None, None),
    ],
)
def test_a_member_travels_as_a_query_writes_it(member: object, text: object) -> None:
    """The node that answers reads it as one of the level's own type."""
    cuboid = PartialCuboid(where=(Restriction("a.b.c", In((member, "x"))),))
    [arrived] = PartialQuery.parse(PartialQuery((cuboid,)).to_bytes()).cuboids
    assert arrived.where == (Restriction("a.b.c", In((text, "x"))),)


def test_more_members_than_a_query_may_list_travel_to_a_node_that_is_responsible_for_them() -> None:
    """Where nodes share members, each receives all those that it is responsible for."""
    cuboid = PartialCuboid(where=(Restriction("a.b.c", In(tuple(range(20_000)))),))
    assert PartialQuery.parse(PartialQuery((cuboid,)).to_bytes()).cuboids == (cuboid,)


def changed(*path: str | int, to: object) -> bytes:
    document: Any = json.loads(QUESTION.to_bytes())
    place = document
    for key in path[:-1]:
        place = place[key]
    place[path[-1]] = to
    return json.dumps(document).encode()


@pytest.mark.parametrize(
    ("data", "reason"),
    [
        (b"\xff", "it is not JSON"),
        (b"[" * 100_000, "it is not JSON"),
        (b"[]", "it is not a mapping"),
        (b"{}", "frames is not a list"),
        (changed("frames", to=[7]), "a frame is not a mapping"),
        (changed("frames", to=[{}] * 1001), "frames has more than 1,000 entries"),
        (changed("frames", 0, "levels", 0, to=3), "the name of a level is not a text"),
        (changed("frames", 0, "where", 0, to=["a.b.c"]), "a restriction is not a list of 2"),
        (changed("frames", 0, "where", 0, to=["a.b.c", {"sql": "1=1"}]), "a filter has no key 'sql'"),
        (changed("frames", 0, "where", 0, to=["a.b.c", [[1]]]), "a member is a plain value"),
        (changed("frames", 0, "contexts", to=[]), "its first context has conditions"),
        (changed("frames", 0, "cells", 0, to=["sold", 9]), "there is no context 9"),
        (changed("frames", 0, "cells", 0, to=["sold", -1]), "the context of a cell is not a whole number"),
        (changed("version", to="new"), "the version is not a whole number"),
        (changed("timeout_s", to=0), "`timeout_s` is not a number of seconds"),
        (changed("timeout_s", to=float("nan")), "`timeout_s` is not a number of seconds"),
        (changed("rows_max", to=True), "`rows_max` is not a whole number"),
        (changed("dictionaries", to={"3f": -1}), "the length of a dictionary is not a whole number"),
    ],
)
def test_what_is_not_a_query_is_refused(data: bytes, reason: str) -> None:
    """From whomever it comes, with the reason."""
    with pytest.raises(PartialQueryError) as caught:
        PartialQuery.parse(data)
    assert reason in str(caught.value)
