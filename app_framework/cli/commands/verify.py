"""`af verify`: results of random cube queries, compared with naive statements over their rows."""

from __future__ import annotations

import json
import time
from collections.abc import Iterator
from http import HTTPStatus
from typing import TYPE_CHECKING, Any
from urllib.parse import quote

import click

from app_framework._internal.text.progress import progress
from app_framework.cli.cluster_call import cluster_call, problem_of
from app_framework.cli.completion import complete_cube
from app_framework.cli.connection import Connection, connecting
from app_framework.cli.output import DEBUG, as_json

if TYPE_CHECKING:
    from app_framework.client import Client, ProblemError

MORE_S = 120.0
"""The time for copying the rows, and for finding the smallest query that differs."""

DIFFERENT, NOTHING_COMPARED = 1, 2
"""The exit codes if a result differs, and if a cube has nothing that can be compared or has failed."""


def _seconds(context: click.Context, option: click.Parameter, text: str) -> float:
    from app_framework._internal.text.durations import parse_duration

    try:
        return parse_duration(text).total_seconds()
    except ValueError as error:
        raise click.BadParameter(f"{text!r} is not a time such as 60s or 5m.", context, option) from error


@click.command("verify", epilog="Example: af verify flights --for 60s --seed 7")
@click.argument("cube", required=False, shell_complete=complete_cube)
@connecting
@click.option(
    "--for", "seconds", metavar="TIME", default="60s", callback=_seconds, help="The time for each cube; 60s unless set."
)
@click.option("--seed", type=click.IntRange(min=0), default=1, help="Decides the questions; 1 unless set.")
@click.option("-o", "--output", type=click.Choice(["text", "json"]), default="text", help="Output format.")
@DEBUG
def command(connection: Connection, cube: str | None, seconds: float, seed: int, output: str) -> None:
    """Compare the answers of cubes with their rows.

    The node runs random queries as usual, and a second time with one naive SQL statement over the rows. Without
    CUBE, it verifies all cubes. If a result differs, the smallest such query is shown, and the exit code is 1.
    """
    reports = []
    with cluster_call(), connection.client() as client:
        names = [cube] if cube is not None else _cubes(client)
        for name in names:
            with progress(f"Verifying {name}"):
                reports.append(_report(client, name, seconds, seed))
            if output == "text":
                click.echo(reports[-1]["text"])
    if output == "json":
        click.echo(as_json(reports))
    if any(report["difference"] for report in reports):
        raise SystemExit(DIFFERENT)
    if not all(report["answers"] for report in reports):
        raise SystemExit(NOTHING_COMPARED)


def _cubes(client: Client) -> Iterator[str]:
    from app_framework.client.description import cubes_in

    return (cube["name"] for cube in cubes_in(client.cubes.discovery()))


def _report(client: Client, cube: str, seconds: float, seed: int) -> dict[str, Any]:
    path = f"/cubes/{quote(cube, safe='')}/verify"
    start_s = time.monotonic()
    try:
        response = client.post(path, {"seconds": seconds, "seed": seed}, timeout_s=seconds + MORE_S)
    except Exception as error:
        problem = problem_of(error)
        if problem is None or not _concerns_one_cube(problem):
            raise
        reason = "the time ran out"
        if problem.code != "TIMEOUT":
            reason = f"the node failed with status {problem.status}: {str(problem).rstrip('.')}"
        empty = {
            "cube": cube,
            "seed": seed,
            "answers": 0,
            "seconds": round(time.monotonic() - start_s, 1),
            "advice": [],
            "difference": None,
        }
        return {**empty, "notChecked": {cube: reason}, "text": f"{cube}: not verified, because {reason}."}
    report: dict[str, Any] = json.loads(response)
    return report


def _concerns_one_cube(problem: ProblemError) -> bool:
    """Return whether the other cubes can still be verified. A node that is busy, or refuses the user, refuses all."""
    is_failure = problem.status >= HTTPStatus.INTERNAL_SERVER_ERROR
    return problem.code == "TIMEOUT" or (is_failure and problem.code not in ("OVERLOADED", "NO_QUORUM"))
