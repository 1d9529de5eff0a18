from .errors import (
    ClusterDataError as ClusterDataError,
    ConflictError as ConflictError,
    EntryExistsError as EntryExistsError,
    NodeRefusedError as NodeRefusedError,
    NoQuorumError as NoQuorumError,
    NotLeaderError as NotLeaderError,
    UnknownNodeError as UnknownNodeError,
    UnreachableNodeError as UnreachableNodeError,
)
from .service import ClusterService as ClusterService
from .state.view import ClusterView as ClusterView, Decision as Decision, NodeDocument as NodeDocument
