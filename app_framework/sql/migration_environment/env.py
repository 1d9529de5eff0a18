"""Alembic runs this module for each of its commands, so projects need only their migrations."""

from __future__ import annotations

from alembic import context

from app_framework.sql.migrations.postgresql_operations import PostgresqlOperations
from app_framework.sql.migrations.sqlite_operations import SqliteOperations


def run() -> None:
    """Run a command of Alembic on the connection of the application."""
    connection = context.config.attributes["connection"]
    context.configure(
        connection=connection,
        target_metadata=context.config.attributes["models"],
        transactional_ddl=connection.dialect.name == "sqlite" or None,  # as PostgreSQL does by itself
    )
    migration = context.get_context()
    # A subclass with `__dialect__` would be registered for the whole process, also for other users of Alembic.
    if connection.dialect.name == "sqlite":
        migration.impl.__class__ = SqliteOperations
    elif connection.dialect.name == "postgresql":
        migration.impl.__class__ = PostgresqlOperations
        vars(migration.impl)["replaces_enums"] = context.config.attributes.get("replaces_enums", False)
    # The transaction has begun with the lock. `autocommit_block` has to know it to commit it.
    migration._transaction = connection.get_transaction()
    with context.begin_transaction():
        context.run_migrations()


if __name__ == "env_py":  # the name that Alembic gives to it
    run()
