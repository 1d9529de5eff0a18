"""The options of commands that need an application and its configuration.

@click.command(**TAKES_SETTINGS)
@selecting()
def command(selection: Selection) -> None: ...
"""

from __future__ import annotations

import contextlib
import functools
import itertools
import os
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass, replace
from pathlib import Path
from typing import TYPE_CHECKING, Any

import click

from app_framework.cli.failures import CommandError, NotPreparedError
from app_framework.cli.project_file import ENTRY, read_project_target
from app_framework.errors import did_you_mean, near_matches

if TYPE_CHECKING:
    from app_framework.boot import Application, ApplicationContext, Environment

TAKES_SETTINGS: dict[str, Any] = {"context_settings": {"ignore_unknown_options": True}}
"""Settings of click commands that accept configuration such as ``--server.port=0`` as additional arguments."""


_ENV_FILE = "--app.env-file"
MAIN_MODULE = "main"


@dataclass(frozen=True, slots=True)
class Selection:
    """The application and the configuration that a command line selects."""

    # ``MODULE:app``; None for an application from only the files in the current folder and the installed starters
    target: str | None = None
    settings: tuple[str, ...] = ()  # the arguments ``--KEY=VALUE``
    config: Path | None = None  # a file or folder to use instead of the default locations
    profiles: tuple[str, ...] = ()  # the profiles to activate
    debug: bool = False  # whether to print tracebacks
    is_of_project: bool = False  # whether `pyproject.toml` names the target, and not the command line

    @property
    def overlooks_main(self) -> bool:
        """Whether the current folder has a `main.py`, although no application is named."""
        return self.target is None and Path(f"{MAIN_MODULE}.py").is_file()

    def suggest_main(self) -> str:
        """Return a sentence that suggests `main:app` if the command overlooks it, or else an empty text."""
        if not self.overlooks_main:
            return ""
        return f"{MAIN_MODULE}.py is not loaded. To use its application, add {MAIN_MODULE}:app to the command."

    def application(self) -> Application:
        """Return the application.

        Raises:
            CommandError: if `target` does not name an application.
        """
        from app_framework.cli.target import find_application, search_first

        if "APP_ENV_FILE" in os.environ or any(setting.startswith(_ENV_FILE) for setting in self.settings):
            from app_framework.boot import Environment

            # The module may read variables while it is imported.
            Environment.from_process(arguments=self.settings).export_file_variables()
        if self.target is None:
            from app_framework.boot import Application

            # A measure can name a Python function in a module beside the application.yml.
            if self.config is not None:
                search_first((self.config if self.config.is_dir() else self.config.parent).absolute())
            search_first(Path.cwd())
            return Application("application")
        try:
            return find_application(self.target, Path.cwd())
        except CommandError as error:
            if self.is_of_project:
                error.action = f"{error.action}\nThe name {self.target} is that of {ENTRY}."
            raise

    def context(self) -> ApplicationContext:
        """Return the application before any auto-configuration decisions."""
        return self.application().context(self.settings, config=self.config, profiles=self.profiles)

    def prepared(self) -> ApplicationContext:
        """Return the application with all decisions made and no component created.

        Raises:
            NotPreparedError: if the application would not start; the error has the reason.
        """
        context = self.context()
        prepare(context)
        return context

    def checked(self) -> ApplicationContext:
        """Return the prepared application after the checks of its starters.

        Raises:
            NotPreparedError: if the application would not start; the error has the reason.
        """
        context = self.context()
        prepare(context, lambda prepared: prepared.check())
        return context

    def environment(self) -> Environment:
        """Return the configuration, even if the components of the application do not fit together.

        Raises:
            NotPreparedError: if the configuration or a starter is invalid.
        """
        from app_framework.boot import WiringError

        context = self.context()
        try:
            prepare(context)
        except NotPreparedError as error:
            if not isinstance(error.failure.error, WiringError):
                raise
        return context.environment


def prepare(context: ApplicationContext, work: Callable[[ApplicationContext], None] | None = None) -> None:
    """Make all decisions about an application, but create no component.

    Args:
        context: the application.
        work: a function to call instead of only preparing the application.

    Raises:
        NotPreparedError: if the application would not start; the error has the reason.
    """
    try:
        context.prepare()
        if work is not None:
            work(context)
    except Exception as error:  # the application can explain every error
        raise NotPreparedError(context.failure(error), context.redactor()) from error


