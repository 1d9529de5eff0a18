"""Analytic tables in DuckDB: loaded from files, linked by references, read by cubes.

with Database.open(tables=[Table("orders", Source.of(parquet="orders.parquet"), key=["id"])]) as database:
    database.query("SELECT count(*) FROM orders")
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from app_framework._internal.lazy_exports import lazy_exports

if TYPE_CHECKING:
    from app_framework._internal.tabular.columns import Column as Column
    from app_framework._internal.tabular.datatype import DataType as DataType
    from app_framework._internal.tabular.errors import DatabaseError as DatabaseError, EngineError as EngineError
    from app_framework._internal.tabular.row_problems import RowProblem as RowProblem
    from app_framework.database.commits.commit_listener import (
        CommitListener as CommitListener,
        CommitNews as CommitNews,
    )
    from app_framework.database.database import Database as Database
    from app_framework.database.errors import (
        BranchConflictError as BranchConflictError,
        BranchExistsError as BranchExistsError,
        DatabaseLockedError as DatabaseLockedError,
        ExpressionError as ExpressionError,
        InvalidRowsError as InvalidRowsError,
        ModelError as ModelError,
        ModelProblem as ModelProblem,
        NoSuchBranchError as NoSuchBranchError,
        OverloadedError as OverloadedError,
        QueryTimeoutError as QueryTimeoutError,
        RejectsFullError as RejectsFullError,
        ResultTooLargeError as ResultTooLargeError,
        TooManyCommitsError as TooManyCommitsError,
        TooManyRejectedError as TooManyRejectedError,
        TooManyStreamsError as TooManyStreamsError,
        UnknownTableError as UnknownTableError,
        VersionGoneError as VersionGoneError,
    )
    from app_framework.database.limits import DatabaseLimits as DatabaseLimits
    from app_framework.database.model.changes import (
        Commit as Commit,
        Condition as Condition,
        Delete as Delete,
        Insert as Insert,
    )
    from app_framework.database.model.schema import Reference as Reference, Table as Table, TableSchema as TableSchema
    from app_framework.database.model.source import Source as Source
    from app_framework.database.versions.receipt import Receipt as Receipt
    from app_framework.database.versions.version import Branch as Branch

lazy_exports(
    globals(),
    {
        "app_framework._internal.tabular.columns": ["Column"],
        "app_framework._internal.tabular.datatype": ["DataType"],
        "app_framework._internal.tabular.errors": ["DatabaseError", "EngineError"],
        "app_framework._internal.tabular.row_problems": ["RowProblem"],
        "app_framework.database.commits.commit_listener": ["CommitListener", "CommitNews"],
        "app_framework.database.database": ["Database"],
        "app_framework.database.errors": [
            "BranchConflictError",
            "BranchExistsError",
            "DatabaseLockedError",
            "ExpressionError",
            "InvalidRowsError",
            "ModelError",
            "ModelProblem",
            "NoSuchBranchError",
            "OverloadedError",
            "QueryTimeoutError",
            "RejectsFullError",
            "ResultTooLargeError",
            "TooManyCommitsError",
            "TooManyRejectedError",
            "TooManyStreamsError",
            "UnknownTableError",
            "VersionGoneError",
        ],
        "app_framework.database.limits": ["DatabaseLimits"],
        "app_framework.database.model.changes": ["Commit", "Condition", "Delete", "Insert"],
        "app_framework.database.model.schema": ["Reference", "Table", "TableSchema"],
        "app_framework.database.model.source": ["Source"],
        "app_framework.database.versions.receipt": ["Receipt"],
        "app_framework.database.versions.version": ["Branch"],
    },
)
