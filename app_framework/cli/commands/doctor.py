"""`af doctor`: checks of the installation, the current folder and the machine."""

from __future__ import annotations

import sys
import textwrap
from collections.abc import Iterable, Iterator

import click

from app_framework.cli.checks import Finding, Severity
from app_framework.cli.output import Tone, toned
from app_framework.cli.selection import TAKES_SETTINGS, Selection, selecting
from app_framework.client.text import terminal_width

INDENT = " " * 22
"""The indentation that aligns further lines with the first message."""

ROOM_MIN = 40
_TONES: dict[Severity, Tone] = {Severity.OK: "green", Severity.WARN: "yellow", Severity.FAIL: "red"}


@click.command("doctor", **TAKES_SETTINGS)
@selecting()
def command(selection: Selection) -> None:
    """Check this installation and machine for problems.

    Each line is one check: ok, warn or fail. Each warning and failure comes with a suggested fix. Exit code 1 if a
    check fails, which means that a node cannot run.
    """
    failed = 0
    for finding in _collect_findings(selection):
        failed += finding.level is Severity.FAIL
        for line in _lines(finding, terminal_width() or sys.maxsize):
            click.echo(line)
    if failed:
        click.echo(f"\nA node cannot run here: {failed} {'check fails' if failed == 1 else 'checks fail'}.")
    raise click.exceptions.Exit(1 if failed else 0)


def _collect_findings(selection: Selection) -> Iterator[Finding]:
    from app_framework.cli.checks import clock_finding, installation_findings, node_findings, time_zone_finding

    yield from installation_findings()
    yield from node_findings(selection)
    yield clock_finding()
    yield time_zone_finding()


def _lines(finding: Finding, width: int) -> Iterable[str]:
    """Yield the lines of one check, with its message and, below it, the suggested fix."""
    message, *more = _wrap_text(finding.message, width)
    yield f"{toned(finding.level.value.ljust(4), _TONES[finding.level])}  {finding.subject:<15} {message}".rstrip()
    yield from (INDENT + line for line in more)
    for fix in finding.fix.splitlines():
        yield from (INDENT + line for line in _wrap_text(f"→ {fix.strip().removeprefix('- ')}", width))


def _wrap_text(text: str, width: int) -> Iterable[str]:
    """Yield the lines of a text, which are wrapped if they are too long for a terminal."""
    text_width = max(width - len(INDENT), ROOM_MIN)
    for line in filter(str.strip, text.splitlines()):
        yield from textwrap.wrap(line.strip(), text_width, subsequent_indent="  ", break_on_hyphens=False)
