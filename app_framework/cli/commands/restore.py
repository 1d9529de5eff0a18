"""`af restore`: sends backups to a running node, which makes new databases and tables of them."""

from __future__ import annotations

import re
from datetime import datetime
from pathlib import Path
from typing import TYPE_CHECKING

import click

from app_framework._internal.system.terminal import quote_argument
from app_framework._internal.text.progress import progress
from app_framework.cli.cluster_call import cluster_call
from app_framework.cli.commands.backup import INSTALLATION, open_repository, summary, time_of
from app_framework.cli.connection import Connection, connecting
from app_framework.cli.failures import CommandError
from app_framework.cli.output import DEBUG, say
from app_framework.errors import ServiceUnavailableError, UserError, did_you_mean, near_matches

if TYPE_CHECKING:
    from app_framework.backup.repository import BackupRepository

EXAMPLE = "Example: af restore /backups/shop --database Shop --as Shop-yesterday --at 2026-12-24T18:00"


@click.command("restore", epilog=EXAMPLE)
@click.argument("address", metavar="[ADDRESS]", required=False)
@connecting
@click.option(
    "--database",
    "wanted",
    metavar="NAME",
    help="Restore only this document database or keyed table. With --node, this SQLite database: sql for sql.url.",
)
@click.option("--as", "new_name", metavar="NAME", help="The name of the restored database.")
@click.option(
    "--replace",
    is_flag=True,
    help="Replace the rows of the written table that --database names, or of all. Later writes to them are lost.",
)
@click.option("--at", metavar="TIME", help="Point in time to restore. Default: the latest backup.")
@click.option("--node", metavar="NAME", help="Write a database file of this node, without calling any node.")
@click.option("--into", metavar="FILE", type=click.Path(path_type=Path), help="The new file, for --node.")
@INSTALLATION
@DEBUG
def command(
    connection: Connection,
    address: str | None,
    wanted: str | None,
    new_name: str | None,
    replace: bool,
    at: str | None,
    node: str | None,
    into: Path | None,
    installation: str | None,
) -> None:
    """Restore backups at ADDRESS into a running node or cluster.

    Without --replace, existing data is never overwritten. A restored database is a new one: other nodes copy it, and
    no replica of the former one takes part in it. After the loss of all machines, use `af run --restore-from` instead.
    ADDRESS may also be a .db file that a node has kept, which its health names.
    """
    from app_framework.backup.source import choose_sql_kind
    from app_framework.cli.backups import of_name
    from app_framework.cli.restored_rows import list_log_items, replace_rows

    if replace and (new_name or node or into or (address and Path(address).is_file())):
        raise CommandError("--replace changes a table of the running cluster.", "Leave out --as, --node and --into.")
    if new_name is not None and not re.fullmatch("[A-Za-z0-9_-]+", new_name):
        raise CommandError(f"{new_name!r} is not a valid database name.", "Use letters, digits, '-' and '_'.")
    if address and Path(address).suffix in (".db", ".renamed") and Path(address).is_file():
        if new_name is None or any((wanted, at, node, into, installation)):
            raise CommandError(
                f"{address} is a single file, which needs only a name.", "Write af restore FILE --as NAME."
            )
        _restore_retained_file(connection, Path(address), new_name)
        return
    repository = open_repository(address, "ADDRESS", connection)
    until = time_of(at)
    if node is not None or into is not None:
        if node is None or into is None:
            raise CommandError("The DuckDB file of a node needs both options.", "Write --node NAME --into FILE.")
        item = choose_sql_kind(wanted) if wanted else "nodes", node
        _write_file(_choose_backups(repository, installation, [item], until), item, into, until)
        return
    if new_name is not None and wanted is None:
        raise CommandError("--as requires --database.", "Add --database NAME.")
    if replace:
        logs = list_log_items(repository, wanted, None) or None
        replace_rows(connection, _choose_backups(repository, installation, logs, until, connection), wanted, until)
        return
    items = None if wanted is None else of_name(repository.names(), wanted)
    _restore(connection, _choose_backups(repository, installation, items, until, connection), wanted, new_name, until)


def _restore_retained_file(connection: Connection, path: Path, name: str) -> None:
    import sqlite3

    from app_framework.backup.retained_files import open_as_repository

    try:
        with open_as_repository(path, name) as repository:
            _restore(connection, repository, name, None, None, is_file=True)
    except sqlite3.DatabaseError as error:
        raise CommandError(
            f"{path} cannot be read as the file of a database or keyed table: {error}.",
            "Use a file that /actuator/health/documents names.",
        ) from None


def _choose_backups(
    repository: BackupRepository,
    installation: str | None,
    items: list[tuple[str, str]] | None,
    until: datetime | None,
    connection: Connection | None = None,
) -> BackupRepository:
    """Return the backups of the installation from which to restore. See `choose_installation`."""
    from app_framework.backup.choice import choose_installation
    from app_framework.backup.errors import UnclearInstallationError

    def find_running() -> str:
        if connection is None:
            return ""
        with cluster_call(), connection.client() as client:
            return str(client.get_json("/backups?consistency=stale")["installation"]["id"])

    try:
        chosen = choose_installation(repository, installation, items=items, until=until, find_running=find_running)
    except UnclearInstallationError as error:
        raise CommandError(error.description, error.action) from None
    return repository.select(chosen.lineage)


