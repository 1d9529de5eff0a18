"""Document databases: JSON documents that are replicated between nodes, and accept writes on each of them.

async def greet(databases: DocumentDatabases) -> None:
    await databases["Spade"].write([change_of("users/1", '{"Name": "Ada"}')])
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from app_framework._internal.lazy_exports import lazy_exports

if TYPE_CHECKING:
    from app_framework.documents.database import DocumentDatabase as DocumentDatabase
    from app_framework.documents.databases import DocumentDatabases as DocumentDatabases
    from app_framework.documents.errors import (
        ConcurrencyError as ConcurrencyError,
        DatabaseUnavailableError as DatabaseUnavailableError,
        DocumentConflictError as DocumentConflictError,
        DocumentExistsError as DocumentExistsError,
        UnknownDatabaseError as UnknownDatabaseError,
        UnknownDocumentError as UnknownDocumentError,
    )
    from app_framework.documents.model.change_vector import ChangeVector as ChangeVector
    from app_framework.documents.settings import ConflictResolver as ConflictResolver
    from app_framework.documents.storage.database_file import Change as Change
    from app_framework.documents.storage.document import change_of as change_of, document_text as document_text
    from app_framework.documents.tasks.ongoing_task import (
        OngoingTask as OngoingTask,
        OngoingTasks as OngoingTasks,
        TaskSource as TaskSource,
    )
    from app_framework.documents.tasks.subscriptions import Subscriptions as Subscriptions
    from app_framework.documents.transactions.cluster_transactions import ClusterTransactions as ClusterTransactions
    from app_framework.documents.transactions.compare_exchange import CompareExchange as CompareExchange

lazy_exports(
    globals(),
    {
        "app_framework.documents.database": ["DocumentDatabase"],
        "app_framework.documents.databases": ["DocumentDatabases"],
        "app_framework.documents.errors": [
            "ConcurrencyError",
            "DatabaseUnavailableError",
            "DocumentConflictError",
            "DocumentExistsError",
            "UnknownDatabaseError",
            "UnknownDocumentError",
        ],
        "app_framework.documents.model.change_vector": ["ChangeVector"],
        "app_framework.documents.settings": ["ConflictResolver"],
        "app_framework.documents.storage.database_file": ["Change"],
        "app_framework.documents.storage.document": ["change_of", "document_text"],
        "app_framework.documents.tasks.ongoing_task": ["OngoingTask", "OngoingTasks", "TaskSource"],
        "app_framework.documents.tasks.subscriptions": ["Subscriptions"],
        "app_framework.documents.transactions.cluster_transactions": ["ClusterTransactions"],
        "app_framework.documents.transactions.compare_exchange": ["CompareExchange"],
    },
)
