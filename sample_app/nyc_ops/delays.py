"""Watching delays: a component queries the cube, and a job and a route use it."""

from __future__ import annotations

import logging
from dataclasses import dataclass
from typing import Annotated

from fastapi import APIRouter, Query
from pydantic import BaseModel

from app_framework import Autowired, component, scheduled
from app_framework.client import AsyncCubes
from app_framework.errors import ServiceUnavailableError, UserError

from .settings import OpsProperties


class OriginReport(BaseModel):
    """The delays of the flights out of one airport."""

    origin: str
    flights: int
    avg_dep_delay: float | None
    cancelled_pct: float | None


class NoFlightsError(UserError):
    """Raised when no flight matches a valid query. Its code makes it a 404."""

    code = "NOT_FOUND"


@component
@dataclass
class Delays:
    """Answers questions about delays, with the same code on one node and on three."""

    cubes: AsyncCubes
    ops: OpsProperties

    async def find_worst_origin(self, **filters: int | str | None) -> OriginReport:
        """Return the airport with the highest average departure delay."""
        answer = await self.cubes[self.ops.cube].query(
            measures=["flights", "avg_dep_delay", "cancelled_pct"],
            levels="origin",
            where={level: member for level, member in filters.items() if member is not None},
            order="-avg_dep_delay",
            limit=1,
        )
        if not answer.rows:
            raise NoFlightsError("No flight left in that month with that carrier.")
        return answer.to_objects(OriginReport)[0]


@component
class Pager:
    """Reaches whoever is on duty. This one writes to the log, and the tests replace it."""

    def send(self, text: str) -> None:
        """Send an alert."""
        logging.getLogger("nyc_ops").info("Alert: %s", text)


@component
@dataclass
class DelayWatch:
    """Sends an alert while an airport is too late."""

    delays: Delays
    pager: Pager
    ops: OpsProperties

    @scheduled(cron="*/5 * * * *", once_per_cluster=True)
    async def check_delays(self) -> None:
        """Run on one node at a time, so that nobody is paged three times."""
        try:
            worst = await self.delays.find_worst_origin()
        except ServiceUnavailableError as error:
            self.pager.send(f"the delays are unknown: {error}")
            return
        if (worst.avg_dep_delay or 0) > self.ops.max_delay:
            self.pager.send(f"flights leave {worst.origin} {worst.avg_dep_delay:.1f} minutes late on average")


router = component(APIRouter(prefix="/ops", tags=["operations"]))


@router.get("/worst-origin", summary="The airport whose flights leave latest")
async def worst_origin(
    delays: Autowired[Delays],
    month: Annotated[int | None, Query(ge=1, le=12)] = None,
    carrier: Annotated[str | None, Query(max_length=2)] = None,
) -> OriginReport:
    """Return the airport with the highest average departure delay, optionally for one month or one carrier."""
    return await delays.find_worst_origin(month=month, carrier=carrier)
