"""An assistant that guesses a member or a word gets a correction, never a number that it could report."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any
from unittest import mock

import pytest

from app_framework.boot import ApplicationContext
from app_framework.olap import Cube
from app_framework.testing import ContextRunner
from tests.mcp.shop import AUTO, ask

MODEL = """
server: {port: 0}
database: {tables: {flights: {source: {csv: flights.csv}}, tickets: {source: {csv: tickets.csv}}}}
schemas:
  Air:
    base: flights
    cubes:
      flights:
        dimensions:
          Airline: [airline, airline_name]
          Place: [country, city]
          Day: {date: left}
          Cancelled: [cancelled]
          Start: {levels: {start: left}}
          Size: {levels: {size: {per: [airline], of: flights}}}
        measures:
          flights: {count: "*"}
          totalDelay: {sum: delay, caption: "Delay, minutes", format: "#,##0"}
          ofDelta: {at: flights, members: {airline: DL}, visible: false}
  Desk:
    base: tickets
    cubes:
      tickets:
        dimensions: {Ticket: [ticket], Code: [code], Place: [city]}
        measures: {revenue: {sum: ticket}}
security:
  tokens:
    all: {token: the-token-of-the-board-0123456789, roles: reader, groups: [board]}
    bot: {token: the-token-of-the-swiss-0123456789, roles: reader, groups: [swiss]}
  cube-rules:
    - {cube: flights, groups: [board]}
    - {cube: tickets, groups: [board]}
    - {cube: flights, groups: [swiss], where: {country: CH}, hide: [airline_name]}
