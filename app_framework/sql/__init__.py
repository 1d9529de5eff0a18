"""Relational databases of an application: sessions, transactions and migrations, with SQLAlchemy and Alembic.

@component
class Orders:
    def __init__(self, session: AsyncSession) -> None:
        self.session = session

    @transactional
    async def place(self, order: Order) -> None:
        self.session.add(order)
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from app_framework._internal.lazy_exports import lazy_exports

if TYPE_CHECKING:
    from app_framework.sql.errors import (
        DiscardedChangesError as DiscardedChangesError,
        MigrationError as MigrationError,
        MissingMigrationsError as MissingMigrationsError,
        NoFreeConnectionError as NoFreeConnectionError,
        TransactionError as TransactionError,
    )
    from app_framework.sql.following.triggers import follow as follow, unfollow as unfollow
    from app_framework.sql.migrations import Migrations as Migrations
    from app_framework.sql.transactions import (
        rollback_only as rollback_only,
        transaction as transaction,
        transactional as transactional,
    )

lazy_exports(
    globals(),
    {
        "app_framework.sql.errors": [
            "DiscardedChangesError",
            "MigrationError",
            "MissingMigrationsError",
            "NoFreeConnectionError",
            "TransactionError",
        ],
        "app_framework.sql.following.triggers": ["follow", "unfollow"],
        "app_framework.sql.migrations": ["Migrations"],
        "app_framework.sql.transactions": ["rollback_only", "transaction", "transactional"],
    },
)
