"""`af backup`: makes backups of a running node or cluster, lists them and reads them back."""

from __future__ import annotations

from contextlib import suppress
from datetime import UTC, datetime
from pathlib import Path
from typing import TYPE_CHECKING, Any

import click

from app_framework._internal.text.progress import progress
from app_framework.cli.cluster_call import cluster_call, problem_of
from app_framework.cli.connection import Connection, connecting
from app_framework.cli.failures import CommandError
from app_framework.cli.lazy import CommandGroup
from app_framework.cli.output import DEBUG, OUTPUT, as_json, say, table
from app_framework.errors import ServiceUnavailableError, did_you_mean, near_matches

if TYPE_CHECKING:
    from app_framework.backup.repository import Backup, BackupRepository

HELP = """Back up a running node or cluster, or list its backups.

ADDRESS is a local folder or s3://BUCKET/PREFIX. It defaults to backup.to in the application.yml of the current
folder. An interrupted backup is never mistaken for a complete one.
"""

INSTALLATION = click.option("--installation", metavar="ID", help="Use only the backups of this installation.")


@click.command("backup")
@connecting
@click.option("--to", "address", metavar="ADDRESS", help="Where the backups are stored.")
@click.option("--incremental", is_flag=True, help="Back up only what has changed since the last backup.")
@click.option("--database", "names", metavar="NAME", multiple=True, help="Only this document database or keyed table.")
@OUTPUT
@DEBUG
def _create(
    connection: Connection, address: str | None, incremental: bool, names: tuple[str, ...], output: str
) -> None:
    from app_framework.backup.deletions import mark_deleted
    from app_framework.backup.installation import Installation
    from app_framework.cli.backups import back_up, of_name

    repository = open_repository(address, "--to ADDRESS")
    done: list[Backup] = []
    failed: list[str] = []
    with cluster_call(), connection.client() as client:
        # Only a majority knows what everything is. Single things can still be rescued without it.
        listed = client.get_json("/backups?consistency=stale" if names else "/backups")
        own = listed["installation"]
        repository = repository.open_for(Installation(own["id"], own["restoredFrom"], own["isUpgraded"]))
        contents = [(item["kind"], item["name"]) for item in listed["contents"]]
        repository.contents = [item for item in contents if item[0] in SHARED or ("nodes", item[1]) not in contents]
        wanted = [] if names else contents
        for name in names:
            wanted += (found := of_name(contents, name))
            if not found:
                hint = did_you_mean(near_matches(name, [item_name for _, item_name in contents]))
                raise CommandError(
                    f"There is no database or table {name!r}.", hint or "Omit --database to back up everything."
                )
        mark_deleted(repository, contents, listed["deleted"], datetime.now(UTC))
        for kind, name in wanted:
            key_file = listed["keyFile"] if name == listed.get("node") else ""
            try:
                with progress(f"Backing up {kind}/{name}"):
                    done.append(back_up(client, repository, kind, name, incremental=incremental, key_file=key_file))
            except Exception as error:
                problem = problem_of(error)
                if problem is None:
                    raise
                is_of_node = kind not in SHARED and ("nodes", name) in contents
                if not is_of_node or problem.code != "NOT_FOUND":  # not every node has every starter
                    failed.append(f"{kind}/{name}: {problem}")
    if not done and not failed:
        say("There is nothing to back up.")
    elif output == "json":
        click.echo(as_json([described(backup) for backup in done]))
    else:
        click.echo(table(HEADS, map(row, done)))
    for backup in done:
        if backup.kind == "databases":
            for warning in backup.facts.get("warnings", ()):
                say(f"Warning: the backup of {backup.kind}/{backup.name} {warning}.")
    if failed:
        raise CommandError(
            "Not everything was backed up:\n" + "\n".join(failed), "Fix the problem and run the command again."
        )


def _run(**given: Any) -> None:
    if click.get_current_context().invoked_subcommand is None:
        assert _create.callback is not None
        _create.callback(**given)


command = CommandGroup("backup", help=HELP)
command.params = _create.params
command.callback = _run


@command.command("list")
@click.argument("address", metavar="[ADDRESS]", required=False)
@connecting
@click.option("--all", "everything", is_flag=True, help="Show all backups, not just the latest of each item.")
@INSTALLATION
@OUTPUT
@DEBUG
def list_backups(
    connection: Connection, address: str | None, everything: bool, installation: str | None, output: str
) -> None:
    """List the backups at ADDRESS. Each one is a restore point.

    Without ADDRESS, and without backup.to in this folder, the node at --url names the address of its backups.
    """
    repository = open_repository(address, "ADDRESS", connection)
    views = _split_by_installation(repository, installation)
    found: list[tuple[str, Backup]] = []
    for owner, view in views.items():
        for item in view.names():
            backups = [view.read(*item, id_) for id_ in view.ids(*item)] if everything else [view.newest(*item)]
            found += [(owner, backup) for backup in backups if backup is not None]
    if output == "json":
        click.echo(as_json([{**described(backup), "installation": owner} for owner, backup in found]))
    elif len(views) > 1:
        click.echo(table((*HEADS, "INSTALLATION"), ([*row(backup), owner] for owner, backup in found)))
    elif found:
        click.echo(table(HEADS, (row(backup) for _, backup in found)))
    else:
        say(f"There is no complete backup at {repository.storage.address}.")


