"""`af conditions`: the components that would be created, with the reasons."""

from __future__ import annotations

import click

from app_framework.cli.output import as_json
from app_framework.cli.selection import TAKES_SETTINGS, Selection, selecting


@click.command("conditions", **TAKES_SETTINGS)
@selecting()
@click.option("-o", "--output", type=click.Choice(["text", "json"]), default="text", help="Output format.")
def command(selection: Selection, output: str) -> None:
    """Show the auto-configuration report without starting.

    Conditions are evaluated as in `af run`, but no components are created.
    """
    context = selection.prepared()
    conditions = context.conditions
    redactor = context.redactor()
    if output == "json":
        click.echo(as_json(redactor.mask_value(conditions.to_json())))
    else:
        click.echo(redactor.mask(conditions.to_text()), nl=False)
