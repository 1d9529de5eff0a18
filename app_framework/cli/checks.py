"""The checks of `af doctor`: the installation, the node that would start here, and the machine."""

from __future__ import annotations

import importlib
import importlib.metadata
import os
import platform
import shutil
import sys
import time
import tomllib
import zoneinfo
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from datetime import UTC, datetime
from enum import Enum
from importlib.metadata import Distribution, PackageNotFoundError, packages_distributions, version
from pathlib import Path
from typing import TYPE_CHECKING
from urllib.parse import unquote, urlsplit

import app_framework
from app_framework import __version__
from app_framework._internal.files.disk import nearest_existing
from app_framework._internal.installation import ENTRY_POINT_GROUP, FRAMEWORK, install_command, source_of
from app_framework._internal.system.machine import file_system
from app_framework._internal.system.terminal import quote_argument
from app_framework.cli.failures import CommandError

if TYPE_CHECKING:
    from packaging.requirements import Requirement

    from app_framework.boot import ApplicationContext, Environment
    from app_framework.boot.starters import Installed
    from app_framework.cli.selection import Selection


NETWORK_DISKS = {"nfs", "nfs4", "cifs", "smb3", "smbfs", "9p", "afs", "ceph", "glusterfs", "beegfs", "lustre", "gpfs"}
NETWORK_DISKS |= {"ocfs2", "gcsfuse", "s3fs", "sshfs", "rclone"}
"""File systems that several machines use over a network, as Linux names them."""


class Severity(Enum):
    """The severity of a finding: no problem, a probable mistake, or a problem that keeps a node from running."""

    OK = "ok"
    WARN = "warn"
    FAIL = "fail"


@dataclass(frozen=True, slots=True)
class Finding:
    """One line in the report of `af doctor`."""

    level: Severity  # the severity
    subject: str  # the thing that was checked
    message: str  # the result of the check
    fix: str = ""  # the way to solve the problem; empty if there is none


def ok(subject: str, message: str) -> Finding:
    """Return a finding without a problem."""
    return Finding(Severity.OK, subject, message)


def warn(subject: str, message: str, fix: str) -> Finding:
    """Return a finding about a probable mistake."""
    return Finding(Severity.WARN, subject, message, fix)


def fail(subject: str, message: str, fix: str) -> Finding:
    """Return a finding about a problem that would keep a node from running."""
    return Finding(Severity.FAIL, subject, message, fix)


def normalized(distribution: Distribution) -> str:
    """Return the name of a distribution in the normalised form of package indexes."""
    return (distribution.metadata["Name"] or "").lower().replace("_", "-").replace(".", "-")


def ours(distribution: Distribution) -> bool:
    """Return whether a distribution is the framework, one of its starters, or a starter of a third party."""
    name = normalized(distribution)
    if name == FRAMEWORK or name.startswith(f"{FRAMEWORK}-starter-"):
        return True
    return any(point.group == ENTRY_POINT_GROUP for point in distribution.entry_points)


def editable_folder(distribution: Distribution) -> Path | None:
    """Return the source folder of a distribution that was installed with ``pip install -e``."""
    facts = source_of(distribution)
    url = urlsplit(str(facts.get("url", "")))
    editable = facts.get("dir_info", {}).get("editable", False)
    return Path(unquote(url.path)) if editable and url.scheme == "file" else None


def installation_findings() -> Iterator[Finding]:
    """Check all installed distributions."""
    found = list(importlib.metadata.distributions())
    own = [distribution for distribution in found if ours(distribution)]
    yield ok("python", f"{platform.python_version()} at {sys.executable}")
    yield framework_finding(own)
    yield from stale_findings(own)
    yield from duplicate_findings(own)
    yield from starter_findings(found)
    yield from library_findings(own)


