"""The framework's own failure analyzers. Starters add theirs with `@failure_analyzer`."""

from __future__ import annotations

import errno
import os
from pathlib import Path

from app_framework._internal.files.disk import LostFileError, advise_on_disk, is_full, with_free_space
from app_framework.boot.config.app_properties import AppProperties
from app_framework.boot.config.environment import Environment
from app_framework.boot.config.errors import ConfigurationError, advise, describe
from app_framework.boot.failure import Analyzer, FailureAnalysis, describe_error
from app_framework.boot.graph.assembly import UnknownExclusionError
from app_framework.boot.graph.container import NodeOnlyError
from app_framework.boot.graph.ordering import AutoConfigurationCycleError
from app_framework.boot.graph.sources import InvalidSourceError
from app_framework.boot.graph.wiring import NoSuchComponentError
from app_framework.boot.graph.wiring_problems import WiringError, advise as advise_problem, describe_problem
from app_framework.boot.lifecycle import ComponentCreationError, StartTimeoutError
from app_framework.boot.origin import locate
from app_framework.boot.starters import StarterError
from app_framework.errors import UserError


def configuration_failure(error: ConfigurationError) -> FailureAnalysis:
    """Explain errors in YAML syntax, keys, sections, values, placeholders and imports."""
    return FailureAnalysis(describe(error.problems), advise(error.problems))


def starter_failure(error: StarterError) -> FailureAnalysis:
    """Explain a starter that cannot be imported, needs another framework version, or shares its id with another one."""
    lines = [f"starter {p.distribution} {p.version}: {p.message}" for p in error.problems]
    return FailureAnalysis("\n".join(lines), "\n".join(dict.fromkeys(p.action for p in error.problems)))


def wiring_failure(error: WiringError) -> FailureAnalysis:
    """Explain missing, ambiguous and cyclic components, unresolvable type hints and duplicate names."""
    descriptions = [describe_problem(problem) for problem in error.problems]
    actions = dict.fromkeys(advise_problem(problem) for problem in error.problems)
    return FailureAnalysis("\n\n".join(descriptions), "\n".join(actions))


def ordering_failure(error: AutoConfigurationCycleError) -> FailureAnalysis:
    """Explain auto-configurations that each require to come before the other."""
    return FailureAnalysis(
        f"{error}.",
        f"Exclude one of them: app.autoconfigure.exclude: [{error.ids[0]}], and inform its author.",
    )


def exclusion_failure(error: UnknownExclusionError, environment: object) -> FailureAnalysis:
    """Explain an excluded auto-configuration that does not exist."""
    origin = getattr(environment, "origin", lambda _: None)("app.autoconfigure.exclude")
    place = f"{origin}: " if origin else ""
    return FailureAnalysis(f"{place}{error}", "Correct the id, or remove it from the list (af starters lists them).")


def creation_failure(error: ComponentCreationError) -> FailureAnalysis:
    """Explain an error of a factory or a start method for which there is no more specific analyzer."""
    cause = error.__cause__
    return FailureAnalysis(
        f"{error}: {describe_error(cause)}" if cause is not None else f"{error}.",
        "Fix the error above. Run with --debug for the full traceback.",
    )


def start_timeout_failure(error: StartTimeoutError) -> FailureAnalysis:
    """Explain a start that timed out, with the tree of waiting components.

    The component that was created last is not always the cause: there may just have been no time left for it.
    """
    tree = "\n".join(f"  {line}" for line in error.pending)
    slow = next(
        (definition for definition, seconds in error.slowest if seconds > error.timeout_s / 2), error.definition
    )
    slowest = "\n".join(
        f"  {definition.name}  {seconds:.1f} s  {definition.origin}" for definition, seconds in error.slowest
    )
    return FailureAnalysis(
        f"The application did not start within {error.timeout_s:g} s (app.lifecycle.start-timeout). "
        f"Still pending:\n\n{tree}" + (f"\n\nSlowest steps:\n\n{slowest}" if slow is not error.definition else ""),
        f"See what {slow.name!r} waits for at {slow.origin}, or allow more time: app.lifecycle.start-timeout.",
    )


def full_disk_failure(error: Exception, environment: Environment) -> FailureAnalysis | None:
    """Explain a full disk, whatever could not be written to it. A node has a reserve, which others may have used up."""
    if not is_full(error):
        return None
    folder = environment.bind(AppProperties).data_dir.absolute()
    file = getattr(error, "filename", None)
    place = f"for {file}" if file else f"on the disk of {folder}"
    return FailureAnalysis(
        f"There is no space {place}: {with_free_space(str(error), folder)}.",
        f"Free up space on this disk and restart. The data in {folder} is unchanged.",
    )


def read_only_failure(error: OSError) -> FailureAnalysis | None:
    """Explain a file or folder that cannot be written, because of its disk or its permissions."""
    if error.errno not in (errno.EROFS, errno.EACCES) or not isinstance(error.filename, str | Path):
        return None
    path = Path(error.filename)
    is_unreadable = os.access(path, os.F_OK) and not os.access(path, os.R_OK)
    if is_unreadable or not (advice := advise_on_disk(path)):
        return None
    return FailureAnalysis(f"{path} cannot be opened: {error.strerror}.", f"{advice}. The data is unchanged.")


def lost_file_failure(error: LostFileError) -> FailureAnalysis:
    """Explain how to restore a lost file, or to begin without it."""
    return FailureAnalysis(error.description, error.action)


def invalid_source_failure(error: InvalidSourceError) -> FailureAnalysis:
    """Explain a source of an application that is of an unsupported kind."""
    return FailureAnalysis(f"{error}.", f"Change it at {locate(error.source)}, or in Application(sources=[…]).")


def no_such_component_failure(error: NoSuchComponentError) -> FailureAnalysis:
    """Explain a look-up by a type or name that no single component matches."""
    return FailureAnalysis(f"{error}.", "Use a type that is provided: /actuator/beans and af conditions list all.")


def node_only_failure(error: NodeOnlyError) -> FailureAnalysis:
    """Explain how a script, job or command reaches what only a node has."""
    return FailureAnalysis(
        f"The {error}. Scripts, jobs and commands do not open its ports and files.",
        "Ask the running node with app_framework.client: connect(address) for cubes and tables, DocumentStore for "
        "documents.\nA messenger needs messaging.type: nats and nats.servers.\n"
        "If this work does not use the component, receive it as Lazy[…].",
    )


def user_failure(error: UserError) -> FailureAnalysis:
    """Explain a user error by its own message, which is complete."""
    return FailureAnalysis(str(error), "Fix it and restart.")


CORE_ANALYZERS: tuple[Analyzer, ...] = (
    configuration_failure,
    starter_failure,
    wiring_failure,
    ordering_failure,
    exclusion_failure,
    start_timeout_failure,
    full_disk_failure,
    read_only_failure,
    lost_file_failure,
    invalid_source_failure,
    no_such_component_failure,
    node_only_failure,
    user_failure,
    creation_failure,
)
