"""`af tasks`: shows and changes the tasks that continuously process the documents of a database."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from typing import IO, Any

import click

from app_framework._internal.text.json_text import parse
from app_framework.cli.cluster_call import CommandRefusedError, cluster_call, problem_of
from app_framework.cli.connection import Connection, connecting
from app_framework.cli.failures import CommandError
from app_framework.cli.lazy import CommandGroup
from app_framework.cli.output import DEBUG, OUTPUT, as_json, say, table

HELP = """Manage tasks that send documents to other systems and tables.

Exit codes: 0 done, 1 refused, 2 no quorum, 3 unreachable.
"""
HEADS = ("TASK", "KIND", "STATE", "NODE", "WAITING", "LAST RUN", "NEXT RUN", "REASON")
STATUS_FIELDS = ("name", "kind", "documents", "lastRun")
"""The fields of a response that do not belong to the definition of a task."""

command = CommandGroup("tasks", help=HELP)

_DATABASE = click.argument("database")
_NAME = click.argument("name")


@command.command("list")
@_DATABASE
@connecting
@OUTPUT
@DEBUG
def list_tasks(connection: Connection, database: str, output: str) -> None:
    """List the tasks of DATABASE with their node, backlog and status.

    Subscriptions and scheduled backups are tasks, too.
    """
    with _calling(), connection.client() as client:
        tasks = client.tasks[database].list()
    if output == "json":
        click.echo(as_json(tasks))
    elif tasks:
        click.echo(table(HEADS, map(_row, tasks)))
    else:
        say(f"Database {database!r} has no tasks.")


@command.command("show")
@_DATABASE
@_NAME
@connecting
@DEBUG
def show(connection: Connection, database: str, name: str) -> None:
    """Show the definition and the state of the task NAME as JSON, with `***` in place of secrets."""
    with _calling(), connection.client() as client:
        tasks = client.tasks[database]
        found = tasks.get(name)
        states = [state for state in tasks.list() if (state["name"], state["kind"]) == (name, found["kind"])]
        refused = len(tasks.undelivered(name))
    click.echo(as_json({**found, "undelivered": refused, "nodes": states}))


@command.command("create", epilog="Example: af tasks create Shop billing --collection Orders --webhook https://…")
@_DATABASE
@_NAME
@click.argument("file", type=click.File("rb"), required=False)
@connecting
@click.option("--collection", metavar="NAME", help="Only the documents of this collection.")
@click.option("--replicate", metavar="URL", multiple=True, help="A node of the cluster that gets the documents.")
@click.option("--to-database", metavar="NAME", help="The database there, for --replicate. By default DATABASE.")
@click.option("--webhook", metavar="URL", help="An address that gets the documents.")
@click.option("--table", "table_name", metavar="NAME", help="A table of the application that gets the collection.")
@click.option("--node", metavar="NAME", help="The only node that may run the task.")
@DEBUG
def create(
    connection: Connection,
    database: str,
    name: str,
    file: IO[bytes] | None,
    collection: str | None,
    replicate: tuple[str, ...],
    to_database: str | None,
    webhook: str | None,
    table_name: str | None,
    node: str | None,
) -> None:
    """Create or update the task NAME.

    Its definition is in FILE, as JSON, or in the options. FILE can also have conditions, and credentials for the
    destination. `-` reads it from standard input.
    """
    if to_database and not replicate:
        raise CommandError("--to-database requires --replicate.", "Add --replicate URL.")
    given = {
        "collection": collection,
        "replicate": {"to": list(replicate), "database": to_database or database} if replicate else None,
        "webhook": {"url": webhook} if webhook else None,
        "table": {"name": table_name} if table_name else None,
        "node": node,
    }
    definition = {**_read(file), **{key: value for key, value in given.items() if value is not None}}
    if not definition:
        raise CommandError("The task has no definition.", "Name a FILE, or --replicate, --webhook or --table.")
    with _calling(), connection.client() as client:
        done = client.tasks[database].put_definition(name, definition)
    click.echo(f"task {done['name']} of {database}: {done['kind']} begins")


@command.command("pin")
@_DATABASE
@_NAME
@click.argument("node", required=False)
@connecting
@click.option("--any", "is_any", is_flag=True, help="Let the cluster choose the node again.")
@DEBUG
def pin(connection: Connection, database: str, name: str, node: str | None, is_any: bool) -> None:
    """Pin the task NAME to NODE. While that node is down, the task waits."""
    if is_any == (node is not None):
        raise CommandError("A task runs either on one given node or on any node.", "Specify either NODE or --any.")
    with _calling(), connection.client() as client:
        tasks = client.tasks[database]
        definition = {key: value for key, value in tasks.get(name).items() if key not in (*STATUS_FIELDS, "node")}
        tasks.put_definition(name, {**definition, **({"node": node} if node is not None else {})})
    click.echo(f"task {name} of {database}: {f'only {node} does it' if node else 'any node does it'}")


@command.command("delete")
@_DATABASE
@_NAME
@connecting
@DEBUG
def delete(connection: Connection, database: str, name: str) -> None:
    """Delete the task NAME. What it has sent stays at its destination."""
    with _calling(), connection.client() as client:
        client.tasks[database].delete(name)
    click.echo(f"task {name} of {database}: deleted")


@contextmanager
def _calling() -> Iterator[None]:
    """Convert errors as `cluster_call` does, and say where unknown names are listed."""
    try:
        with cluster_call():
            yield
    except CommandRefusedError as error:
        problem = problem_of(error.__cause__) if error.__cause__ is not None else None
        if problem is not None and problem.code == "NOT_FOUND":
            error.action = "List the tasks of a database: af tasks list DATABASE"
        raise


def _read(file: IO[bytes] | None) -> dict[str, Any]:
    """Return the definition in a file; nothing without one.

    Raises:
        CommandError: it is not a JSON object.
    """
    if file is None:
        return {}
    name = getattr(file, "name", "standard input")
    try:
        found = parse(file.read())
    except ValueError as error:
        raise CommandError(f"{name} is not JSON: {error}.", "Correct it.") from None
    if not isinstance(found, dict):
        raise CommandError(f"{name} has no JSON object.", 'Write it like {"webhook": {"url": "https://…"}}')
    return found


def _row(task: Mapping[str, Any]) -> list[str]:
    lag = "unknown" if task["lag"] is None else f"{task['lag']:,}"
    node = f"{task['node'] or 'any'}{' (pinned)' if task['pinnedNode'] else ''}"
    texts = (task["lastRun"] or "-", task["nextRun"] or "-", task["reason"] or "")
    return [task["name"], task["kind"], task["state"], node, "-" if task["kind"] == "backup" else lag, *texts]