"""
FLIGHTS = """airline,airline_name,country,city,left,cancelled,delay
DL,Delta Air Lines Inc.,US,New York,2013-01-01T10:00:00Z,false,5
DL,Delta Air Lines Inc.,CH,Zürich,2013-01-31T23:30:00Z,false,20
UA,United Air Lines Inc.,US,Newark,2013-03-01T10:00:00Z,false,1
"""
BOARD, SWISS = "the-token-of-the-board-0123456789", "the-token-of-the-swiss-0123456789"


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[ApplicationContext]:
    folder = tmp_path_factory.mktemp("guesses")
    (folder / "application.yml").write_text(MODEL)
    (folder / "flights.csv").write_text(FLIGHTS, encoding="utf-8")
    (folder / "tickets.csv").write_text("ticket,code,city\n" + "".join(f"{n},T{n:05},Oslo\n" for n in range(10_500)))
    with ContextRunner(AUTO).directory(folder).run() as context:
        yield context


def count(node: ApplicationContext, where: object, token: str = BOARD, **arguments: object) -> Any:
    """Return the number of flights, or the text of the error."""
    result = ask(node, "query_cube", token, **{"cube": "flights", "measures": ["flights"], **arguments}, where=where)
    return result["content"][0]["text"] if result["isError"] else result["structuredContent"]["rows"][0][0]


@pytest.mark.parametrize(
    ("where", "sentence"),
    [
        ({"airline": "Delta"}, "has no member 'Delta'. Level 'airline_name' has 'Delta Air Lines Inc.'."),
        ({"airline_name": "delta"}, "Did you mean: Delta Air Lines Inc."),
        ({"Place.city": ["Newark", "zurich"]}, "Did you mean: Zürich"),
        ({"city": {"not": ["New York City"]}}, "Did you mean: New York"),
        ({"city": {"prefix": "new"}}, "no member that begins with 'new'. Did you mean: New York, Newark"),
        ({"Place": {"path": [["US", "Nework"]]}}, "level 'city' has no member 'Nework'"),
        ({"year": 2014}, "has no member 2014. Its members are 2013."),
        ({"size": 7}, "Its members are 1, 2."),
    ],
)
def test_a_missing_member_is_an_error(node: ApplicationContext, where: object, sentence: str) -> None:
    assert sentence in count(node, where)


def test_a_day_among_timestamps_is_no_missing_member(node: ApplicationContext) -> None:
    assert count(node, {"start": "2013-01-31"}) == 1


def test_members_that_exist_may_have_no_rows_together(node: ApplicationContext) -> None:
    for where in ({"airline": "UA", "city": "Zürich"}, {"cancelled": True}, {"city": None}):
        assert count(node, where) == 0
    assert count(node, {"month": 2}, time_zone="Europe/Zurich") == 1


@pytest.mark.parametrize(
    ("where", "levels", "queries"),
    [
        ({"airline": "DL", "city": {"prefix": "New"}, "year": {"from": 2013}}, [], 1),
        ({"Place": {"path": [["US", "Newark"]]}}, ["airline"], 1),
        ({"city": ["Newark", "Zürich"]}, ["Place.city"], 1),
        ({"city": ["Newark", "Zürich"]}, [], 2),
    ],
)
def test_members_with_rows_are_checked_without_listing_their_level(
    node: ApplicationContext, where: object, levels: list[str], queries: int
) -> None:
    with (
        mock.patch.object(Cube, "members", side_effect=AssertionError("the level was listed")),
        mock.patch.object(Cube, "query", autospec=True, side_effect=Cube.query) as query,
    ):
        result = ask(node, "query_cube", BOARD, cube="flights", measures=["flights"], where=where, levels=levels)
    assert (result["isError"], query.call_count) == (False, queries)


def test_rows_of_other_members_do_not_hide_a_missing_one(node: ApplicationContext) -> None:
    assert "no member 'XX'" in count(node, {"airline": ["DL", "XX"]}, levels=["airline"])
    assert "no member 'XX'" in count(node, {"airline": {"not": ["XX"]}})
    assert "no member 'XX'" in count(node, {"Place": {"path": [["US"], ["XX"]]}})
    assert "no member 'XX'" in count(node, {"airline": "XX"}, measures=["ofDelta", "flights"])


def test_a_range_without_members_has_a_note(node: ApplicationContext) -> None:
    found = ask(node, "query_cube", BOARD, cube="flights", measures=["flights"], where={"year": {"from": 2020}})
    assert "no member in this range. Its members are 2013." in found["structuredContent"]["notes"][0]


@pytest.mark.slow
def test_the_periods_of_a_change_must_exist(node: ApplicationContext) -> None:
    months = {"from": {"month": 1}, "to": {"month": 4}}
    result = ask(node, "explain_change", BOARD, cube="flights", measure="flights", **months)
    assert "level 'month' has no member 4" in result["content"][0]["text"]


@pytest.mark.slow
def test_levels_that_are_too_large_to_list_are_checked(node: ApplicationContext) -> None:
    tickets = {"cube": "tickets", "measures": ["revenue"]}
    assert count(node, {"ticket": 10_400, "code": "T10400"}, BOARD, **tickets) == 10_400
    assert "has no member 10500" in count(node, {"ticket": 10_500}, BOARD, **tickets)
    assert "Did you mean: T10400" in count(node, {"code": "T10400 "}, BOARD, **tickets)


@pytest.mark.slow
def test_suggestions_come_only_from_what_the_user_may_see(node: ApplicationContext) -> None:
    """A hidden member gets the same response as one that does not exist."""
    assert count(node, {"city": "Newark"}, SWISS) == count(node, {"city": "Boston"}, SWISS).replace("Boston", "Newark")
    assert "New" not in count(node, {"city": "new york"}, SWISS)
    assert "Air Lines" not in count(node, {"airline": "Delta"}, SWISS)
    assert "tickets" not in ask(node, "list_cubes", SWISS, search="revenue")["content"][0]["text"]


def test_groups_are_filtered_by_a_measure_and_come_with_its_unit(node: ApplicationContext) -> None:
    question = {"cube": "flights", "measures": ["totalDelay"], "levels": ["airline"]}
    found = ask(node, "query_cube", BOARD, **question, having={"totalDelay": {"above": 1}})["structuredContent"]
    assert (found["rows"], found["total"]) == ([["DL", 25]], {"totalDelay": 26})
    assert found["notes"] == ["`total` includes the groups that `having` leaves out."]
    unit = {"caption": "Delay, minutes", "format": "#,##0"}
    assert found["measures"] == {"totalDelay": unit}
    measures = ask(node, "describe_cube", BOARD, cube="flights")["structuredContent"]["measures"]
    assert measures == [{"name": "flights"}, {"name": "totalDelay", **unit}]


@pytest.mark.parametrize(
    ("search", "cubes"),
    [
        ("Which airlines were delayed most?", ["flights"]),
        ("What were our revenues in the cities?", ["tickets", "flights"]),
        ("revenu", ["tickets"]),
        ("airlnes", ["flights"]),
        ("minutes", ["flights"]),
        ("", ["flights", "tickets"]),
        ("What is the weather?", []),
    ],
)
def test_cubes_are_found_by_the_words_of_a_question(node: ApplicationContext, search: str, cubes: list[str]) -> None:
    found = ask(node, "list_cubes", BOARD, search=search)["structuredContent"]
    assert [each["name"] for each in found["cubes"]] == cubes
    assert cubes or "flights, tickets" in found["hint"]
