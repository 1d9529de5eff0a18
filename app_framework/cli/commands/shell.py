"""`af shell`: an interactive shell for a cluster. Its commands come from `-c`, standard input or a terminal."""

from __future__ import annotations

import signal
import sys
from collections.abc import Callable, Iterable
from pathlib import Path

import click

from app_framework.cli.cluster_call import cluster_call
from app_framework.cli.connection import Connection, connecting
from app_framework.cli.failures import report
from app_framework.cli.output import OUTPUT, say
from app_framework.cli.shell.interpreter import COMMANDS, ExitShellError, Shell

FAILED = 1


@click.command("shell")
@connecting
@click.option(
    "-c", "--command", "commands", metavar="COMMAND", multiple=True, help="Run this command and exit. Can be repeated."
)
@OUTPUT
@click.option("--debug", is_flag=True, help="Show tracebacks on errors.")
def command(connection: Connection, commands: tuple[str, ...], output: str, debug: bool) -> None:
    """Open an interactive shell on a node and its cluster.

    Without -c it reads lines from standard input; `help` lists the commands. If a command from -c or standard input
    fails, the rest are skipped and the exit code is 1.
    """
    shell = Shell(connection, json=output == "json")
    try:
        if commands or not sys.stdin.isatty():
            code = _run_all(shell, commands or sys.stdin, debug=debug)
        else:
            code = _run_interactively(shell, debug=debug)
    finally:
        shell.close()
    raise click.exceptions.Exit(code)


def _run_all(shell: Shell, lines: Iterable[str], *, debug: bool) -> int:
    """Run commands until one fails."""
    for line in lines:
        try:
            _run(shell, line)
        except ExitShellError:
            return 0
        except BrokenPipeError:  # the program that reads the output has ended
            raise
        except Exception as error:
            report(error, debug=debug)
            return FAILED
    return 0


def _run_interactively(shell: Shell, *, debug: bool) -> int:
    """Run commands from a terminal until the user leaves. Errors are printed and do not exit the shell."""
    signal.signal(signal.SIGINT, signal.default_int_handler)  # Ctrl+C cancels the command, not the shell
    read = _reader(shell)
    say("Type `help` for help, `exit` or Ctrl+D to quit.")
    while True:
        try:
            _run(shell, read())
        except ExitShellError, EOFError:
            return 0
        except KeyboardInterrupt:
            continue
        except Exception as error:
            report(error, debug=debug)


def _run(shell: Shell, line: str) -> None:
    with cluster_call():
        for printed in shell.run(line):
            click.echo(printed)


def _reader(shell: Shell) -> Callable[[], str]:
    """Return a function that reads the next line, with history and completion if the library for them is installed."""
    try:
        from prompt_toolkit import PromptSession
        from prompt_toolkit.completion import NestedCompleter
        from prompt_toolkit.history import FileHistory, History, InMemoryHistory
    except ModuleNotFoundError:
        return lambda: input(_format_prompt(shell))
    try:
        history: History = FileHistory(str(_create_history_file()))
    except OSError:  # the user may have no home folder, as in a container
        history = InMemoryHistory()
    session: PromptSession[str] = PromptSession(
        completer=NestedCompleter.from_nested_dict(_list_command_words()), history=history
    )
    return lambda: session.prompt(_format_prompt(shell))


def _format_prompt(shell: Shell) -> str:
    return f"{shell.place or 'af'}> "


def _list_command_words() -> dict[str, dict[str, None] | None]:
    """Return the first words of all commands, each with its possible second words."""
    found: dict[str, dict[str, None] | None] = {}
    for shell_command in COMMANDS:
        first, *more = shell_command.words
        second = found.setdefault(first, {} if more else None)
        if more and second is not None:
            second[more[0]] = None
    return found


def _create_history_file() -> Path:
    """Return a history file that only this user can read, because it may contain data."""
    from app_framework._internal.system.user_folders import find_user_folder

    folder = find_user_folder("state")
    folder.mkdir(mode=0o700, parents=True, exist_ok=True)
    path = folder / "shell_history"
    path.touch(mode=0o600, exist_ok=True)
    return path
