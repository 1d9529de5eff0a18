"""Document databases: JSON documents that are replicated between nodes, and accept writes on each of them."""

from __future__ import annotations

from typing import TYPE_CHECKING

from app_framework._internal.lazy_exports import lazy_exports

if TYPE_CHECKING:
    from app_framework.documents.databases import DocumentDatabases as DocumentDatabases
    from app_framework.documents.errors import (
        ConcurrencyError as ConcurrencyError,
        DatabaseUnavailableError as DatabaseUnavailableError,
        DocumentConflictError as DocumentConflictError,
        DocumentExistsError as DocumentExistsError,
        UnknownDatabaseError as UnknownDatabaseError,
        UnknownDocumentError as UnknownDocumentError,
    )
    from app_framework.documents.settings import ConflictResolver as ConflictResolver
    from app_framework.documents.tasks.subscriptions import Subscriptions as Subscriptions

lazy_exports(
    globals(),
    {
        "app_framework.documents.databases": ["DocumentDatabases"],
        "app_framework.documents.errors": [
            "ConcurrencyError",
            "DatabaseUnavailableError",
            "DocumentConflictError",
            "DocumentExistsError",
            "UnknownDatabaseError",
            "UnknownDocumentError",
        ],
        "app_framework.documents.settings": ["ConflictResolver"],
        "app_framework.documents.tasks.subscriptions": ["Subscriptions"],
    },
)