def selecting(
    word: str | None = None, *, suggests_main: bool = True, has_application: bool = True
) -> Callable[[Callable[..., None]], Callable[..., None]]:
    """Add the application and configuration options to a command, which receives them as one `Selection`.

    Args:
        word: the name of an additional argument, such as ``KEY``. An argument with a colon is always the application.
        suggests_main: whether errors suggest `main:app`; not for a command that uses it anyway, or never.
        has_application: whether the application of `pyproject.toml` is used if none is named.
    """

    def decorate(function: Callable[..., None]) -> Callable[..., None]:
        @functools.wraps(function)
        def selected(
            *,
            words: tuple[str, ...],
            config: Path | None,
            env_file: tuple[str, ...],
            profile: tuple[str, ...],
            debug: bool,
            **others: Any,
        ) -> None:
            target, extra, settings = _split_arguments(words, takes_word=word is not None)
            if env_file:
                settings = (*settings, f"{_ENV_FILE}={','.join(env_file)}")
            profiles = tuple(name.strip() for option in profile for name in option.split(",") if name.strip())
            selection = Selection(target, settings, config, profiles, debug)
            if target is None and has_application and (named := read_project_target()) is not None:
                selection = replace(selection, target=named, is_of_project=True)
            try:
                function(selection, **({"word": extra} if word else {}), **others)
            except CommandError as error:
                if suggests_main and selection.overlooks_main:
                    error.action = f"{selection.suggest_main()}\n{error.action}"
                raise

        shown = "[MODULE:app] " + (f"{word} " if word else "") + "[--KEY=VALUE]..."
        for option in reversed((click.argument("words", nargs=-1, type=click.UNPROCESSED, metavar=shown), *_OPTIONS)):
            selected = option(selected)
        return selected

    return decorate


_OPTIONS = (
    click.option(
        "--config",
        metavar="FILE-or-DIR",
        type=click.Path(path_type=Path),
        help="Configuration to use instead of ./application.yml and ./config/.",
    ),
    click.option(
        "--env-file",
        metavar="FILE",
        multiple=True,
        help="File with environment variables, such as .env. Can be repeated. The process environment "
        "takes precedence.",
    ),
    click.option(
        "--profile", metavar="P", multiple=True, help="Profiles to activate, separated by commas. Can be repeated."
    ),
    click.option("--debug", is_flag=True, help="Show tracebacks on errors."),
)


def _split_arguments(words: Iterable[str], *, takes_word: bool) -> tuple[str | None, str | None, tuple[str, ...]]:
    """Return the application, the additional argument, and the settings from the arguments."""
    names, settings = split_settings(words)
    target = next((name for name in names if ":" in name or not takes_word), None)
    others = [name for name in names if name is not target]
    word = others.pop(0) if takes_word and others else None
    if others:
        raise click.UsageError(f"'{others[0]}' was not expected.", click.get_current_context())
    return target, word, settings


def split_settings(words: Iterable[str]) -> tuple[list[str], tuple[str, ...]]:
    """Return the arguments that are no settings, and the settings ``--KEY=VALUE``."""
    given = list(words)
    _refuse_separate_values(given)
    settings = tuple(word for word in given if word.startswith("-"))
    _refuse_unknown_options(settings)
    return [word for word in given if not word.startswith("-")], settings


def _refuse_separate_values(given: list[str]) -> None:
    """Refuse ``--server.port 0``, which would set the port to "true" and run an application called 0."""
    for before, word in itertools.pairwise(given):
        flag = before.startswith("--") and "." in before and "=" not in before
        if flag and not word.startswith("-") and ":" not in word:
            text = f"A setting is written with an equals sign: {before}={word}"
            raise click.UsageError(text, click.get_current_context())


def _refuse_unknown_options(settings: Iterable[str]) -> None:
    """Refuse options that are neither names with dots nor whole sections.

    Names with dots are checked with the configuration.
    """
    context = click.get_current_context()
    for setting in settings:
        name, equals, value = setting.removeprefix("--").partition("=")
        if not setting.startswith("--") or not name:
            raise click.UsageError(f"There is no option '{setting}'.", context)
        if "." not in name and "[" not in name and not (equals and _is_section(name)):
            near = [*(f"--{option}" for option in near_matches(name, _list_own_options(context)))]
            near += [f"--{key}={value or '…'}" for key in _find_similar_settings(name)]
            raise click.UsageError(f"There is no option '--{name}'. {did_you_mean(near)}".rstrip(), context)


def _list_own_options(context: click.Context) -> Iterator[str]:
    for parameter in context.command.params:
        yield from (option.removeprefix("--") for option in parameter.opts if option.startswith("--"))


def _is_section(name: str) -> bool:
    return any(name == key.partition(".")[0] for key in _list_known_settings())


def _find_similar_settings(name: str) -> list[str]:
    """Return similar sections, and settings whose last part is similar: ``--prot`` may mean ``server.port``."""
    from app_framework.boot.config.property_source import edit_distance

    known = _list_known_settings()
    slips = 1 if len(name) < 6 else 2
    sections = dict.fromkeys(key.partition(".")[0] for key in known)
    similar = [key for key in (*sections, *known) if edit_distance(name, key.rpartition(".")[2], slips) <= slips]
    return sorted(similar, key=lambda key: key.count("."))[:3]


def _list_known_settings() -> list[str]:
    """Return every key that the installed starters define. This is slow and only needed for unknown options."""
    context = Selection().context()
    with contextlib.suppress(NotPreparedError):
        prepare(context)
    return list(context.environment.effective(defaults=True))
