"""The ``info`` endpoint: describes the application for people and for tools that list applications."""

from __future__ import annotations

import os
import platform
import sys
from collections.abc import Iterable, Mapping
from typing import Protocol, runtime_checkable

from app_framework import __version__
from app_framework._internal.system.machine import processors
from app_framework.boot.actuator.endpoint import Endpoint, EndpointRequest, EndpointResponse


@runtime_checkable
class InfoContributor(Protocol):
    """A component that adds a section to the ``info`` endpoint."""

    def info(self) -> Mapping[str, object]:
        """Return the sections by name."""


class InfoEndpoint(Endpoint):
    """Shows application, framework, Python, machine and process, followed by ``info.*`` and the contributors' sections.

    Args:
        application: name and version of the application, and the name of the node.
        starters: the installed starters, as JSON.
        configured: the values below ``info``.
        contributors: components that add sections. Later ones override earlier ones.
    """

    id = "info"

    def __init__(
        self,
        application: Mapping[str, object],
        starters: Iterable[Mapping[str, object]] = (),
        configured: Mapping[str, object] | None = None,
        contributors: Iterable[InfoContributor] = (),
    ) -> None:
        self._application = application
        self._starters = [dict(starter) for starter in starters]
        self._configured = dict(configured or {})
        self._contributors = tuple(contributors)

    def read(self, request: EndpointRequest) -> EndpointResponse:
        """Return all sections."""
        sections: dict[str, object] = {
            "app": dict(self._application),
            "framework": {"name": "app-framework", "version": __version__},
            "python": {"version": platform.python_version(), "implementation": sys.implementation.name},
            "os": {"name": platform.system(), "version": platform.release(), "arch": platform.machine()},
            "process": {"pid": os.getpid(), "parentPid": os.getppid(), "cpus": processors()},
            "starters": self._starters,
            **self._configured,
        }
        for contributor in self._contributors:
            sections.update(contributor.info())
        return EndpointResponse(sections)
