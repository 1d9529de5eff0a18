"""Reporting a flight: a route sends a message, and its listener stores the flight."""

from __future__ import annotations

from datetime import date
from typing import Literal

from fastapi import APIRouter
from pydantic import BaseModel, Field

from app_framework import Autowired, component
from app_framework.client import AsyncCubes
from app_framework.messaging import Messages, message, on_message

from .settings import OpsProperties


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


router = component(APIRouter(prefix="/ops", tags=["operations"]))


@router.post("/flights", status_code=201)
async def report_flight(flight: FlightReported, messages: Autowired[Messages]) -> FlightReported:
    """Report a flight to any node. `request` waits for the listener, where `publish` would not."""
    return await messages.request(flight, FlightReported)
