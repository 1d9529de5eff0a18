"""The ``beans`` and ``conditions`` endpoints: show what was wired, and why."""

from __future__ import annotations

import asyncio
from collections import defaultdict
from collections.abc import Collection
from typing import TYPE_CHECKING

from app_framework._internal.installation import STARTER, install_command
from app_framework.boot.actuator.endpoint import Endpoint, EndpointRequest, EndpointResponse
from app_framework.boot.config.missing_starters import STARTER_OF_AUTO_CONFIGURATION
from app_framework.boot.graph.definition import Definition
from app_framework.boot.graph.report import ConditionReport
from app_framework.boot.origin import describe, type_name

if TYPE_CHECKING:
    from app_framework.boot.context import ApplicationContext


class BeansEndpoint(Endpoint):
    """Shows every component with its type, its place in the source code, and its dependencies."""

    id = "beans"

    def __init__(self, context: ApplicationContext) -> None:
        self._context = context

    async def read(self, request: EndpointRequest) -> EndpointResponse:
        """Return all components by name."""
        return await asyncio.to_thread(self._describe_all)  # finding the lines parses source files

    def _describe_all(self) -> EndpointResponse:
        handlers: defaultdict[str, dict[str, str]] = defaultdict(dict)
        for requirement, binding in self._context.wiring.required:
            for name in binding.names:
                handlers[name][requirement.asker] = requirement.place
        definitions = sorted(self._context.definitions.items())
        beans = {name: {**self._describe(definition), "handlers": handlers[name]} for name, definition in definitions}
        return EndpointResponse({"contexts": {self._context.application_name: {"beans": beans}}})

    def _describe(self, definition: Definition) -> dict[str, object]:
        provides = definition.provides
        wiring = self._context.wiring
        lazy = (binding for binding in wiring.bindings[definition.name] if binding.parameter.is_deferred)
        return {
            "aliases": [],
            "scope": "singleton" if definition.scope == "application" else definition.scope,
            "type": describe(provides) if isinstance(provides, type) else type_name(provides),
            "resource": str(definition.origin),
            "dependencies": list(wiring.dependencies(definition.name)),
            "lazyDependencies": [name for binding in lazy for name in binding.names],
            "autoConfiguration": definition.owner,
            "own": definition.owner is None and not describe(definition.target).startswith("app_framework."),
        }


class ConditionsEndpoint(Endpoint):
    """Shows every decision made during the assembly, with the deciding reason.

    Args:
        application: the application's name.
        report: the decisions.
        installed: the ids of the installed auto-configurations.
    """

    id = "conditions"

    def __init__(self, application: str, report: ConditionReport, installed: Collection[str]) -> None:
        self._application = application
        self._report = report
        self._installed = installed

    async def read(self, request: EndpointRequest) -> EndpointResponse:
        """Return the report in the shape of Spring Boot, and beside it what would change the decisions."""
        return await asyncio.to_thread(self._describe_all)

    def _describe_all(self) -> EndpointResponse:
        subjects = {
            entry.subject: {
                "description": (entry.target.__doc__ or "").strip().partition("\n")[0],
                "provides": [type_name(base) for base in getattr(entry.provides, "__mro__", ())[:-1]],
                "resource": str(entry.origin),
                "autoConfiguration": entry.owner,
                "blockedBy": entry.blocked_by.subject if entry.blocked_by else None,
                "remedies": entry.remedies,
            }
            for entry in self._report.entries
        }
        return EndpointResponse(
            {
                "contexts": {self._application: self._report.to_json()},
                "subjects": subjects,
                "disabled": sorted({*self._installed} - {*subjects, *self._report.exclusions}),
                "notInstalled": {
                    name: {"starter": STARTER + starter, "command": install_command(STARTER + starter)}
                    for name, starter in STARTER_OF_AUTO_CONFIGURATION.items()
                    if name not in self._installed
                },
            }
        )
