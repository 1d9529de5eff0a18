"""Migrations of a relational database, with Alembic.

A project has a folder with its migrations, and neither an `alembic.ini` nor an `env.py`. To write a migration, the
tables of the models (`schema`), of the database (`reflection`) and of earlier migrations (`history`) are compared
(`comparison`), and the differences are put in order (`plan`). Alembic runs it, with operations that work alike on both
databases (`postgresql_operations`, `sqlite_operations`).
"""

from __future__ import annotations

from app_framework.sql.migrations.column_types import RawType
from app_framework.sql.migrations.helpers import DialectSql, refuse_data_loss, refuse_rounding
from app_framework.sql.migrations.runner import Migrations

__all__ = ["DialectSql", "Migrations", "RawType", "refuse_data_loss", "refuse_rounding"]
