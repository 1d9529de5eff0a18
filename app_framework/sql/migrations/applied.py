"""The record of the migrations that a database has had.

Alembic stores only the latest ones, its heads, and takes their ancestors from the files. That goes wrong when the files
are those of another release. So `af_migrations` keeps the parents that each migration had when it ran. The heads still
decide, because plain Alembic and earlier versions move them without this table.
"""

from __future__ import annotations

import json
from collections.abc import Iterable, Mapping, Sequence
from contextlib import nullcontext
from typing import Any

import sqlalchemy as sa
from alembic.script import Script
from sqlalchemy.exc import DBAPIError

from app_framework.sql.dialects.mysql import read_error_number
from app_framework.sql.dialects.postgresql import is_in_transaction

VERSION_TABLE = "alembic_version"
APPLIED_TABLE = "af_migrations"


class AppliedMigrations:
    """The migrations of a database, compared with the files. All attributes hold revisions.

    Args:
        connection: a connection to the database.
        scripts: the files.
        heads: the heads of the database.
        options: Alembic's options that name its table of versions.

    Attributes:
        done: those that have run.
        later: those of them that have no file.
        missing: those that have not run.
        skipped: those of them that Alembic takes for done, because they were put before one that has run.
        uncertain: those that may have run or not, because the parents of a later one are not recorded.
    """

    def __init__(
        self, connection: sa.Connection, scripts: Sequence[Script], heads: Sequence[str], options: Mapping[str, Any]
    ) -> None:
        self._connection = connection
        self._series = options.get("version_table", VERSION_TABLE)
        self._table = sa.Table(
            APPLIED_TABLE,
            sa.MetaData(schema=options.get("version_table_schema")),
            sa.Column("version_table", sa.String(64), primary_key=True),
            sa.Column("revision", sa.String(255), primary_key=True),
            sa.Column("parents", sa.Text, nullable=False),
        )
        self._is_ours = self._table.c.version_table == self._series
        self._declared = {script.revision: list(script._all_down_revisions) for script in scripts}
        self._recorded = self._read()
        parents = self._declared | self._recorded
        self.done = _add_ancestors(heads, parents)
        self.uncertain: set[str] = set()
        if self.done - parents.keys():
            self.done |= self._recorded.keys()
            self.uncertain = self._declared.keys() - self.done
        self.later = self.done - self._declared.keys()
        self.missing = self._declared.keys() - self.done - self.uncertain
        self.skipped = self.missing & _add_ancestors(heads, self._declared)

    @property
    def is_record_outdated(self) -> bool:
        """Whether `record` has something to store."""
        return not self.later and self.done != self._recorded.keys()

    def list_moved(self) -> dict[str, list[str]]:
        """Return the former parents of the migrations that now follow a skipped one."""
        return {
            revision: parents
            for revision, parents in self._recorded.items()
            if revision in self.done and self.skipped.intersection(self._declared.get(revision, ()))
        }

    def record(self) -> None:
        """Store the migrations that have run, and remove those that were undone."""
        if not self.is_record_outdated:
            return
        connection = self._connection
        table = self._table
        with self._begin_savepoint():
            if not self._has_table():
                table.create(connection)
                if connection.dialect.name == "postgresql":  # applications often run as another user than migrations
                    name = connection.dialect.identifier_preparer.format_table(table)
                    connection.exec_driver_sql(f"GRANT SELECT ON {name} TO PUBLIC")
            if undone := self._recorded.keys() - self.done:
                connection.execute(table.delete().where(self._is_ours, table.c.revision.in_(undone)))
            if new := sorted(self.done - self._recorded.keys()):
                rows = [{"revision": revision, "parents": json.dumps(self._declared[revision])} for revision in new]
                connection.execute(table.insert().values(version_table=self._series), rows)

    def forget(self) -> None:
        """Remove the record, so that the files are trusted."""
        if self._recorded:
            self._connection.execute(self._table.delete().where(self._is_ours))

    def _read(self) -> dict[str, list[str]]:
        try:
            with self._begin_savepoint():
                rows = self._connection.execute(self._table.select().where(self._is_ours)) if self._has_table() else ()
                return {row.revision: json.loads(row.parents) for row in rows}
        except DBAPIError as error:
            if not lacks_privilege(error):
                raise
            return {}

    def _has_table(self) -> bool:
        return sa.inspect(self._connection).has_table(APPLIED_TABLE, self._table.schema)

    def _begin_savepoint(self) -> Any:
        errors_abort = self._connection.dialect.name == "postgresql" and is_in_transaction(self._connection)
        return self._connection.begin_nested() if errors_abort else nullcontext()


def lacks_privilege(error: DBAPIError) -> bool:
    """Return whether PostgreSQL or MySQL has denied the user a table."""
    return getattr(error.orig, "sqlstate", None) == "42501" or read_error_number(error.orig or error) == 1142


def _add_ancestors(revisions: Iterable[str], parents: Mapping[str, Sequence[str]]) -> set[str]:
    found = set[str]()
    waiting = list(revisions)
    while waiting:
        if (ancestor := waiting.pop()) not in found:
            found.add(ancestor)
            waiting += parents.get(ancestor, ())
    return found