@command.command("check")
@click.argument("address", metavar="[ADDRESS]", required=False)
@connecting
@click.option("--at", metavar="TIME", help="Check what a restore to this time would use.")
@INSTALLATION
@DEBUG
def check_backups(connection: Connection, address: str | None, at: str | None, installation: str | None) -> None:
    """Test the latest backups at ADDRESS by restoring them locally. Exit code 1 if one fails.

    The restore goes to a temporary folder. For the default ADDRESS, see `af backup list --help`.
    """
    repository = open_repository(address, "ADDRESS", connection)
    until = time_of(at)
    views = _split_by_installation(repository, installation, until)
    failed = 0
    if not views:
        raise CommandError(f"There is no backup at {repository.storage.address}.", "Check the address.")
    for owner, view in views.items():
        if len(views) > 1:
            click.echo(f"Installation {owner}:")
        failed += _check_newest(view, until)
    if failed:
        raise click.exceptions.Exit(1)


def _split_by_installation(
    repository: BackupRepository, wanted: str | None, until: datetime | None = None
) -> dict[str, BackupRepository]:
    """Return the backups of the wanted installation, or of each one that has any up to a time, by its id."""
    from app_framework.backup.choice import choose_installation, list_installations

    found = [choose_installation(repository, wanted)] if wanted else list_installations(repository)
    found = [installation for installation in found if installation.has_backups(None, until)] or found
    return {installation.id: repository.select([installation.id]) for installation in found}


def _check_newest(repository: BackupRepository, until: datetime | None) -> int:
    """Check the newest backup of each item, print the results, and return the number of damaged ones."""
    from app_framework.backup.errors import DamagedBackupError
    from app_framework.cli.backups import check, find_source_class, things_of

    failed = 0
    for kind, name in things_of(repository, until):
        source = find_source_class(kind)
        with progress(f"Reading {kind}/{name}"):
            try:
                backup = repository.find(kind, name, until=until)
                errors = check(repository, backup, source)
            except DamagedBackupError as error:
                errors = [str(error)]
        if errors:
            failed += 1
            click.echo(f"{kind}/{name}: DAMAGED: {'; '.join(errors)}")
        elif source is None:
            click.echo(f"{kind}/{name}: {backup.id} has the right checksums; no installed starter checks its content")
        else:
            click.echo(f"{kind}/{name}: {backup.id} can be restored, {summary(backup)}")
    return failed


SHARED = ("databases", "tables", "cluster")
HEADS = ("NAME", "BACKUP", "BYTES", "CONTENT")
COUNTS = ("documents", "revisions", "entries", "changed", "tables", "rows", "data cubes", "masked members")
"""The facts of a backup that people see."""


def row(backup: Backup) -> list[str]:
    """Return a backup as a row of a table."""
    return [f"{backup.kind}/{backup.name}", backup.id, f"{backup.size:,}", summary(backup)]


def summary(backup: Backup) -> str:
    """Return what a backup restores, in a few words."""
    is_ours = backup.kind in (*SHARED, "nodes")
    names = COUNTS if is_ours else [name for name, value in backup.facts.items() if type(value) is int]
    return ", ".join(f"{backup.facts[name]:,} {name}" for name in names if name in backup.facts) or "no counts"


def described(backup: Backup) -> dict[str, object]:
    """Return a backup as JSON."""
    return {
        "kind": backup.kind,
        "name": backup.name,
        "id": backup.id,
        "time": backup.time.isoformat(),
        "base": backup.base or None,
        "size": backup.size,
        "facts": backup.facts,
    }


def open_repository(address: str | None, option: str, connection: Connection | None = None) -> BackupRepository:
    """Return the repository at an address.

    Args:
        address: the address; None for `backup.to` of the application in the current folder.
        option: the option to name if there is none.
        connection: the node that names the address if the application does not; None if it must not.
    """
    from app_framework.backup.repository import BackupRepository
    from app_framework.backup.storage import open_storage

    if not address:
        from app_framework.backup.properties import BackupProperties
        from app_framework.cli.selection import Selection

        environment = Selection().environment()
        address = environment.bind(BackupProperties).address if environment.contains("backup.to") else None
    if not address and connection is not None:
        with suppress(ServiceUnavailableError), connection.client() as client:
            address = client.get_json("/backups?consistency=stale").get("to")
    if not address:
        raise CommandError("No backup location is set.", f"Specify a folder or a bucket: {option}. Or set backup.to")
    return BackupRepository(open_storage(address if "://" in address else str(Path(address).absolute())))


def time_of(text: str | None) -> datetime | None:
    """Return the time of an option. Without a time zone, it is the local time of this machine.

    Raises:
        CommandError: it is not a time.
    """
    if text is None:
        return None
    try:
        return datetime.fromisoformat(text).astimezone()
    except ValueError:
        raise CommandError(f"{text!r} is not a time.", "Write it like 2026-12-24T18:00, or 2026-12-24T18:00Z") from None
