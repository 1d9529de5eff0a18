"""Finds the parameters of request handlers that FastAPI fills itself, so that a missing `Autowired` is noticed."""

from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING

from app_framework.boot.graph.assembly import PlainParameter
from app_framework.boot.origin import describe, locate
from app_framework.web.autowired import list_handlers

if TYPE_CHECKING:
    from fastapi.dependencies.models import Dependant


def list_plain_parameters(source: object) -> Iterator[PlainParameter]:
    """Yield those of a router, a route or an application that are models, or classes behind `Depends`."""
    for _, dependant in list_handlers(source):
        yield from _read_dependant(dependant)


def _read_dependant(dependant: Dependant) -> Iterator[PlainParameter]:
    fields = (*dependant.body_params, *dependant.query_params, *dependant.header_params, *dependant.cookie_params)
    hints: dict[str, object] = {field.name: field.field_info.annotation for field in fields}
    hints |= {
        dependency.name: dependency.call
        for dependency in dependant.dependencies
        if dependency.name and isinstance(dependency.call, type)
    }
    for name, hint in hints.items():
        if hint not in (str, int, float, bool):  # most parameters, and finding their places takes time
            yield PlainParameter(hint, describe(dependant.call), str(locate(dependant.call)), name)
    for dependency in dependant.dependencies:
        yield from _read_dependant(dependency)
