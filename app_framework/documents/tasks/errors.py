"""Errors of the ongoing tasks of document databases."""

from __future__ import annotations

from dataclasses import dataclass

from app_framework.errors import NoSuchNameError, ServiceUnavailableError, UserError


class TaskChangeError(UserError):
    """Raised when a task cannot be as requested.

    Attributes:
        field: the field of the request that is to blame.
        near: the names that were probably meant.
    """

    def __init__(self, field: str, reason: str, near: tuple[str, ...] = ()) -> None:
        self.field = field
        self.near = near
        super().__init__(field, reason)

    def __str__(self) -> str:
        return str(self.args[1])


class UnknownTaskError(NoSuchNameError):
    """Raised when a database has no such task."""

    code = "NOT_FOUND"
    field = "name"
    kind = "task"


class ReplicationPageError(UserError):
    """Raised when the documents that another cluster sends cannot be taken over. Nothing was stored."""


class OtherReplicaError(UserError):
    """Raised when another replica than before gets the documents of a task. It may lack earlier ones."""

    code = "CONCURRENCY"

    def __str__(self) -> str:
        return "another copy of the database answers now; read its position again"


@dataclass(eq=False)
class DeliveryError(ServiceUnavailableError):
    """Raised when the destination of a task does not take its documents now. The task tries it again."""

    code = "UNAVAILABLE"
    reason: str

    def __str__(self) -> str:
        return self.reason
