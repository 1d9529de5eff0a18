"""`af restore --replace`: brings back the rows of written tables on a running cluster."""

from __future__ import annotations

from datetime import datetime
from typing import TYPE_CHECKING

import click

from app_framework._internal.log_names import SHARED_LOG, is_log, name_log
from app_framework._internal.text.progress import progress
from app_framework.cli.backups import restore, things_of
from app_framework.cli.cluster_call import cluster_call
from app_framework.cli.failures import CommandError
from app_framework.client import ProblemError

if TYPE_CHECKING:
    from app_framework.backup.repository import BackupRepository
    from app_framework.cli.connection import Connection

REPLACE_HINT = (
    "To bring back a table with `copies: all` and no source, write --database TABLE --replace. That deletes the rows"
    " that were written to it after the backup."
)


def list_log_items(repository: BackupRepository, wanted: str | None, until: datetime | None) -> list[tuple[str, str]]:
    """Return the logs that may have the rows of a table, or of all, the one of all tables first."""
    logs = sorted(name for kind, name in things_of(repository, until) if kind == "tables" and is_log(name))
    own = (SHARED_LOG, wanted, name_log(wanted or ""))
    return [("tables", name) for name in logs if wanted is None or name in own]


def replace_rows(
    connection: Connection, repository: BackupRepository, wanted: str | None, until: datetime | None
) -> None:
    """Replace the rows of a written table, or of all, with those in the newest backup before a time."""
    table = "*" if wanted is None or wanted == SHARED_LOG else wanted.removeprefix("_rows-")
    is_restored = False
    with cluster_call(), connection.client() as client:
        for kind, name in list_log_items(repository, wanted, until):
            backup = repository.find(kind, name, until=until)
            try:
                with progress(f"Restoring rows from {backup.id}"):
                    notes = restore(client, repository, backup, name, replaced=table)
            except ProblemError as error:
                if error.code != "NOT_FOUND":
                    raise
                continue  # a log of release 0.7 may have the table
            click.echo("\n".join([f"Restored from {kind}/{name}, {backup.id}:", *notes]))
            is_restored = True
            if name == SHARED_LOG:
                break
    if not is_restored:
        raise CommandError(
            f"There is no backup with rows of {'a written table' if table == '*' else f'table {table!r}'}.",
            "--replace is for tables with `copies: all` and no source. Restore other data with --as.",
        )
    others = [f"{kind}/{name}" for kind, name in things_of(repository, until) if kind != "tables" or not is_log(name)]
    if wanted is None and others:
        click.echo(f"Not restored, because --replace covers only tables with a log: {', '.join(others)}.")
