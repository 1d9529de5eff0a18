"""The shared secret of a cluster's nodes. Keys are derived from it, and it is never sent.

>>> ours = ClusterSecret(b"correct horse battery staple")
>>> proof = ours.proof("cluster/peer", b'{"node":"b"}')
>>> ours.verify("cluster/peer", b'{"node":"b"}', proof), ours.verify("cluster/peer", b'{"node":"c"}', proof)
(True, False)
"""

from __future__ import annotations

import hashlib
import hmac

from app_framework.security.errors import SecretTooShortError
from app_framework.security.password import encoded

SECRET_BYTES_MIN = 16
"""The minimum length in bytes. A shorter secret could be found by trying, with the help of a single proof."""

DERIVED_BYTES_MAX = 255 * 32
"""The maximum length of a key derived by HKDF with SHA-256 (RFC 5869)."""

_SALT = b"app-framework/cluster/1"
"""A public constant. It makes these keys differ from those that other programs derive from the same secret."""


class ClusterSecret:
    """The secret that makes a node a member of its cluster.

    Each purpose has a key of its own (HKDF-SHA256). A known key, such as a NATS password in a server's file, therefore
    reveals nothing about the others. Secrets with the same bytes are equal.

    A proof shows that the author of a payload knows the secret, but not when it was written. To prevent replays,
    include something unique in the payload, such as a nonce of the other side and the names of both.

    Args:
        secret: at least 16 bytes. A text is encoded in UTF-8, without surrounding white space.
        name: the name of the setting, for error messages.

    Raises:
        SecretTooShortError: when the secret could be guessed.
    """

    __slots__ = ("_prk",)

    def __init__(self, secret: str | bytes, *, name: str = "cluster.secret") -> None:
        raw = secret.strip().encode() if isinstance(secret, str) else bytes(secret)
        if len(raw) < SECRET_BYTES_MIN:
            raise SecretTooShortError(name, len(raw), SECRET_BYTES_MIN)
        self._prk = hmac.digest(_SALT, raw, "sha256")

    def derive(self, purpose: str, length: int = 32) -> bytes:
        """Return the key for a purpose. It is the same on every node.

        Args:
            purpose: a name for the use of the key, such as ``nats/routes``; not empty.
            length: the length in bytes.

        Raises:
            ValueError: when the purpose is empty or the length is not supported.
        """
        if not purpose or not 0 < length <= DERIVED_BYTES_MAX:
            raise ValueError(f"a key needs a purpose and a length from 1 to {DERIVED_BYTES_MAX}")
        block = b""
        derived = b""
        counter = 1
        while len(derived) < length:
            block = hmac.digest(self._prk, block + purpose.encode() + bytes([counter]), "sha256")
            derived += block
            counter += 1
        return derived[:length]

    def proof(self, purpose: str, payload: bytes) -> str:
        """Return a proof that the sender of a payload knows the secret: an HMAC with a key for this purpose.

        The text needs no quoting in headers and JSON.
        """
        return encoded(hmac.digest(self.derive(f"proof/{purpose}"), payload, "sha256"))

    def verify(self, purpose: str, payload: bytes, proof: str) -> bool:
        """Return whether a proof belongs to a payload. Right and wrong proofs take the same time."""
        return hmac.compare_digest(self.proof(purpose, payload).encode(), proof.encode("utf-8", "replace"))

    def __eq__(self, other: object) -> bool:
        return isinstance(other, ClusterSecret) and hmac.compare_digest(self._prk, other._prk)

    def __hash__(self) -> int:
        return hash(hashlib.sha256(self._prk).digest())

    def __repr__(self) -> str:
        return "<ClusterSecret>"
