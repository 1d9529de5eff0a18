"""`af config`: commands that read the configuration without starting the application."""

from __future__ import annotations

import json
import sys
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING

import click

from app_framework._internal.attributes import read_variables
from app_framework.cli.failures import CommandError, NotPreparedError
from app_framework.cli.lazy import CommandGroup
from app_framework.cli.output import OUTPUT, as_json, say, table, toned
from app_framework.cli.schema_file import schema_text, write_schema
from app_framework.cli.selection import MAIN_MODULE, TAKES_SETTINGS, Selection, selecting
from app_framework.cli.setting_tree import setting_tree, to_yaml, unknown_key, without_secrets

if TYPE_CHECKING:
    from app_framework.boot import ApplicationContext, Environment
    from app_framework.boot.config.environment import Setting

command = CommandGroup("config", help="Check, show and explain the configuration.")


@command.command("check", **TAKES_SETTINGS)
@selecting(suggests_main=False)
@click.option(
    "--data",
    is_flag=True,
    help="Make a dry run of the start on a copy of the stored data, and show what it would do to each table.",
)
def check(selection: Selection, data: bool) -> None:
    """Validate the configuration and the component graph.

    Exit code 0 when the application would get as far as creating its components, otherwise 1, with a list of all
    problems. Data files must exist, but are not opened, so a missing column is only reported at startup.
    The application is the one that pyproject.toml names, or else that of main.py, unless you name another one.

    With --data, it also loads the tables and builds the cubes, and changes nothing. It shows what the start would
    create, keep, rename, convert, reload, lose or refuse. The exit code is 1 if the start would be refused.
    Tables and cubes over a database that the start would migrate first are reported as not checked.
    """
    selection = _select_main(selection)
    context = selection.checked()
    for line in _summarize_configuration(context):
        click.echo(line)
    advised = (f"{problem}. {problem.action}" for problem in context.environment.warnings)
    for problem in (*advised, *context.wiring.warnings):
        say(f"{toned('warning', 'yellow')}: {problem}")
    if data and (unchecked := _show_dry_run(selection, context)):
        click.echo(f"{toned('not checked', 'yellow')}: {', '.join(unchecked)}. The start may still be refused")
    else:
        click.echo(toned("ok", "green"))


def _select_main(selection: Selection) -> Selection:
    """Select the application of `main.py` if none is named. A `main.py` without one is another program."""
    if not selection.overlooks_main:
        return selection
    from app_framework.boot import Application

    with_main = replace(selection, target=MAIN_MODULE)
    try:
        with_main.application()
    except CommandError:
        module = sys.modules.get(MAIN_MODULE)
        if module is None or any(isinstance(value, Application) for value in read_variables(module).values()):
            raise
        say(f"{MAIN_MODULE}.py has no Application, so only the configuration is checked.")
        return selection
    return with_main


def _show_dry_run(selection: Selection, context: ApplicationContext) -> list[str]:
    """Print what the start would do to each table, and return the tables and cubes that only the start can judge.

    Raises:
        CommandError: the start would be refused, or the stored data cannot be compared now.
    """
    if "database" not in context.conditions or not context.conditions["database"].matched:
        click.echo("the application has no analytic database")
        return []
    from app_framework.cli.dry_run import DryRun  # needs the starter database

    application = selection.application()
    try:
        with application.open(selection.settings, config=selection.config, profiles=selection.profiles) as components:
            prediction = DryRun(context, components).predict()
    except CommandError:
        raise
    except Exception as error:  # the application can explain every error
        raise NotPreparedError(context.failure(error), context.redactor()) from error
    mask = context.redactor().mask
    if prediction.steps:
        rows = [[step.table, step.action, mask(step.detail)] for step in prediction.steps]
        click.echo(table(["TABLE", "ACTION", "DETAIL"], rows))
    for warning in prediction.warnings:
        say(f"{toned('warning', 'yellow')}: {mask(warning)}")
    if prediction.refusal is not None:
        click.echo("The start would be refused, and would change no table.")
        raise NotPreparedError(context.failure(prediction.refusal), context.redactor()) from prediction.refusal
    return prediction.unchecked


