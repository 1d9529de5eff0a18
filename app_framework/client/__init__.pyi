from .answer import Answer as Answer, CellRows as CellRows, Column as Column, Rows as Rows
from .async_cubes import AsyncCube as AsyncCube, AsyncCubes as AsyncCubes
from .client import Client as Client, connect as connect
from .cube_writes import CubeCommit as CubeCommit
from .cubes import Cube as Cube, Cubes as Cubes
from .distribution import CubeDistribution as CubeDistribution, MaskReport as MaskReport
from .documents.access import DocumentChange as DocumentChange
from .documents.bulk_insert import AsyncBulkInsert as AsyncBulkInsert, BulkInsert as BulkInsert, Progress as Progress
from .documents.changes import Changes as Changes
from .documents.errors import (
    AllNodesDownError as AllNodesDownError,
    ConcurrencyError as ConcurrencyError,
    ConflictingVersion as ConflictingVersion,
    DocumentConflictError as DocumentConflictError,
    DocumentExistsError as DocumentExistsError,
    DocumentTypeError as DocumentTypeError,
    ReplicationTimeoutError as ReplicationTimeoutError,
    SessionError as SessionError,
)
from .documents.session import (
    AsyncSession as AsyncSession,
    QueryOptions as QueryOptions,
    QueryResult as QueryResult,
    Session as Session,
)
from .documents.store import DocumentStore as DocumentStore
from .documents.subscription import Subscription as Subscription
from .errors import (
    AddressError as AddressError,
    AnswerLostError as AnswerLostError,
    AnswerWarning as AnswerWarning,
    MissingLibraryError as MissingLibraryError,
    ProblemError as ProblemError,
    UnavailableProblemError as UnavailableProblemError,
    UnreachableError as UnreachableError,
)
from .following import AsyncFollowing as AsyncFollowing, Following as Following
from .tables import (
    AsyncKeyedTable as AsyncKeyedTable,
    AsyncTables as AsyncTables,
    KeyedTable as KeyedTable,
    Tables as Tables,
)
