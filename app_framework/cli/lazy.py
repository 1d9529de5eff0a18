"""Groups of commands, and commands that are imported when they are invoked."""

from __future__ import annotations

import importlib
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from typing import Any

import click

from app_framework.errors import did_you_mean, near_matches


class CommandGroup(click.Group):
    """A group that lists its commands in their order, suggests similar names, and by default prints its help."""

    def __init__(self, name: str | None = None, **settings: Any) -> None:
        super().__init__(name, invoke_without_command=True, callback=_show_help_without_command, **settings)

    def list_commands(self, ctx: click.Context) -> list[str]:
        """Return the names in the order of their definition."""
        return list(self.commands)

    def resolve_command(
        self, ctx: click.Context, args: list[str]
    ) -> tuple[str | None, click.Command | None, list[str]]:
        """Return the command at the start of the arguments, or raise an error with similar names."""
        name = args[0]
        known = self.list_commands(ctx)
        if name not in known and not name.startswith("-") and not ctx.resilient_parsing:
            near = did_you_mean(near_matches(name, known))
            raise click.UsageError(f"There is no command '{name}'. {near}".rstrip(), ctx)
        return super().resolve_command(ctx, args)

    def format_commands(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        """Write each command with the first line of its help."""
        with formatter.section("Commands"):
            formatter.write_dl(list(self.help_lines()))

    def help_lines(self) -> Iterator[tuple[str, str]]:
        """Yield name and description of each command."""
        return ((name, (command.help or "").partition("\n")[0]) for name, command in self.commands.items())


@dataclass(frozen=True, slots=True)
class LazyCommand:
    """A command that is not imported yet."""

    home: str  # the module with the object `command`, relative to this package: ``.commands.run``
    help: str  # its line in the list of commands, equal to the first line of its own help

    def load(self) -> click.Command:
        """Import the command."""
        found: click.Command = importlib.import_module(self.home, __package__).command
        return found


class LazyGroup(CommandGroup):
    """A group whose commands are imported when they are invoked. Its help needs no imports."""

    def __init__(self, name: str | None = None, *, table: Mapping[str, LazyCommand], **settings: Any) -> None:
        super().__init__(name, **settings)
        self.table = table

    def list_commands(self, ctx: click.Context) -> list[str]:
        """Return the names in the order of the table, which has the first needed commands first."""
        return list(self.table)

    def get_command(self, ctx: click.Context, cmd_name: str) -> click.Command | None:
        """Import and return a command, or return None if there is none with this name."""
        found = self.table.get(cmd_name)
        return found.load() if found else None

    def help_lines(self) -> Iterator[tuple[str, str]]:
        """Yield name and description of each command from the table."""
        return ((name, lazy.help) for name, lazy in self.table.items())


def _show_help_without_command(**_: object) -> None:
    context = click.get_current_context()
    if context.invoked_subcommand is None:
        click.echo(context.get_help())