def framework_finding(own: Iterable[Distribution]) -> Finding:
    """Check whether the running code is the installed code."""
    installed = next((distribution.version for distribution in own if normalized(distribution) == FRAMEWORK), None)
    if installed is None:
        return warn(
            FRAMEWORK,
            f"{__version__} runs from a folder and is not installed",
            f"Install it: {install_command(FRAMEWORK)}",
        )
    if installed != __version__:
        return fail(
            FRAMEWORK,
            f"the code says {__version__}, but version {installed} is installed",
            f"Reinstall it: {install_command(FRAMEWORK, '--force-reinstall', '--no-deps')}",
        )
    return ok(FRAMEWORK, installed)


def stale_findings(own: Iterable[Distribution]) -> Iterator[Finding]:
    """Check whether a pyproject.toml has changed since its editable installation, which copied its entry points."""
    for distribution in own:
        folder = editable_folder(distribution)
        changed = _find_changes(distribution, folder / "pyproject.toml") if folder else []
        if folder and changed:
            yield fail(
                distribution.metadata["Name"],
                f"its pyproject.toml was changed after it was installed: {', '.join(changed)}",
                f"Reinstall it: pip install --no-deps -e {quote_argument(folder)}",
            )


def duplicate_findings(own: Iterable[Distribution]) -> Iterator[Finding]:
    """Check whether a distribution of the framework is installed twice. Python silently uses the first one."""
    places: dict[str, dict[str, str]] = {}
    for distribution in own:
        places.setdefault(normalized(distribution), {})[str(distribution.locate_file(""))] = distribution.version
    for name, found in places.items():
        if len(found) > 1:
            used, *others = (f"{version} in {place}" for place, version in found.items())
            text = f"installed {len(found)} times: {used} is used, not {', '.join(others)}"
            yield warn(name, text, f"pip uninstall {name}, until one is left.")


def starter_findings(found: Iterable[Distribution]) -> Iterator[Finding]:
    """Check whether every starter can be imported, and is made for this version of the framework."""
    from app_framework.boot.starters import StarterError, discover_starters

    try:
        installed: Installed = discover_starters(found)
    except StarterError as error:
        for problem in error.problems:
            yield fail("starter", f"{problem.distribution} {problem.version}: {problem.message}", problem.action)
        return
    for starter in installed.starters:
        yield ok("starter", f"{starter.distribution} {starter.version} configures {', '.join(starter.ids)}")
    if not installed.starters:
        text = "none installed, so this installation can query nodes but not run one"
        yield warn("starter", text, f"To run nodes: {install_command('app-framework-starter-server')}")


def _find_changes(distribution: Distribution, path: Path) -> list[str]:
    try:
        project = tomllib.loads(path.read_text(encoding="utf-8"))["project"]
    except (OSError, tomllib.TOMLDecodeError, KeyError) as error:
        return [f"{path} cannot be read ({type(error).__name__})"]
    written = project.get("entry-points", {}).get(ENTRY_POINT_GROUP, {})
    known = {point.name: point.value for point in distribution.entry_points if point.group == ENTRY_POINT_GROUP}
    names = sorted(name for name in written.keys() | known.keys() if written.get(name) != known.get(name))
    changed = [f"auto-configuration {name}" for name in names]
    if project.get("version", distribution.version) != distribution.version:
        changed.insert(0, f"version {distribution.version} is now {project['version']}")
    return changed


def library_findings(own: Iterable[Distribution]) -> Iterator[Finding]:
    """Check each library once, even if several starters need it. All libraries without a problem share one line.

    Args:
        own: the installed distributions of the framework and its starters.
    """
    by_name = {normalized(distribution): distribution for distribution in own}
    wanted: dict[str, tuple[Requirement, list[str]]] = {}
    for name, distribution in by_name.items():
        try:
            for requirement in _list_requirements(distribution, "", by_name.get(FRAMEWORK)):
                wanted.setdefault(str(requirement), (requirement, []))[1].append(name)
        except ValueError as error:
            remedy = f"Report it to the author of {name}, or pip uninstall {name}."
            yield fail("library", f"{name} has an invalid requirement: {error}", remedy)
    modules = _map_modules()
    fine: dict[str, str] = {}
    for text, (requirement, needed_by) in wanted.items():
        problem = _find_problem(requirement, modules)
        if problem:
            yield fail("library", f"{problem} (needed by {', '.join(needed_by)})", install_command(text))
        else:
            fine[requirement.name] = f"{requirement.name} {version(requirement.name)}"
    if fine:
        yield ok("libraries", ", ".join(fine[name] for name in sorted(fine)))


