"""Finds starters: installed distributions that announce auto-configurations by entry point.

A starter that cannot be imported, requires another framework version, or uses the id of another starter stops the
start. The message has the distribution's name and the remedy.
"""

from __future__ import annotations

import importlib.metadata
import os
import re
import time
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from pkgutil import resolve_name

from app_framework._internal.installation import ENTRY_POINT_GROUP, install_command
from app_framework._internal.recent import RecentValues
from app_framework.boot.decorators import AutoConfigurationMarker, marker_of
from app_framework.errors import FrameworkError

_NAMES_FRAMEWORK = re.compile(r"app[-_.]+framework(?![\w.-])", re.IGNORECASE)

_FEATURES = frozenset(
    {
        "company-login",
        "database",
        "distribution",
        "engines",
        "feeds",
        "login",
        "mcp",
        "messaging",
        "nats",
        "olap",
        "security",
        "web",
    }
)
"""Included auto-configurations that users know by name, so they are listed and selected like announced ones.

Any other one, such as the routes of cubes, counts as a part of the auto-configuration that includes it.
"""


@dataclass(frozen=True, slots=True)
class Starter:
    """An installed distribution with at least one auto-configuration."""

    distribution: str  # its name, ``app-framework-starter-olap``
    version: str  # its installed version
    ids: tuple[str, ...]  # the auto-configurations that it announces, and the features that these include
    summary: str = ""  # its one-line description
    requires: str = ""  # the framework versions that it requires, ``>=0.1,<0.2``; empty if it does not say

    @property
    def short_name(self) -> str:
        """The short name of the starter: ``olap`` for ``app-framework-starter-olap``."""
        return self.distribution.removeprefix("app-framework-starter-")


@dataclass(frozen=True, slots=True)
class AutoConfiguration:
    """An auto-configuration class whose conditions have not been evaluated yet."""

    id: str  # the name that ``before``, ``after`` and ``exclude`` use
    target: type  # the class
    mark: AutoConfigurationMarker  # the arguments of its decorator
    distributions: tuple[str, ...] = ()  # the distributions that announce it; none for the framework's own


@dataclass(frozen=True, slots=True)
class StarterProblem:
    """One error in an installed starter."""

    distribution: str
    version: str
    message: str
    action: str


class StarterError(FrameworkError):
    """Raised when installed starters cannot be used."""

    def __init__(self, problems: Sequence[StarterProblem]) -> None:
        self.problems = tuple(problems)
        super().__init__(self.problems)

    def __str__(self) -> str:
        return "\n".join(f"{p.distribution} {p.version}: {p.message}" for p in self.problems)


@dataclass(frozen=True, slots=True)
class Installed:
    """The installed starters and their auto-configurations."""

    starters: tuple[Starter, ...] = ()
    auto_configurations: tuple[AutoConfiguration, ...] = ()


def discover_starters(distributions: Iterable[importlib.metadata.Distribution] | None = None) -> Installed:
    """Read all installed starters.

    Args:
        distributions: the distributions to search; all installed ones when None.

    Returns:
        The starters and their auto-configurations. Each id appears once, even if several distributions announce it.

    Raises:
        StarterError: with every broken, incompatible or conflicting starter.
    """
    announced = _collect_announcements(importlib.metadata.distributions() if distributions is None else distributions)
    starters = [starter for starter, _ in announced]
    problems = list(_find_incompatible(starters))
    loaded = {entry.name: _load(entry, owners, problems) for entry, owners in _group_by_id(announced, problems)}
    if problems:
        raise StarterError(problems)
    found = {name: configurations[0] for name, configurations in loaded.items()}
    targets = {configuration.target for configuration in found.values()}
    for feature in (
        configuration for group in loaded.values() for configuration in group if configuration.target not in targets
    ):
        if (other := found.setdefault(feature.id, feature)).target is not feature.target:
            raise StarterError([_describe_taken_id(other, feature, starters)])
    return Installed(
        tuple(_add_features(starter, loaded) for starter in starters), tuple(found[id_] for id_ in sorted(found))
    )


