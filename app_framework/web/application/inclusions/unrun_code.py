"""Finds the code that has not run, and lists the few uses of an application that are harmless there."""

from __future__ import annotations

import ast
from collections import defaultdict

from app_framework.web.application.inclusions.values import Scope, Values
from app_framework.web.application.inclusions.variables import Variables

HARMLESS_ASSIGNMENTS = frozenset(
    {"title", "summary", "description", "version", "openapi", "openapi_schema", "name", "tags", "operation_id"}
)
HARMLESS_ATTRIBUTES = HARMLESS_ASSIGNMENTS | {
    *("state", "router", "routes", "path", "methods", "url_path_for", "openapi_url", "openapi_version", "openapi_tags"),
    *("servers", "contact", "license_info", "terms_of_service", "docs_url", "redoc_url", "root_path", "debug"),
    *("get", "post", "put", "patch", "delete", "head", "options", "websocket", "api_route", "add_api_route"),
    *("include_router", "mount", "exception_handler", "add_exception_handler"),
}
"""Attributes of an application and its routes. Every other use may add a guard, so no guard is listed anywhere."""
HARMLESS_CALLS = frozenset({"print", "len", "isinstance", "get_openapi", "TestClient", "ASGITransport"})
SERVERS = frozenset({"uvicorn", "hypercorn", "granian", "daphne"})


class CallGraph:
    """The calls between modules and functions. All branches count, because they are the same under another server."""

    def __init__(self, variables: Variables) -> None:
        self._variables = variables
        self._callees: dict[Scope | None, set[Scope]] = defaultdict(set)
        self._followed: set[Scope] = set()

    def add_calls(self, caller: Scope | None, callees: Values) -> None:
        """Record that some functions run if other code does. None stands for a script that is not running."""
        for callee in callees:
            if isinstance(callee, Scope):
                self._callees[caller].add(callee)
                if callee in self._followed:
                    self.follow_callers(caller)

    def follow_callers(self, code: Scope | None) -> None:
        """Have the callers of a function traced, because it matters whether it has run."""
        if code is not None and code not in self._followed:
            self._followed.add(code)
            self._variables.work.record_change(code)
            if code.parent is not None and code.parent.parent is None:  # names of methods are too common
                self._variables.words.add(code.name)
            elif code.parent is not None and not isinstance(code.parent.node, ast.ClassDef):
                self.follow_callers(code.parent)

    def list_running(self) -> set[Scope]:
        """Return the modules that have been imported, and the functions that they call or give to the node."""
        for code in self._followed:
            # An inner function is a callback of the outer one, unless it may be a server's factory, or start a server.
            is_inner = code.parent is not None and isinstance(code.parent.node, ast.FunctionDef | ast.AsyncFunctionDef)
            is_factory = self._variables.is_relevant(code) or self._variables.is_factory(code)
            if is_inner and not is_factory and code.words.isdisjoint(SERVERS):
                self._callees[code.parent].add(code)
        running = {code for code in self._variables.list_modules() if code.file.module is not None}
        while further := {
            callee for code in running for callee in self._callees[code] - running if _can_run(callee, running)
        }:
            running |= further
        return running


def _can_run(callee: Scope, running: set[Scope]) -> bool:
    """Return False for a method whose class has no instance. Methods are found by their names, which others share."""
    owner = callee.parent
    is_method = owner is not None and isinstance(owner.node, ast.ClassDef)
    return not is_method or owner in running or callee.has_decorator("classmethod", "staticmethod", "bean")
