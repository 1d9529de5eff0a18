"""The errors that a component graph can have, with their messages and advice."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any

from app_framework._internal.installation import install_command
from app_framework.boot.autowiring.annotations import UnresolvableHintError
from app_framework.boot.autowiring.forms import is_plain_value
from app_framework.boot.autowiring.names import DuplicateName
from app_framework.boot.config.missing_starters import KNOWN_STARTERS
from app_framework.boot.graph.assembly import InvalidMethod
from app_framework.boot.graph.definition import Definition
from app_framework.boot.graph.report import ReportEntry
from app_framework.boot.graph.sources import InvalidSourceError
from app_framework.boot.origin import describe, locate, type_name
from app_framework.errors import FrameworkError


@dataclass(frozen=True, slots=True)
class Missing:
    """A component requires a type that no component provides."""

    asker: str
    place: str
    parameter: str
    type: Any
    qualifier: str | None
    ruled_out: tuple[ReportEntry, ...]
    names: tuple[str, ...] = ()
    near_misses: tuple[str, ...] = ()  # the components that look as if they fit, each with a hint
    component: Definition | None = None  # the component that has the parameter


@dataclass(frozen=True, slots=True)
class UnusableHint:
    """A parameter has a type hint that does not say which components it is to receive."""

    asker: str
    place: str
    parameter: str
    type: Any
    flaw: str  # the reason and how to fix it, as two sentences
    component: Definition | None = None  # the component that has the parameter


@dataclass(frozen=True, slots=True)
class Ambiguous:
    """A component requires a single component of a type that several provide."""

    asker: str
    place: str
    parameter: str
    type: Any
    candidates: tuple[Definition, ...]
    component: Definition | None = None  # the component that has the parameter


@dataclass(frozen=True, slots=True)
class Cycle:
    """Several components need each other."""

    definitions: tuple[Definition, ...]


@dataclass(frozen=True, slots=True)
class WiderScope:
    """An application-scoped component requires a request-scoped one."""

    asker: Definition
    parameter: str
    needed: Definition


WiringProblem = (
    Missing
    | UnusableHint
    | Ambiguous
    | Cycle
    | WiderScope
    | DuplicateName
    | UnresolvableHintError
    | InvalidSourceError
    | InvalidMethod
)


class WiringError(FrameworkError):
    """Raised when the component graph has errors. No component was created."""

    def __init__(self, problems: Sequence[WiringProblem]) -> None:
        self.problems = tuple(problems)
        super().__init__(self.problems)

    def __str__(self) -> str:
        return "\n".join(describe_problem(problem) for problem in self.problems)


def describe_problem(problem: WiringProblem) -> str:
    """Return the problem and its place as text."""
    match problem:
        case Missing():
            return _describe_missing(problem)
        case UnusableHint():
            return f"{_describe_requirement(problem)}, which cannot be wired: {problem.flaw.rpartition('. ')[0]}."
        case InvalidMethod():
            return f"{problem.place}: {problem.error}."
        case Ambiguous():
            lines = [f"{_describe_requirement(problem)}, and {len(problem.candidates)} components provide it:"]
            lines += [
                f"  - {candidate.selector!r}  {candidate.origin}{_describe_owner(candidate.owner)}"
                for candidate in problem.candidates
            ]
            return "\n".join(lines)
        case Cycle():
            return _draw_cycle(problem)
        case WiderScope():
            return (
                f"component {problem.asker.name!r} ({problem.asker.origin}) is application-scoped, but its "
                f"parameter {problem.parameter!r} requires {problem.needed.name!r} ({problem.needed.origin}), which "
                "is request-scoped."
            )
        case DuplicateName():
            return (
                f"two components are called {problem.first.name!r}:\n"
                f"  - {problem.first.origin}{_describe_owner(problem.first.owner)}\n"
                f"  - {problem.second.origin}{_describe_owner(problem.second.owner)}"
            )
        case UnresolvableHintError():
            return (
                f"{describe(problem.target)} ({locate(problem.target)}) has a type hint that cannot be resolved at "
                f"run time: {problem.reason}."
            )
        case InvalidSourceError():
            return str(problem)


def advise(problem: WiringProblem) -> str:
    """Return the advice on how to solve a problem."""
    match problem:
        case Missing():
            return _advise_missing(problem)
        case UnusableHint():
            return f"{problem.flaw.rpartition('. ')[2]}."
        case InvalidMethod():
            error = problem.error
            return (
                advise(error)
                if isinstance(error, UnresolvableHintError)
                else "Name the class of the event, or a union of such classes."
            )
        case UnresolvableHintError() if not problem.name:
            return "Correct the type hint, so that Python can evaluate it."
        case Ambiguous():
            selectors = [f"{candidate.selector!r}" for candidate in problem.candidates]
            return (
                f"Mark one {type_name(problem.type)} with primary=True, name the parameter {' or '.join(selectors)}, "
                f"or select one by name: Annotated[{type_name(problem.type)}, Named({selectors[0]})]."
            )
        case Cycle():
            names = ", ".join(f"{definition.name!r}" for definition in problem.definitions)
            lazy = type_name(problem.definitions[0].provides)
            return f"Remove one dependency from the cycle {names}, or receive one lazily: Lazy[{lazy}]."
        case WiderScope():
            return (
                f'Receive Lazy[{type_name(problem.needed.provides)}], or give {problem.asker.name!r} scope="request".'
            )
        case DuplicateName():
            return f'Rename one of them: name="{problem.first.name}_2".'
        case UnresolvableHintError():
            return f"Import {problem.name!r} in {problem.module} outside of `if TYPE_CHECKING:`."
        case InvalidSourceError():
            return "Change the sources in Application(sources=[…])."


def _describe_missing(problem: Missing) -> str:
    lines = [f"{_describe_requirement(problem)}, and no component provides it."]
    if problem.qualifier:
        lines = [f"{_describe_requirement(problem)} by the name {problem.qualifier!r}, and there is none of that name."]
        if problem.names:
            lines.append(f"  Components of that type: {', '.join(problem.names)}")
    lines += [f"  {miss}." for miss in problem.near_misses]
    if problem.ruled_out:
        lines.append("  These would have provided it:")
        lines += [f"    - {entry.subject}  did not match: {entry.reason}" for entry in problem.ruled_out]
    return "\n".join(lines)


def _advise_missing(problem: Missing) -> str:
    name = type_name(problem.type) if problem.type is not None else "value"
    if is_plain_value(problem.type):
        return (
            f"{name} is not a type that can be wired. Configure the value in a ConfigProperties class and take that, "
            f"or give parameter {problem.parameter!r} a type hint of your own, or a default."
        )
    remedies = [remedy for entry in problem.ruled_out for remedy in entry.remedies]
    if problem.near_misses:
        remedies.append("change the component that is named above")
    if problem.qualifier and problem.names:
        remedies.append(f"use one of the names that exist: {', '.join(problem.names)}")
    starter = KNOWN_STARTERS.get(_find_section(problem.type))
    if starter and not problem.ruled_out:
        remedies.append(install_command(starter))
    remedies.append(f"give a {name} of your own in Application(sources=[…])")
    text = ", or ".join(dict.fromkeys(remedies))
    return text[0].upper() + text[1:] + "."


def _find_section(wanted: Any) -> str:
    """Return the configuration section of the package that defines a type. It is empty for types of other projects."""
    package, _, rest = getattr(wanted, "__module__", "").partition(".")
    package_name = rest.partition(".")[0]
    return {"olap": "schemas", "web": "server"}.get(package_name, package_name) if package == "app_framework" else ""


def _describe_requirement(problem: Missing | Ambiguous | UnusableHint) -> str:
    parameter = f" (parameter {problem.parameter!r})" if problem.parameter else ""
    return f"{problem.asker} ({problem.place}) requires {written(problem.type)}{parameter}"


def _describe_owner(owner: str | None) -> str:
    return f"  (auto-configuration {owner!r})" if owner else ""


def _draw_cycle(problem: Cycle) -> str:
    names: Sequence[str] = [f"{definition.name}  {definition.origin}" for definition in problem.definitions]
    lines = ["these components form a dependency cycle:", "", "  ┌─────┐"]
    for index, name in enumerate(names):
        if index:
            lines.append("  ↑     ↓")
        lines.append(f"  |  {name}")
    return "\n".join([*lines, "  └─────┘"])


def written(parameter_type: Any) -> str:
    """Return a type as messages show it: with its module, unless it is built in."""
    if isinstance(parameter_type, type) and parameter_type.__module__ != "builtins":
        return f"{parameter_type.__module__}.{parameter_type.__qualname__}"
    return "an untyped value" if parameter_type is None else type_name(parameter_type)