def _summarize_configuration(context: ApplicationContext) -> Iterator[str]:
    environment = context.environment
    yield f"profiles: {', '.join(environment.active_profiles) or f'none, so {_default(environment)}'}"
    yield "sources, highest precedence first:"
    yield from (f"  {name}" for name in context.source_names() or ["defaults only"])


def _default(environment: Environment) -> str:
    return ", ".join(environment.default_profiles)


@command.command("show", **TAKES_SETTINGS)
@selecting("[PREFIX]")
@click.option("--only-set", is_flag=True, help="Hide default values.")
@click.option("-o", "--output", type=click.Choice(["yaml", "json"]), default="yaml", help="Output format.")
def show(selection: Selection, word: str | None, only_set: bool, output: str) -> None:
    """Show the effective values and where each one is set.

    PREFIX is a section or a key, such as server or server.port. Secrets are masked.
    """
    environment = selection.environment()
    found = environment.effective(defaults=not only_set)
    shown = {key: setting for key, setting in found.items() if word is None or _is_part(key, word)}
    if word and not shown and not any(_is_part(key, word) for key in environment.effective(defaults=True)):
        raise unknown_key(word, environment)
    shown = dict(zip(shown, without_secrets(environment, shown.values()), strict=True))
    _echo_document(to_yaml(setting_tree(shown)) if output == "yaml" else as_json(_plain(shown)))


def _echo_document(text: str) -> None:
    """Print YAML or JSON. A file or a program gets it as UTF-8 if the locale lacks some of its characters."""
    try:
        text.encode(sys.stdout.encoding or "utf-8")
    except UnicodeEncodeError:
        click.echo(text if sys.stdout.isatty() else text.encode(errors="backslashreplace"))
    else:
        click.echo(text)


def _is_part(key: str, prefix: str) -> bool:
    return key == prefix or key.startswith((f"{prefix}.", f"{prefix}["))


def _plain(settings: dict[str, Setting]) -> dict[str, object]:
    return {key: {"value": setting.value, "origin": str(setting.origin)} for key, setting in settings.items()}


@command.command("explain", **TAKES_SETTINGS)
@selecting("KEY")
@OUTPUT
def explain(selection: Selection, word: str | None, output: str) -> None:
    """Show every source that sets a key, highest precedence first.

    KEY is written with dots, such as server.port. The last line is the default; secrets are masked.
    """
    from app_framework.boot.config.environment import UnknownPropertyError

    if word is None:
        raise click.UsageError("Specify a key, such as server.port.", click.get_current_context())
    environment = selection.environment()
    try:
        settings = without_secrets(environment, environment.explain(word))
    except UnknownPropertyError as error:
        raise unknown_key(word, environment) from error
    if output == "json":
        click.echo(as_json([{"value": s.value, "origin": str(s.origin), "winner": s.winner} for s in settings]))
        return
    rows = [["*" if setting.winner else "", _text(setting.value), str(setting.origin)] for setting in settings]
    click.echo(table(["", "VALUE", "ORIGIN"], rows) if rows else "it is not set and has no default")


def _text(value: object) -> str:
    return value if isinstance(value, str) and value.strip() else json.dumps(value, ensure_ascii=False, default=str)


_SCHEMA_HELP = """Write the JSON Schema of application.yml.

It covers every installed starter. An editor with the YAML language server completes and checks the file when its first
line is:

\b
  # yaml-language-server: $schema=./.app/application.schema.json
"""


@command.command("schema", help=_SCHEMA_HELP, **TAKES_SETTINGS)
@selecting()
@click.option(
    "--output",
    metavar="FILE",
    type=click.Path(path_type=Path, dir_okay=False),
    help="Output file. Default: standard output.",
)
def schema(selection: Selection, output: Path | None) -> None:
    """Write the schema to standard output or to a file."""
    environment = selection.environment()
    if output is None:
        click.echo(schema_text(environment))
        return
    write_schema(environment, output)
    say(f"written: {output}")
