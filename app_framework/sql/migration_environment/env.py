"""Alembic runs this module for each of its commands, so projects need only their migrations."""

from __future__ import annotations

from alembic import context
from alembic.operations import ops

from app_framework.sql.migrations.own_environment import hide_own_tables
from app_framework.sql.migrations.postgresql_operations import PostgresqlOperations
from app_framework.sql.migrations.sqlite_operations import SqliteOperations


def run() -> None:
    """Run a command of Alembic on the connection of the application."""
    connection = context.config.attributes["connection"]
    context.configure(
        connection=connection,
        target_metadata=context.config.attributes["models"],
        transactional_ddl=connection.dialect.name == "sqlite" or None,  # as PostgreSQL does by itself
        process_revision_directives=_drop_indexes_with_tables,
    )
    migration = context.get_context()
    hide_own_tables(migration)
    # A subclass with `__dialect__` would be registered for the whole process, also for other users of Alembic.
    if connection.dialect.name == "sqlite":
        migration.impl.__class__ = SqliteOperations
    elif connection.dialect.name == "postgresql":
        migration.impl.__class__ = PostgresqlOperations
        vars(migration.impl)["replaces_enums"] = context.config.attributes.get("replaces_enums", False)
    # The transaction has begun with the lock. `autocommit_block` has to know it to commit it.
    migration._transaction = connection.get_transaction()  # noqa: SLF001
    with context.begin_transaction():
        context.run_migrations()


def _drop_indexes_with_tables(_context: object, _revision: object, scripts: list[ops.MigrationScript]) -> None:
    """Let indexes go with their table, because MySQL refuses to drop one that a foreign key uses."""
    for script in scripts:
        for steps in (*script.upgrade_ops_list, *script.downgrade_ops_list):
            dropped = {
                (operation.schema, operation.table_name)
                for operation in steps.ops
                if isinstance(operation, ops.DropTableOp)
            }
            for operation in steps.ops:
                if isinstance(operation, ops.ModifyTableOps) and (operation.schema, operation.table_name) in dropped:
                    operation.ops = [step for step in operation.ops if not isinstance(step, ops.DropIndexOp)]


if __name__ == "env_py":  # the name that Alembic gives to it
    run()
