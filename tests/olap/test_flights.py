"""The sample's cube gives the numbers that everybody who knows the data set knows."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable

import pytest

from app_framework.olap import Cube, CubeQuery
from tests.examples import sample

pytestmark = pytest.mark.slow


def numbers(cube: Cube, *measures: str, **question: object) -> dict[object, object]:
    """Ask for measures by one level and return the first of them by member."""
    answer = cube.query_sync(CubeQuery.parse({"measures": list(measures), **question}))
    return {row[0]: row[1] for row, bits in zip(answer.rows, answer.grouping, strict=True) if not bits}


def test_the_grand_total_is_known(flights: Cube) -> None:
    names = ["flights", "cancelled", "avg_dep_delay", "planes", "distance"]
    (row,) = flights.query_sync(CubeQuery(measures=names)).rows
    assert row == (336_776, 8_255, pytest.approx(12.639070, abs=5e-7), 4_043, 350_217_607)


@pytest.mark.parametrize("clock", sample(1, [time.thread_time, time.process_time]))
def test_a_long_result_does_not_stop_the_event_loop(flights: Cube, clock: Callable[[], float]) -> None:
    """337,000 rows become Python values while other tasks go on, in at least one of three trials.

    A pause counts only as long as the loop's thread, or the whole process, computed during it. The process includes
    the engine's threads, which keep the loop waiting for a core on a busy machine, so that needs a quiet one.
    """
    levels = ["month", "day", "hour", "tailnum", "dest", "Scheduled.time_hour"]

    async def longest_pause_s() -> float:
        answering = asyncio.ensure_future(flights.query(CubeQuery(measures=["flights"], levels=levels, totals="grand")))
        pauses = []
        while not answering.done():
            began, worked = time.perf_counter(), clock()
            await asyncio.sleep(0.001)
            pauses.append(min(time.perf_counter() - began, clock() - worked))
        assert len(await answering) == 336_630
        return max(pauses)

    assert any(asyncio.run(longest_pause_s()) < 0.05 for _ in range(3))


def test_flights_by_origin(flights: Cube) -> None:
    assert numbers(flights, "flights", levels=["origin"]) == {"EWR": 120_835, "JFK": 111_279, "LGA": 104_662}


def test_distinct_planes_do_not_add_up(flights: Cube) -> None:
    """By origin they add up to 7,941; the grand total counts each plane once."""
    answer = flights.query_sync(CubeQuery(measures=["planes"], levels=["origin"], totals="grand"))
    *details, total = answer.column("planes")
    assert (sum(map(int, map(str, details))), total) == (7_941, 4_043)


def test_flights_without_a_plane_stay_in_every_total(flights: Cube) -> None:
    """50,094 whose tail number is unknown and 2,512 without a tail number."""
    by_maker = numbers(flights, "flights", levels=["maker"])
    assert (by_maker[None], sum(map(int, map(str, by_maker.values())))) == (52_606, 336_776)
    assert numbers(flights, "flights", levels=["tailnum"], where={"tailnum": None}) == {None: 2_512}


def test_flights_to_airports_without_a_row_stay(flights: Cube) -> None:
    """SJU, BQN, PSE and STT are not in the table of airports."""
    assert numbers(flights, "flights", levels=["dest_tz"])[None] == 7_602
    lost = numbers(flights, "flights", levels=["dest"], where={"dest_tz": None})
    assert set(lost) == {"BQN", "PSE", "SJU", "STT"}


def test_origin_and_destination_look_at_one_table_in_two_roles(flights: Cube) -> None:
    here = numbers(flights, "flights", levels=["origin_tz"])
    assert here == {"America/New_York": 336_776}
    assert len(numbers(flights, "flights", levels=["dest_tz"])) == 8


def test_a_composite_reference_neither_loses_nor_doubles_a_flight(flights: Cube) -> None:
    """(origin, time_hour) is a key of weather; the local hour is not."""
    assert sum(map(int, map(str, numbers(flights, "flights", levels=["wind"]).values()))) == 336_776
