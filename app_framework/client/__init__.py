"""Cubes, keyed tables and documents, for components and for remote programs. It imports no server package.

>>> from app_framework.client import connect
>>> client = connect("http://localhost:8080", auth=("admin", "…"))       # doctest: +SKIP
>>> client.get_federated_nodes()                                          # doctest: +SKIP
>>> client.cubes["tpch"].query(["lines"], levels=["l_returnflag"])        # doctest: +SKIP
>>> store = DocumentStore("http://localhost:8080", "Spade")               # doctest: +SKIP
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from app_framework._internal.lazy_exports import lazy_exports

if TYPE_CHECKING:
    from app_framework.client.answer import Answer as Answer, CellRows as CellRows, Column as Column, Rows as Rows
    from app_framework.client.async_cubes import AsyncCube as AsyncCube, AsyncCubes as AsyncCubes
    from app_framework.client.client import Client as Client, connect as connect
    from app_framework.client.cube_writes import CubeCommit as CubeCommit
    from app_framework.client.cubes import Cube as Cube, Cubes as Cubes
    from app_framework.client.distribution import CubeDistribution as CubeDistribution, MaskReport as MaskReport
    from app_framework.client.documents.access import DocumentChange as DocumentChange
    from app_framework.client.documents.bulk_insert import (
        AsyncBulkInsert as AsyncBulkInsert,
        BulkInsert as BulkInsert,
        Progress as Progress,
    )
    from app_framework.client.documents.changes import Changes as Changes
    from app_framework.client.documents.errors import (
        AllNodesDownError as AllNodesDownError,
        ConcurrencyError as ConcurrencyError,
        ConflictingVersion as ConflictingVersion,
        DocumentConflictError as DocumentConflictError,
        DocumentExistsError as DocumentExistsError,
        DocumentTypeError as DocumentTypeError,
        ReplicationTimeoutError as ReplicationTimeoutError,
        SessionError as SessionError,
    )
    from app_framework.client.documents.session import (
        AsyncSession as AsyncSession,
        QueryOptions as QueryOptions,
        QueryResult as QueryResult,
        Session as Session,
    )
    from app_framework.client.documents.store import DocumentStore as DocumentStore
    from app_framework.client.documents.subscription import Subscription as Subscription
    from app_framework.client.errors import (
        AddressError as AddressError,
        AnswerLostError as AnswerLostError,
        AnswerWarning as AnswerWarning,
        MissingLibraryError as MissingLibraryError,
        ProblemError as ProblemError,
        UnavailableProblemError as UnavailableProblemError,
        UnreachableError as UnreachableError,
    )
    from app_framework.client.following import AsyncFollowing as AsyncFollowing, Following as Following
    from app_framework.client.tables import (
        AsyncKeyedTable as AsyncKeyedTable,
        AsyncTables as AsyncTables,
        KeyedTable as KeyedTable,
        Tables as Tables,
    )

lazy_exports(
    globals(),
    {
        "app_framework.client.answer": ["Answer", "CellRows", "Column", "Rows"],
        "app_framework.client.async_cubes": ["AsyncCube", "AsyncCubes"],
        "app_framework.client.client": ["Client", "connect"],
        "app_framework.client.cube_writes": ["CubeCommit"],
        "app_framework.client.cubes": ["Cube", "Cubes"],
        "app_framework.client.distribution": ["CubeDistribution", "MaskReport"],
        "app_framework.client.documents.access": ["DocumentChange"],
        "app_framework.client.documents.bulk_insert": ["AsyncBulkInsert", "BulkInsert", "Progress"],
        "app_framework.client.documents.changes": ["Changes"],
        "app_framework.client.documents.errors": [
            "AllNodesDownError",
            "ConcurrencyError",
            "ConflictingVersion",
            "DocumentConflictError",
            "DocumentExistsError",
            "DocumentTypeError",
            "ReplicationTimeoutError",
            "SessionError",
        ],
        "app_framework.client.documents.session": ["AsyncSession", "QueryOptions", "QueryResult", "Session"],
        "app_framework.client.documents.store": ["DocumentStore"],
        "app_framework.client.documents.subscription": ["Subscription"],
        "app_framework.client.errors": [
            "AddressError",
            "AnswerLostError",
            "AnswerWarning",
            "MissingLibraryError",
            "ProblemError",
            "UnavailableProblemError",
            "UnreachableError",
        ],
        "app_framework.client.following": ["AsyncFollowing", "Following"],
        "app_framework.client.tables": ["AsyncKeyedTable", "AsyncTables", "KeyedTable", "Tables"],
    },
)
