"""The functions of an application with `@app.unit`, and the contexts in which they can run."""

from __future__ import annotations

import contextlib
import os
import weakref
from typing import Protocol

from app_framework.boot.autowiring.annotations import UnresolvableHintError
from app_framework.boot.autowiring.parameters import Parameter
from app_framework.boot.config.properties import is_model


class InjectedFunction(Protocol):
    """A function that receives components."""

    @property
    def injected(self) -> list[Parameter]:
        """The `Autowired` parameters."""


class UnitRegistry[ContextT]:
    """The functions of one application, and its running contexts in the order of their starts."""

    def __init__(self) -> None:
        self._functions: list[InjectedFunction] = []
        self._contexts: weakref.WeakKeyDictionary[ContextT, int] = weakref.WeakKeyDictionary()  # with its pid

    def add_function(self, function: InjectedFunction) -> None:
        """Note a function, so that runs know the settings that it takes."""
        self._functions.append(function)

    def list_models(self) -> list[object]:
        """Return the property models that the functions receive, whose sections every run has to know."""
        models: list[object] = []
        for function in self._functions:
            with contextlib.suppress(UnresolvableHintError):  # its call reports it
                models += [parameter.type for parameter in function.injected if is_model(parameter.type)]
        return models

    def add(self, context: ContextT) -> None:
        """Offer a context that has begun to run."""
        self._contexts[context] = os.getpid()

    def remove(self, context: ContextT) -> None:
        """Withdraw a context."""
        self._contexts.pop(context, None)

    def list_contexts(self, *, with_inherited: bool = False) -> list[ContextT]:
        """Return the contexts that run in this process, and optionally those that ran in its parent at the fork."""
        return [context for context, pid in list(self._contexts.items()) if with_inherited or pid == os.getpid()]
