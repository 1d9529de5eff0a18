"""One write to the stream, and the meaning of its refusal."""

from __future__ import annotations

import secrets
from dataclasses import dataclass
from hashlib import blake2b

from app_framework.cluster.errors import ConflictError, EntryExistsError, UnknownOutcomeError
from app_framework.cluster.store.jetstream_api import Stored


@dataclass(slots=True)
class WriteCall:
    """One write of a caller, which may need several attempts."""

    key: str  # the key of the entry
    expected: int  # the revision that the caller expects; 0 if the entry must not exist
    operation: str  # the id by which the stream recognises retried attempts
    # The revision that the subject must have: `expected`, or that of a tombstone if the entry must not exist.
    last: int
    is_doubtful: bool = False  # whether an attempt got no response

    def failure(self, otherwise: Exception) -> Exception:
        """Return the error for the caller.

        It says that nothing was written only if that is known.
        """
        return UnknownOutcomeError(self.key) if self.is_doubtful else otherwise

    def agrees_with(self, found: Stored | None) -> bool:
        """Return whether the entry has the state that the caller expects."""
        gone = found is None or found.is_deletion
        return gone if self.expected == 0 else found is not None and not gone and found.revision == self.expected

    def conflict(self, found: Stored | None) -> ConflictError:
        """Return the error that describes the present state of the entry."""
        if self.expected == 0:
            return EntryExistsError(self.key, found.revision if found else None)
        gone = found is None or found.is_deletion
        return ConflictError(self.key, self.expected, None if gone or found is None else found.revision)


def operation_id(action: str, key: str, expected: int, op_id: str) -> str:
    """Return the id by which the stream recognises retried attempts of a call.

    With the same `op_id`, another action, key or revision is still another call. Without `op_id`, only the attempts
    within one call are recognised.
    """
    text = f"{action} {key} {expected} {op_id or secrets.token_hex(16)}"
    return blake2b(text.encode(), digest_size=8).hexdigest()
