"""The ``info`` endpoint: describes the application for people and for tools that list applications."""

from __future__ import annotations

import os
import platform
import sys
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Protocol, runtime_checkable

from app_framework._internal.system.machine import processors
from app_framework.boot.actuator.endpoint import Endpoint, EndpointRequest, EndpointResponse


@runtime_checkable
class InfoContributor(Protocol):
    """A component that adds a section to the ``info`` endpoint."""

    def info(self) -> Mapping[str, object]:
        """Return the sections by name."""


@dataclass(eq=False, repr=False)
class InfoEndpoint(Endpoint):
    """Shows application, framework, Python, machine and process, then ``info.*`` and the contributors' sections."""

    id = "info"

    application: Mapping[str, object]  # name and version of the application, and the name of the node
    starters: Sequence[Mapping[str, object]]  # the installed starters, as JSON
    configured: Mapping[str, object]  # the values below ``info``
    contributors: Sequence[InfoContributor]  # components that add sections. Later ones override earlier ones.

    def read(self, request: EndpointRequest) -> EndpointResponse:
        """Return all sections."""
        from app_framework import __version__

        sections: dict[str, object] = {
            "app": dict(self.application),
            "framework": {"name": "app-framework", "version": __version__},
            "python": {"version": platform.python_version(), "implementation": sys.implementation.name},
            "os": {"name": platform.system(), "version": platform.release(), "arch": platform.machine()},
            "process": {"pid": os.getpid(), "parentPid": os.getppid(), "cpus": processors()},
            "starters": self.starters,
            **self.configured,
        }
        for contributor in self.contributors:
            sections.update(contributor.info())
        return EndpointResponse(sections)
