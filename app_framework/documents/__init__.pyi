from .databases import DocumentDatabases as DocumentDatabases
from .errors import (
    ConcurrencyError as ConcurrencyError,
    DatabaseUnavailableError as DatabaseUnavailableError,
    DocumentConflictError as DocumentConflictError,
    DocumentExistsError as DocumentExistsError,
    UnknownDatabaseError as UnknownDatabaseError,
    UnknownDocumentError as UnknownDocumentError,
)
from .settings import ConflictResolver as ConflictResolver
from .tasks.subscriptions import Subscriptions as Subscriptions
