"""`af starters`: the installed starters, with their state and the reason for it."""

from __future__ import annotations

from typing import TYPE_CHECKING

import click

from app_framework._internal.installation import install_command
from app_framework.cli.failures import NotPreparedError
from app_framework.cli.output import OUTPUT, as_json, say, table
from app_framework.cli.selection import TAKES_SETTINGS, Selection, prepare, selecting

if TYPE_CHECKING:
    from app_framework.boot import ApplicationContext


@click.command("starters", **TAKES_SETTINGS)
@selecting()
@OUTPUT
def command(selection: Selection, output: str) -> None:
    """List the installed starters and why each is on or off.

    If the application would not start, the reason follows the list.
    """
    context = selection.context()
    failure = _try_prepare(context)
    found = _describe_starters(context)
    if output == "json":
        click.echo(as_json(found))
    elif found:
        click.echo(table(_HEADS, [_row(starter) for starter in found]))
    if not found and failure is None:
        say(f"No starter is installed. For a complete server: {install_command('app-framework-starter-server')}")
    if failure is not None:
        raise failure


_HEADS = ("NAME", "VERSION", "STATE", "CONFIGURES", "WHY")


def _try_prepare(context: ApplicationContext) -> NotPreparedError | None:
    try:
        prepare(context)
    except NotPreparedError as error:
        return error
    return None


def _describe_starters(context: ApplicationContext) -> list[dict[str, object]]:
    """Return the facts about each starter. State and reason are missing if the application failed too early."""
    decided = bool(context.conditions.entries)
    return [
        {
            "name": starter.distribution,
            "version": starter.version,
            "state": ("on" if line.on else "off") if decided else None,
            "reason": line.reason if decided else None,
            "autoConfigurations": list(starter.ids),
        }
        for starter, line in zip(context.installed.starters, context.starter_lines(), strict=True)
    ]


def _row(starter: dict[str, object]) -> list[str]:
    ids = starter["autoConfigurations"]
    assert isinstance(ids, list)
    facts = [starter["name"], starter["version"], starter["state"], ", ".join(ids), starter["reason"]]
    return [str(fact or "-") for fact in facts]