def auto_configuration_of(
    target: type, name: str | None = None, distributions: Sequence[str] = ()
) -> AutoConfiguration:
    """Return the auto-configuration of a decorated class.

    Raises:
        TypeError: when the class has no `@auto_configuration`.
    """
    marker = marker_of(target, AutoConfigurationMarker)
    if marker is None:
        raise TypeError(f"{target.__module__}.{target.__qualname__} is not marked with @auto_configuration")
    return AutoConfiguration(name or marker.id, target, marker, tuple(distributions))


def with_included(found: Iterable[AutoConfiguration]) -> tuple[AutoConfiguration, ...]:
    """Return auto-configurations and all that they include, directly or not. None is included twice."""
    configurations = list(found)
    known = {configuration.target for configuration in configurations}
    for including in configurations:
        for target in map(resolve_name, including.mark.includes):
            if target not in known:
                known.add(target)
                configurations.append(auto_configuration_of(target, distributions=including.distributions))
    return tuple(configurations)


_EntryPoint = importlib.metadata.EntryPoint
_Announcement = tuple[Starter, tuple[_EntryPoint, ...]]

_READ = RecentValues[tuple[object, ...], tuple[_Announcement, ...]](1_024)
"""The announcement of each distribution, if it has one, by the state of its files."""

_SETTLED_NS = 2_000_000_000


def _collect_announcements(distributions: Iterable[importlib.metadata.Distribution]) -> list[_Announcement]:
    """Return the starters with their entry points. If two distributions have the same name, Python uses the first."""
    found: dict[str, _Announcement] = {}
    for distribution in distributions:
        for starter, points in _find_announcement(distribution):
            found.setdefault(starter.distribution.lower().replace("_", "-"), (starter, points))
    return [found[name] for name in sorted(found)]


def _find_announcement(distribution: importlib.metadata.Distribution) -> tuple[_Announcement, ...]:
    """Return the announcement of a distribution, if it has one. Its files are read again only if they have changed."""
    folder = getattr(distribution, "_path", None)
    if type(distribution) is not importlib.metadata.PathDistribution or not isinstance(folder, Path):
        return _read_announcement(distribution)
    points = _read_file_state(f"{folder}/entry_points.txt")
    if points is None:
        return ()
    metadata = _read_file_state(f"{folder}/METADATA")
    # An egg has other files. A file that was just written may change again within the same tick of its timestamp.
    if metadata is None or time.time_ns() - max(points[-1], metadata[-1]) < _SETTLED_NS:
        return _read_announcement(distribution)
    key = (str(folder), points, metadata)
    known = _READ.get(key)
    return _READ.keep(key, _read_announcement(distribution)) if known is None else known


def _read_file_state(file: str) -> tuple[int, ...] | None:
    try:
        found = os.stat(file)  # noqa: PTH116 - a `Path` for each distribution takes longer than the call
    except OSError:
        return None
    return found.st_ino, found.st_size, found.st_ctime_ns, found.st_mtime_ns


def _read_announcement(distribution: importlib.metadata.Distribution) -> tuple[_Announcement, ...]:
    if ENTRY_POINT_GROUP not in (distribution.read_text("entry_points.txt") or ""):
        return ()
    points = tuple(point for point in distribution.entry_points if point.group == ENTRY_POINT_GROUP)
    metadata = distribution.metadata  # parsed at every access
    starter = Starter(
        distribution=metadata["Name"],
        version=metadata["Version"],
        ids=tuple(sorted(point.name for point in points)),
        summary=str(metadata.json.get("summary", "")),
        requires=_find_framework_requirement(distribution.requires or ()),
    )
    return ((starter, points),) if points else ()


def _find_framework_requirement(requirements: Iterable[str]) -> str:
    """Return the range of framework versions that a starter requires, or the whole requirement if it is invalid."""
    from packaging.requirements import Requirement

    for text in filter(_NAMES_FRAMEWORK.match, requirements):  # others need not be valid, and parsing takes time
        try:
            requirement = Requirement(text)
            applies = requirement.marker is None or requirement.marker.evaluate({"extra": ""})
        except ValueError:
            return text
        if applies and requirement.specifier:
            return ",".join(sorted(map(str, requirement.specifier), reverse=True))  # the lower bound first
    return ""


