"""The program `af`, with the table of its commands and the handling of their errors.

A new command needs a module in `commands/` with a click command called ``command``, and a line in COMMANDS.
"""

from __future__ import annotations

import io
import sys
from collections.abc import Iterator, Sequence
from typing import TYPE_CHECKING, Any, NoReturn

import click

from app_framework._internal.installation import COMMANDS_GROUP
from app_framework.cli.lazy import LazyCommand, LazyGroup
from app_framework.cli.output import colour

if TYPE_CHECKING:
    from importlib.metadata import EntryPoint

COMMANDS = {
    "open": LazyCommand(".commands.open", "Open data files as a pivot table in the browser."),
    "run": LazyCommand(".commands.run", "Run one node in the foreground."),
    "exec": LazyCommand(".commands.exec", "Run a command of the application, without starting a node."),
    "node": LazyCommand(".commands.node", "Run cluster nodes."),
    "witness": LazyCommand(".commands.witness", "Run a witness, a node that votes but stores no data."),
    "cluster": LazyCommand(".commands.cluster", "Inspect and manage a running cluster."),
    "files": LazyCommand(".commands.files", "Preview how a file will be read, without loading it."),
    "cubes": LazyCommand(".commands.cubes", "List the cubes of a running node, or describe one."),
    "query": LazyCommand(".commands.query", "Query a cube of a running node."),
    "verify": LazyCommand(".commands.verify", "Compare the answers of cubes with their rows."),
    "mcp": LazyCommand(".commands.mcp", "Let an assistant on this machine read the cubes of a node."),
    "shell": LazyCommand(".commands.shell", "Open an interactive shell on a node and its cluster."),
    "backup": LazyCommand(".commands.backup", "Back up a running node or cluster, or list its backups."),
    "restore": LazyCommand(".commands.restore", "Restore backups at ADDRESS into a running node or cluster."),
    "tasks": LazyCommand(".commands.tasks", "Manage tasks that send documents to other systems and tables."),
    "streams": LazyCommand(".commands.streams", "List and dismiss the messages that tables have rejected."),
    "messages": LazyCommand(".commands.messages", "List waiting events, and retry or discard dead letters."),
    "migrate": LazyCommand(".commands.migrate", "Apply, create and check relational database migrations."),
    "engines": LazyCommand(".commands.engines", "Check external query engines, such as PostgreSQL."),
    "login": LazyCommand(".commands.login", "Log in to NODE with your browser."),
    "logout": LazyCommand(".commands.logout", "Log out of NODE."),
    "security": LazyCommand(".commands.security", "Generate password hashes and secrets, and explain access rules."),
    "new": LazyCommand(".commands.new", "Create a project."),
    "config": LazyCommand(".commands.config", "Check, show and explain the configuration."),
    "conditions": LazyCommand(".commands.conditions", "Show the auto-configuration report without starting."),
    "starters": LazyCommand(".commands.starters", "List the installed starters and why each is on or off."),
    "doctor": LazyCommand(".commands.doctor", "Check this installation and machine for problems."),
}

EPILOG = """\
Any setting can be passed as an option: af run --server.port=0. Shell completion: eval "$(_AF_COMPLETE=bash_source af)",
zsh and fish likewise.\
"""


class Program(LazyGroup):
    """The root of all commands.

    Data is written to standard output, messages to standard error. Errors are messages without a traceback. Starters
    can add commands. They are searched only when the program's own are not enough.
    """

    def list_commands(self, ctx: click.Context) -> list[str]:
        """Return the names of the program's commands, and then those of starters."""
        return [*self.table, *(point.name for point in _find_entry_points() if point.name not in self.table)]

    def resolve_command(
        self, ctx: click.Context, args: list[str]
    ) -> tuple[str | None, click.Command | None, list[str]]:
        """Return the command at the start of the arguments."""
        if args[0] in self.table:
            return click.Group.resolve_command(self, ctx, args)
        return super().resolve_command(ctx, args)

    def get_command(self, ctx: click.Context, cmd_name: str) -> click.Command | None:
        """Import and return a command, or return None if there is none with this name."""
        if cmd_name in self.table:
            return super().get_command(ctx, cmd_name)
        return next((_load(point) for point in _find_entry_points() if point.name == cmd_name), None)

    def help_lines(self) -> Iterator[tuple[str, str]]:
        """Yield name and description of each command. One of a starter that cannot be used has the reason instead."""
        from app_framework.cli.failures import CommandError

        yield from super().help_lines()
        for point in _find_entry_points():
            try:
                if point.name in self.table:
                    raise CommandError("af has a command with this name.", "")
                yield point.name, (_load(point).help or "").partition("\n")[0]
            except CommandError as error:
                yield point.name, f"Not available: {error.description}"

    def main(
        self,
        args: Sequence[str] | None = None,
        prog_name: str | None = None,
        complete_var: str | None = None,
        standalone_mode: bool = True,
        **extra: Any,
    ) -> NoReturn:
        """Run a command, and exit with 0, with 1 if it fails, or with 2 for wrong usage."""
        given = list(sys.argv[1:] if args is None else args)
        extra.setdefault("color", colour())
        if isinstance(sys.stdout, io.TextIOWrapper) and sys.stdout.errors == "strict":
            sys.stdout.reconfigure(errors="backslashreplace")  # for characters that the locale does not have
        try:
            code = super().main(given, prog_name, complete_var, standalone_mode=False, **extra)
        except Exception as error:  # every error becomes a message with a solution
            from app_framework.cli.failures import report

            code = report(error, debug="--debug" in given)
        sys.exit(code)


def _find_entry_points() -> list[EntryPoint]:
    """Return the commands that installed starters announce."""
    from importlib.metadata import entry_points

    return sorted(entry_points(group=COMMANDS_GROUP), key=lambda point: point.name)


def _load(point: EntryPoint) -> click.Command:
    from app_framework.cli.failures import CommandError

    try:
        found = point.load()
    except Exception as error:  # a starter's module may raise anything while it is imported
        reason = f"{type(error).__name__}: {error}"
    else:
        if isinstance(found, click.Command):
            return found
        reason = "it is not a click command"
    owner = point.dist.name if point.dist else point.value
    raise CommandError(f"{point.value} cannot be loaded: {reason}.", f"Report it to the author of {owner}.")


def _show_version(context: click.Context, _: click.Parameter, wanted: bool) -> None:
    if wanted and not context.resilient_parsing:
        import platform

        from app_framework import __version__

        click.echo(f"app-framework {__version__} (Python {platform.python_version()})")
        context.exit()


program = Program(
    "af",
    table=COMMANDS,
    help="Run and inspect applications built from an application.yml, installed starters and your own components.",
    epilog=EPILOG,
    context_settings={"help_option_names": ["-h", "--help"], "max_content_width": 110},
    params=[
        click.Option(
            ["--version"],
            is_flag=True,
            is_eager=True,
            expose_value=False,
            callback=_show_version,
            help="Show the version and exit.",
        )
    ],
)
