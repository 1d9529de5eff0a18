"""The functions of an application with `@app.unit`, and the contexts in which they can run."""

from __future__ import annotations

import contextlib
import os
import weakref
from typing import TYPE_CHECKING

from app_framework.boot.autowiring.annotations import UnresolvableHintError
from app_framework.boot.config.properties import is_model
from app_framework.boot.units.functions import UnitFunction

if TYPE_CHECKING:
    from app_framework.boot.context import ApplicationContext


class UnitRegistry:
    """The functions of one application, and its running contexts in the order of their starts."""

    def __init__(self) -> None:
        self._functions: list[UnitFunction] = []
        self._contexts: weakref.WeakKeyDictionary[ApplicationContext, int] = weakref.WeakKeyDictionary()  # with its pid

    def add_function(self, function: UnitFunction) -> None:
        """Note a function, so that runs know the settings that it takes."""
        self._functions.append(function)

    def list_models(self) -> list[object]:
        """Return the property models that the functions receive, whose sections every run has to know."""
        models: list[object] = []
        for function in self._functions:
            with contextlib.suppress(UnresolvableHintError):  # its call reports it
                models += [each.type for each in function.injected if is_model(each.type)]
        return models

    def add(self, context: ApplicationContext) -> None:
        """Offer a context that has begun to run."""
        self._contexts[context] = os.getpid()

    def remove(self, context: ApplicationContext) -> None:
        """Withdraw a context."""
        self._contexts.pop(context, None)

    def list_contexts(self, *, with_inherited: bool = False) -> list[ApplicationContext]:
        """Return the contexts that run in this process, and optionally those that ran in its parent at the fork."""
        return [each for each, pid in list(self._contexts.items()) if with_inherited or pid == os.getpid()]
