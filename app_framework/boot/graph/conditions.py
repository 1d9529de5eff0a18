"""Conditions decide which components are created. Each returns an outcome: a message and the origin of the decision.

    @bean(on_missing_component(Messenger), on_property("nats.enabled", match_if_missing=True))

An outcome is recorded when the condition is evaluated and never computed again, so reports show what really happened.
"""

from __future__ import annotations

import importlib
import importlib.metadata
import importlib.util
from collections.abc import Callable, Iterable
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import TYPE_CHECKING, Any

from app_framework._internal.installation import install_command
from app_framework._internal.wrong_names import explain_arguments
from app_framework.boot.autowiring.selection import best_fitting
from app_framework.boot.graph.definition import Definition, Definitions
from app_framework.boot.origin import Origin, type_name

if TYPE_CHECKING:
    from app_framework.boot.config.environment import Environment


@dataclass(frozen=True, slots=True)
class Outcome:
    """The result of one condition.

    Args:
        matched: whether it holds.
        message: the sentence that every report quotes.
        origin: where the deciding value or component was written, if known.
        remedy: how to make the condition match, if known: ``set nats.enabled to true``.
        condition: the condition as it is written, ``on_module(duckdb)``; the message begins with it.
    """

    matched: bool
    message: str
    origin: Origin | None = None
    remedy: str = ""
    condition: str = ""

    def __str__(self) -> str:
        return f"{self.message} ({self.origin})" if self.origin else self.message


class ConditionContext:
    """The facts that a condition can use: the environment, the installed modules, and the components defined so far."""

    def __init__(
        self,
        environment: Environment,
        definitions: Definitions,
        hidden_modules: frozenset[str] = frozenset(),
        late: Callable[[Any], Iterable[Definition]] = lambda _wanted: (),
    ) -> None:
        self.environment = environment
        self._definitions = definitions
        self._hidden_modules = hidden_modules
        self._late = late
        self.conditional: list[tuple[Definition, tuple[Condition, ...]]] = []  # see `Assembly.conditional`

    @property
    def definitions(self) -> tuple[Definition, ...]:
        """All definitions so far: the user's first, then those of earlier auto-configurations."""
        return tuple(self._definitions.values())

    def find(self, wanted: Any) -> tuple[Definition, ...]:
        """Return the definitions so far that provide `wanted` (a type, or ``module:Class``), with late components."""
        return (*self._definitions.providing(wanted), *self._late(wanted))

    def has_module(self, name: str) -> bool:
        """Return whether a module can be imported, without importing it."""
        if any(name == hidden or name.startswith(hidden + ".") for hidden in self._hidden_modules):
            return False
        try:
            return importlib.util.find_spec(name) is not None
        except ImportError, ValueError:
            return False


@dataclass(frozen=True)
class Condition:
    """A named test of the application.

    Args:
        name: the condition as it is written, ``on_module(duckdb)``.
        evaluate: returns the outcome.
        late: whether it looks at components. Such conditions are evaluated after the others.
    """

    name: str
    evaluate: Callable[[ConditionContext], Outcome]
    late: bool = False

    def __call__(self, context: ConditionContext) -> Outcome:
        """Return the outcome. Its message begins with the condition's name."""
        if callable(context):  # as in Spring, where conditions are annotations
            raise TypeError(f"{self.name} is no decorator: write it as an argument of @component(…) or @bean(…)")
        outcome = self.evaluate(context)
        return replace(outcome, message=f"{self.name} {outcome.message}", condition=self.name)

    def __repr__(self) -> str:
        return self.name


@dataclass(frozen=True, repr=False, kw_only=True)
class PropertyCondition(Condition):
    """The result of `on_property`, with its arguments."""

    key: str
    equals: object = field(compare=False)
    match_if_missing: bool

    def accepts(self, value: object) -> bool:
        """Return whether it matches if the property has a value."""
        text = str(value).lower()
        return text != "false" if self.equals is None else text == str(self.equals).lower()


@dataclass(frozen=True, repr=False, kw_only=True)
class ProfileCondition(Condition):
    """The result of `on_profile`, with its argument."""

    expression: str


@dataclass(frozen=True, repr=False, kw_only=True)
class _Combination(Condition):
    parts: tuple[Condition, ...]


@explain_arguments
def on_property(name: str, equals: object = None, *, match_if_missing: bool = False) -> Condition:
    """Match when a property is set and not false, or has the value `equals`.

    Args:
        name: the key, ``nats.enabled``. A settings class has to declare it.
        equals: the value to compare with, as text and without regard to case; None for "set and not false".
        match_if_missing: the outcome when the property is not set anywhere. The default of its settings class does not
            count, so the start warns if that would decide otherwise.
    """

    def evaluate(context: ConditionContext) -> Outcome:
        environment = context.environment
        remedy = f"set {name} to {'true' if equals is None else equals}"
        if not environment.contains(name):
            if equals is None and not environment.takes_true(name):
                remedy = f"configure {name}"
            enough = ", which is enough" if match_if_missing else ""
            return Outcome(match_if_missing, f"did not find the property{enough}", remedy=remedy)
        value = environment.get(name)
        shown = environment.mask(name, value)
        switch = environment.boolean(name)
        matched = condition.accepts(value if switch is None else switch)
        origin = environment.origin(name)
        return Outcome(matched, f"found {shown!r}", origin, f"{remedy} ({origin})")

    written = f"on_property({name}{'' if equals is None else f'={equals}'})"
    condition = PropertyCondition(written, evaluate, key=name, equals=equals, match_if_missing=match_if_missing)
    return condition