def _list_requirements(wanting: Distribution, extra: str, framework: Distribution | None) -> Iterator[Requirement]:
    """Yield the requirements of a distribution on this machine, including those of the framework's extras."""
    from packaging.requirements import Requirement

    for text in wanting.requires or ():
        requirement = Requirement(text)
        if requirement.marker and not requirement.marker.evaluate({"extra": extra}):
            continue
        if requirement.name.lower() != FRAMEWORK:
            requirement.marker = None
            yield requirement
        elif framework is not None:
            for inner in sorted(requirement.extras):
                yield from _list_requirements(framework, inner, framework)


def _find_problem(requirement: Requirement, modules: dict[str, str]) -> str:
    """Return the problem of a library, or an empty text."""
    try:
        found = version(requirement.name)
    except PackageNotFoundError:
        return f"{requirement.name} is not installed"
    if not requirement.specifier.contains(found, prereleases=True):
        return f"{requirement.name} {found} is installed, but {requirement.specifier} is needed"
    try:
        importlib.import_module(modules[requirement.name.lower()])
    except KeyError:
        return ""  # nothing to import, for example a distribution that only has requirements
    except Exception as error:  # a compiled library may fail in any way on the wrong machine
        return f"{requirement.name} {found} cannot be imported: {type(error).__name__}: {error}"
    return ""


def _map_modules() -> dict[str, str]:
    """Return a module to import for each distribution: the one with the same name, or else its first public one."""
    found: dict[str, str] = {}
    for module, distributions in sorted(packages_distributions().items()):
        for name in (spelling.lower() for spelling in distributions):
            if module == name.replace("-", "_") or (not module.startswith("_") and name not in found):
                found[name] = module
    return found


GIB = 1024**3
DISK_FREE_WARN_BYTES = GIB
DISK_FREE_FAIL_BYTES = GIB // 10


def node_findings(selection: Selection) -> Iterator[Finding]:
    """Check everything that `af run` with the same arguments would need."""
    try:
        context = selection.prepared()
    except CommandError as error:
        yield fail("configuration", error.description, error.action)
        return
    yield configuration_finding(context.environment)
    if "web" in context.conditions and context.conditions["web"].matched:
        yield from port_findings(context)
    folder = data_folder(context)
    yield writable_finding(folder)
    yield disk_finding(folder, shutil.disk_usage(nearest_existing(folder)).free)
    yield from network_disk_findings({"app.data-dir": folder, "database.path": _find_database_file(context)})


def configuration_finding(environment: Environment) -> Finding:
    """Check whether the configuration is valid and has no probable mistakes."""
    files = [source.name for source in environment.sources if source.root.origin.path]
    if environment.warnings:
        listed = "\n".join(str(problem) for problem in environment.warnings)
        actions = "\n".join(dict.fromkeys(problem.action for problem in environment.warnings if problem.action))
        return warn("configuration", listed, actions)
    return ok("configuration", f"valid: {', '.join(files)}" if files else "no application.yml here, defaults only")


