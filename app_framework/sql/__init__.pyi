from .errors import (
    DiscardedChangesError as DiscardedChangesError,
    MigrationError as MigrationError,
    MissingMigrationsError as MissingMigrationsError,
    NoFreeConnectionError as NoFreeConnectionError,
    TransactionError as TransactionError,
)
from .following.triggers import follow as follow, unfollow as unfollow
from .migrations import Migrations as Migrations
from .transactions import rollback_only as rollback_only, transaction as transaction, transactional as transactional
