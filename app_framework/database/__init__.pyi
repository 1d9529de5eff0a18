from .borrowed_names import (
    Column as Column,
    DatabaseError as DatabaseError,
    DataType as DataType,
    EngineError as EngineError,
    RowProblem as RowProblem,
)
from .commits.commit_listener import CommitListener as CommitListener, CommitNews as CommitNews
from .database import Database as Database
from .errors import (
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
from .limits import DatabaseLimits as DatabaseLimits
from .model.changes import Commit as Commit, Condition as Condition, Delete as Delete, Insert as Insert
from .model.schema import Reference as Reference, Table as Table, TableSchema as TableSchema
from .model.source import Source as Source
from .versions.receipt import Receipt as Receipt
from .versions.version import Branch as Branch