def _find_incompatible(starters: Iterable[Starter]) -> Iterator[StarterProblem]:
    from packaging.specifiers import InvalidSpecifier, SpecifierSet

    from app_framework import __version__ as installed

    for starter in starters:
        name = starter.distribution
        try:
            if SpecifierSet(starter.requires).contains(installed, prereleases=True):
                continue
            message = f"it was built for app-framework {starter.requires}, but {installed} is installed"
            remedy = f"Install a version of {name} for app-framework {installed}: {install_command(name, '--upgrade')}"
        except InvalidSpecifier:
            message = f"its requirement {starter.requires!r} is not valid"
            remedy = f"Report it to the author of {name}, or pip uninstall {name}."
        yield StarterProblem(name, starter.version, message, remedy)


def _group_by_id(
    announced: Iterable[_Announcement], problems: list[StarterProblem]
) -> list[tuple[_EntryPoint, list[Starter]]]:
    """Group the entry points by id. One class may be announced twice, but two classes must not have the same id."""
    grouped: dict[str, tuple[_EntryPoint, list[Starter]]] = {}
    for starter, points in announced:
        for point in points:
            first, owners = grouped.setdefault(point.name, (point, []))
            if first.value != point.value and not _name_same_class(first, point):
                problems.append(_describe_clash(point, starter, first, owners[0]))
            owners.append(starter)
    return [grouped[name] for name in sorted(grouped)]


def _name_same_class(one: _EntryPoint, other: _EntryPoint) -> bool:
    """Return whether two entry points lead to one class, as the old and the new name of a moved class do."""
    try:
        return one.load() is other.load()
    except Exception:  # a starter's module may raise anything while it is imported
        return False


def _describe_clash(point: _EntryPoint, starter: Starter, first: _EntryPoint, owner: Starter) -> StarterProblem:
    return StarterProblem(
        starter.distribution,
        starter.version,
        f"it announces the auto-configuration {point.name!r} ({point.value}), "
        f"and so does {owner.distribution} {owner.version} ({first.value})",
        f"Uninstall one of the two: pip uninstall {starter.distribution}, "
        f"or pip uninstall {owner.distribution}. Two starters cannot share one id.",
    )


def _describe_taken_id(
    auto: AutoConfiguration, feature: AutoConfiguration, starters: Iterable[Starter]
) -> StarterProblem:
    starter = next(candidate for candidate in starters if candidate.distribution in auto.distributions)
    return StarterProblem(
        starter.distribution,
        starter.version,
        f"it has the auto-configuration {auto.id!r}, and {feature.distributions[0]} includes another one with this id",
        f"Uninstall it: pip uninstall {starter.distribution}. Two starters cannot share one id.",
    )


def _load(point: _EntryPoint, owners: Sequence[Starter], problems: list[StarterProblem]) -> list[AutoConfiguration]:
    """Return the auto-configuration of an entry point, followed by the features that it includes."""
    name = owners[0].distribution
    try:
        target = point.load()
        if isinstance(target, type) and marker_of(target, AutoConfigurationMarker) is not None:
            auto = auto_configuration_of(target, point.name, [owner.distribution for owner in owners])
            return [auto, *filter(_is_feature, with_included([auto])[1:])]
    except Exception as error:  # a starter's module may raise anything while it is imported
        missing = error.name if isinstance(error, ModuleNotFoundError) else None
        message = f"its module {point.module!r} cannot be imported: {type(error).__name__}: {error}"
        remedy = f"Install what it needs, or uninstall it: {install_command(name)}, or pip uninstall {name}."
        if missing and not missing.startswith("app_framework"):
            remedy = f"Module {missing!r} is not installed: {install_command(name)}, or pip uninstall {name}."
    else:
        message = f"{point.value!r} is not a class marked with @auto_configuration"
        remedy = f"Report it to the author of {name}, or pip uninstall {name}."
    problems.append(StarterProblem(name, owners[0].version, message, remedy))
    return []


def _add_features(starter: Starter, loaded: dict[str, list[AutoConfiguration]]) -> Starter:
    ids = tuple(sorted({configuration.id for name in starter.ids for configuration in loaded[name]}))
    return starter if ids == starter.ids else replace(starter, ids=ids)


def _is_feature(auto: AutoConfiguration) -> bool:
    return auto.id in _FEATURES and auto.target.__module__.startswith("app_framework.")