def port_findings(context: ApplicationContext) -> Iterator[Finding]:
    """Check whether the ports of the web server are free."""
    from app_framework.web.errors import AddressUnavailableError, PortInUseError
    from app_framework.web.properties import ManagementServerProperties, ServerProperties
    from app_framework.web.serving.server import MANAGEMENT_SECTION, bind

    server = context.environment.bind(ServerProperties)
    management = context.environment.bind(ManagementServerProperties).beside(server)
    listeners = {"server": (server.address, server.port), **({MANAGEMENT_SECTION: management} if management else {})}
    for section, (address, port) in listeners.items():
        if not server.enabled or port == 0:
            continue
        try:
            bind(address, port, section).close()
            yield ok(f"{section}.port", f"{port} is free")
        except (AddressUnavailableError, PortInUseError) as error:
            yield fail(
                f"{section}.port", str(error), f"Stop the process that uses it, or pick a free port: --{section}.port=0"
            )


def data_folder(context: ApplicationContext) -> Path:
    """Return the data folder of the node."""
    from app_framework.boot.config.app_properties import AppProperties

    return context.environment.bind(AppProperties).data_dir


def writable_finding(folder: Path) -> Finding:
    """Check whether this user may write to a folder."""
    existing = nearest_existing(folder)
    if not existing.is_dir():
        return fail("app.data-dir", f"{existing} is a file, not a folder", "Choose a folder: --app.data-dir=…")
    if not os.access(existing, os.W_OK | os.X_OK):
        return fail("app.data-dir", f"{existing} is not writable", "Choose another: --app.data-dir=…")
    return ok("app.data-dir", str(folder) if existing == folder else f"{folder} can be created")


def disk_finding(folder: Path, free_bytes: int) -> Finding:
    """Check whether there is enough free disk space."""
    text = f"{free_bytes / GIB:.1f} GiB free for {folder}"
    hint = "Free some space, or choose another disk: --app.data-dir=…"
    if free_bytes < DISK_FREE_FAIL_BYTES:
        return fail("disk", text, hint)
    return warn("disk", text, hint) if free_bytes < DISK_FREE_WARN_BYTES else ok("disk", text)


def network_disk_findings(places: Mapping[str, Path | None], root: Path = Path("/")) -> Iterator[Finding]:
    """Warn of data on network disks, by the property that has the path. Their locks and syncs can lose data."""
    for name, path in places.items():
        kind = file_system(path, root) if path is not None else ""
        if kind.removeprefix("fuse.") in NETWORK_DISKS:
            hint = "Choose a local disk, or one that only this machine mounts, such as a block volume."
            yield warn(name, f"{path} is on a network disk ({kind}), where databases can be damaged", hint)


def _find_database_file(context: ApplicationContext) -> Path | None:
    if "database" not in context.conditions or not context.conditions["database"].matched:
        return None
    from app_framework.database.properties import DatabaseProperties

    path = context.environment.bind(DatabaseProperties).path
    return path if isinstance(path, Path) else None


def clock_finding(now_s: float | None = None, written: Path = Path(app_framework.__file__)) -> Finding:
    """Check whether the clock is later than the framework's own files.

    A clock that is wrong makes versions and certificates invalid.

    Args:
        now_s: the time to check, in seconds since 1970; by default the current time.
        written: a file that was certainly written earlier.
    """
    now_s = time.time() if now_s is None else now_s
    shown = datetime.fromtimestamp(now_s, UTC).isoformat(timespec="seconds").replace("+00:00", "Z")
    if now_s < written.stat().st_mtime:
        return fail("clock", f"{shown} is before the framework was installed here", "Set the clock; use NTP.")
    return ok("clock", shown)


def time_zone_finding(zone: str | None = None) -> Finding:
    """Check whether the time zone exists. An unknown one would silently be used as UTC.

    Args:
        zone: the value of the variable TZ; by default that of this process.
    """
    zone = os.environ.get("TZ", "") if zone is None else zone
    name = zone.removeprefix(":")
    if name and not name.startswith("/"):
        try:
            zoneinfo.ZoneInfo(name)
        except zoneinfo.ZoneInfoNotFoundError, ValueError, OSError:  # the name of a folder is an OSError
            text = f"TZ={zone} is not in the time zone database"
            return warn("time zone", text, "Use a name such as TZ=Europe/Paris, or unset TZ.")
    return ok("time zone", name or time.tzname[0])
