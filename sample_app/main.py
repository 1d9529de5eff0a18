"""NYC Ops takes reports of flights, and watches the delays of the airports. `application.yml` has its cube."""

from __future__ import annotations

import logging
from dataclasses import dataclass
from datetime import date
from typing import Annotated, Literal

from fastapi import APIRouter, Query
from pydantic import BaseModel, Field

from app_framework import Application, Autowired, ConfigProperties, component, scheduled
from app_framework.client import AsyncCubes
from app_framework.errors import ServiceUnavailableError, UserError
from app_framework.messaging import Messages, message, on_message


class OpsProperties(ConfigProperties, prefix="ops"):
    """The section `ops` of the configuration. A misspelt key or a wrong value stops the start."""

    cube: str = Field(default="flights", description="The cube that has the flights of all airports.")
    max_delay: float = Field(default=15, gt=0, description="The average delay in minutes that causes an alert.")


# -- Reporting a flight: a route sends a message, and its listener stores the flight -----------------------------------


@message("flights.reported")
class FlightReported(BaseModel, extra="forbid"):
    """A flight that has left. The same model checks the body of the request and travels between nodes."""

    day: date
    origin: Literal["EWR", "JFK", "LGA"]
    dest: str = Field(pattern="^[A-Z]{3}$")
    carrier: str = Field(pattern="^[A-Z0-9]{2}$")
    dep_time: int = Field(ge=0, le=2359, description="The local time as HHMM.")
    dep_delay: int = Field(ge=-1440, le=1440, description="In minutes.")

    def to_row(self) -> dict[str, object]:
        """Return the flight as a row of the table `flights`."""
        return {**self.model_dump(), "year": self.day.year, "month": self.day.month, "day": self.day.day}


@component
class FlightRecorder:
    """Listens for flights. One node of the cluster gets each message."""

    @on_message
    async def record(self, flight: FlightReported, cubes: AsyncCubes, ops: OpsProperties) -> FlightReported:
        """Store a flight. The answer tells the sender that it is stored."""
        await cubes[ops.cube].insert("flights", [flight.to_row()])
        return flight


# -- Watching delays: a component queries the cube, and a job uses it --------------------------------------------------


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


# -- Routes ------------------------------------------------------------------------------------------------------------

router = APIRouter(prefix="/ops", tags=["operations"])


@router.post("/flights", status_code=201)
async def report_flight(flight: FlightReported, messages: Autowired[Messages]) -> FlightReported:
    """Report a flight to any node. `request` waits for the listener, where `publish` would not."""
    return await messages.request(flight, FlightReported)


@router.get("/worst-origin", summary="The airport whose flights leave latest")
async def worst_origin(
    delays: Autowired[Delays],
    month: Annotated[int | None, Query(ge=1, le=12)] = None,
    carrier: Annotated[str | None, Query(max_length=2)] = None,
) -> OriginReport:
    """Return the airport with the highest average departure delay, optionally for one month or one carrier."""
    return await delays.find_worst_origin(month=month, carrier=carrier)


app = Application(name="nyc-ops", sources=[FlightRecorder, Delays, Pager, DelayWatch, router])

if __name__ == "__main__":
    raise SystemExit(app.run())