def _restore(
    connection: Connection,
    repository: BackupRepository,
    wanted: str | None,
    new_name: str | None,
    until: datetime | None,
    *,
    is_file: bool = False,
) -> None:
    from app_framework._internal.log_names import is_log
    from app_framework.backup.deletions import explain_deletion
    from app_framework.backup.history import describe_restore, find_gaps
    from app_framework.backup.source import is_file_kind
    from app_framework.cli.backups import is_free, of_name, restore, target_of, things_of
    from app_framework.cli.restored_rows import REPLACE_HINT
    from app_framework.client import UnreachableError

    names = things_of(repository, until)
    restorable = [item for item in names if not is_file_kind(item[0])]
    chosen = restorable if wanted is None else of_name(restorable, wanted)
    if wanted is not None and not chosen:
        hint = did_you_mean(near_matches(wanted, [name for _, name in restorable]))
        hints = [hint or f"List the backups: af backup list {quote_argument(repository.storage.address)}"]
        hints += [REPLACE_HINT] if any(is_log(name) for _, name in restorable) else []
        raise CommandError(f"There is no backup of a database or table {wanted!r}.", "\n".join(hints))
    existing = []
    failed = []
    with cluster_call(), connection.client() as client:
        for kind, name in chosen:
            try:
                if wanted is None and (deletion := explain_deletion(repository, (kind, name), until)):
                    say(deletion)
                    continue
                backup = repository.find(kind, name, until=until)
                target = target_of(backup, new_name)
                if not is_free(client, kind, target):
                    existing.append(f"{kind}/{target}")
                    continue
                with progress(f"Restoring {kind}/{name} from {backup.id}"):
                    notes = restore(client, repository, backup, target)
            except (UserError, ServiceUnavailableError) as error:
                if len(chosen) == 1:
                    raise
                failed.append(f"{kind}/{name}: {error}")
                if isinstance(error, UnreachableError):
                    failed.append("The others were not tried.")
                    break
                continue
            click.echo(f"{kind}/{target}: restored from {backup.id}, {summary(backup)}")
            for note in notes:
                say(note)
    nodes = [name for kind, name in names if kind == "nodes"]
    if wanted is None and nodes:
        say(f"The tables of {', '.join(nodes)} are restored with --node NAME --into FILE.")
    if wanted is None:
        for item in names:
            if is_file_kind(item[0]) and item[0] != "nodes" and (file := repository.newest(*item, until=until)):
                say(f"The SQLite database {'/'.join(item)} is restored with '{describe_restore(file)}'.")
        for gap in find_gaps(repository, until):
            say(f"The restore is incomplete: {gap}.")
    descriptions = []
    actions = []
    if existing:
        taken = [item.partition("/")[2] for item in existing]
        descriptions.append(f"Not restored, because they exist and have content: {', '.join(existing)}.")
        if name := next((name for name in taken if not is_log(name)), ""):
            which = "" if is_file else f"--database {quote_argument(name)} "
            actions.append(
                f"Restore under another name: {which}--as {quote_argument(name)}-restored. Or delete it first."
            )
        if any(map(is_log, taken)):
            actions.append(REPLACE_HINT)
    if failed:
        descriptions.append("\n".join(["Not restored, because of errors:", *failed]))
        actions.append("Fix the problem and run the command again. It restores only what is missing.")
    if descriptions:
        raise CommandError("\n".join(descriptions), "\n".join(actions))


def _write_file(repository: BackupRepository, item: tuple[str, str], into: Path, until: datetime | None) -> None:
    """Write the analytic database or a SQLite database of a node into a new file."""
    from app_framework.backup.history import describe_former_files
    from app_framework.cli.backups import write_file

    backup = repository.find(*item, until=until)
    if item[0] == "nodes" and into.exists():
        _make_way(into)
    if into.exists():
        raise CommandError(f"{into} exists, and is not overwritten.", "Specify a new file.")
    with progress(f"Writing {into}"):
        write_file(repository, backup, into)
    click.echo(f"{into}: restored from {backup.id}, {summary(backup)}")
    for former in describe_former_files(repository, item, until=until):
        say(f"{former}.")
    if item[0] == "nodes":
        say(f"Start the node with it: --database.path={quote_argument(into)}")


def _make_way(file: Path) -> None:
    """Move the analytic database in a data folder away, unless it has written values."""
    from app_framework._internal.files.inventory import Inventory
    from app_framework.database.errors import DatabaseLockedError
    from app_framework.database.stored_file import quarantine_derived

    try:
        quarantine_derived(file, Inventory(file.parent))
    except DatabaseLockedError as error:
        owner = error.owner or "a running node"
        raise CommandError(f"{file} is in use by {owner}.", "Stop the node, or specify a new file.") from error