def on_module(name: str) -> Condition:
    """Match when a module can be imported. The module is not imported for this test."""

    def evaluate(context: ConditionContext) -> Outcome:
        found = context.has_module(name)
        sentence = "found the module" if found else "did not find the module"
        return Outcome(found, sentence, remedy=f"install the library that provides the module {name}")

    return Condition(f"on_module({name})", evaluate)


def on_distribution(requirement: str) -> Condition:
    """Match when a distribution is installed in a matching version: ``on_distribution("duckdb>=2")``."""

    def evaluate(context: ConditionContext) -> Outcome:
        from packaging.requirements import Requirement

        wanted = Requirement(requirement)
        try:
            version = importlib.metadata.version(wanted.name)
        except importlib.metadata.PackageNotFoundError:
            return Outcome(False, "did not find the distribution", remedy=install_command(requirement))
        is_in_range = wanted.specifier.contains(version, prereleases=True)
        return Outcome(is_in_range, f"found version {version}", remedy=install_command(requirement))

    return Condition(f"on_distribution({requirement})", evaluate)


def on_component(wanted: Any) -> Condition:
    """Match when at least one component of a type is defined so far."""
    return _make_component_condition("on_component", wanted, matched_when_found=True)


def on_missing_component(wanted: Any) -> Condition:
    """Match when no component of a type is defined so far, so that a user's own component replaces the starter's."""
    return _make_component_condition("on_missing_component", wanted, matched_when_found=False)


def on_single_candidate(wanted: Any) -> Condition:
    """Match when injecting a type would find exactly one component, or exactly one primary one among several."""

    def evaluate(context: ConditionContext) -> Outcome:
        found = context.find(wanted)
        best = best_fitting(found, wanted)
        primary = [definition for definition in best if definition.primary]
        outcome = _make_search_outcome(found, matched_when_found=True)
        return replace(outcome, matched=len(best) == 1 or len(primary) == 1)

    return Condition(f"on_single_candidate({_written(wanted)})", evaluate, late=True)


def on_profile(expression: str) -> Condition:
    """Match when the active profiles satisfy an expression such as ``prod & !eu``."""

    def evaluate(context: ConditionContext) -> Outcome:
        active = ", ".join(context.environment.active_profiles) or "none"
        fits = context.environment.accepts_profiles(expression)
        return Outcome(fits, f"found active profiles: {active}", remedy=f"activate profiles that match {expression!r}")

    return ProfileCondition(f"on_profile({expression})", evaluate, expression=expression)


def on_resource(path: str | Path) -> Condition:
    """Match when a file or folder exists. A relative path starts at the application's folder."""

    def evaluate(context: ConditionContext) -> Outcome:
        found = (context.environment.directory / path).exists()
        return Outcome(found, "found it" if found else "did not find it")

    return Condition(f"on_resource({path})", evaluate)


def on_condition(question: Callable[[ConditionContext], Outcome | bool], *, late: bool = True) -> Condition:
    """Match when a function returns True, or an `Outcome` that matched. An `Outcome` also brings its own message."""
    name = getattr(question, "__name__", repr(question))

    def evaluate(context: ConditionContext) -> Outcome:
        outcome = question(context)
        if isinstance(outcome, Outcome):
            return outcome
        return Outcome(bool(outcome), "said yes" if outcome else "said no")

    return Condition(f"on_condition({name})", evaluate, late)


def all_of(*conditions: Condition) -> Condition:
    """Match when every condition does."""
    return _combine("all_of", conditions, all)


def any_of(*conditions: Condition) -> Condition:
    """Match when at least one condition does."""
    return _combine("any_of", conditions, any)


def none_of(*conditions: Condition) -> Condition:
    """Match when no condition does."""
    return _combine("none_of", conditions, lambda outcomes: not any(outcomes))


def in_order(conditions: Iterable[Condition]) -> list[Condition]:
    """Return the conditions with those that look at components last, so that cheap ones are evaluated first."""
    return sorted(conditions, key=lambda condition: condition.late)


def list_parts(condition: Condition) -> list[Condition]:
    """Return the single conditions that one combines, or else itself."""
    if isinstance(condition, _Combination):
        return [leaf for part in condition.parts for leaf in list_parts(part)]
    return [condition]


def _combine(word: str, conditions: tuple[Condition, ...], decide: Callable[[Iterable[bool]], bool]) -> Condition:
    def evaluate(context: ConditionContext) -> Outcome:
        outcomes = [condition(context) for condition in in_order(conditions)]
        origin = next((outcome.origin for outcome in outcomes if outcome.origin), None)
        sentence = "; ".join(outcome.message for outcome in outcomes)
        remedies = (outcome.remedy for outcome in outcomes if outcome.remedy and not outcome.matched)
        remedy = "" if word == "none_of" else (" or " if word == "any_of" else " and ").join(remedies)
        return Outcome(decide([outcome.matched for outcome in outcomes]), f"found [{sentence}]", origin, remedy)

    return _Combination(word, evaluate, late=any(condition.late for condition in conditions), parts=conditions)


def _make_component_condition(name: str, wanted: Any, *, matched_when_found: bool) -> Condition:
    def evaluate(context: ConditionContext) -> Outcome:
        return _make_search_outcome(context.find(wanted), matched_when_found=matched_when_found)

    return Condition(f"{name}({_written(wanted)})", evaluate, late=True)


def _make_search_outcome(definitions: tuple[Definition, ...], *, matched_when_found: bool) -> Outcome:
    if not definitions:
        return Outcome(not matched_when_found, "found no component")
    names = ", ".join(f"{definition.name!r} defined at {definition.origin}" for definition in definitions)
    return Outcome(matched_when_found, f"found {names}")


def _written(wanted: Any) -> str:
    return wanted.partition(":")[2] if isinstance(wanted, str) else type_name(wanted)
