"""Defaults that the properties share with the classes that use them. Every start loads this, so keep it light."""

POOL_SIZE = 10
POOL_RESERVE = 2
POOL_TIMEOUT_S = 10.0
MIGRATION_LOCK_WAIT_S = 120.0
SLOW_STATEMENT_S = 1.0
