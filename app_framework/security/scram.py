"""SCRAM-SHA-256 (RFC 5802 and 7677), with which a client proves that it knows a secret without sending it."""

from __future__ import annotations

import hashlib
import hmac
import secrets
import stringprep
import unicodedata
from dataclasses import dataclass

ITERATIONS = 4096
"""The rounds of PBKDF2, as in PostgreSQL. Clients compute them for each login."""

SALT = secrets.token_bytes(16)
"""The salt of all verifiers, which exist only in the memory of this process.

A client learns the salt before it proves anything. With a single one, it cannot tell which names exist, and its proof
can be checked against every token.
"""

_PROHIBITED = (
    *(stringprep.in_table_a1, stringprep.in_table_c21_c22, stringprep.in_table_c3, stringprep.in_table_c4),
    *(stringprep.in_table_c5, stringprep.in_table_c6, stringprep.in_table_c7, stringprep.in_table_c8),
    stringprep.in_table_c9,
)


@dataclass(frozen=True, slots=True, repr=False)
class ScramProof:
    """The response of a client to a challenge."""

    transcript: bytes  # the messages of both sides, which RFC 5802 calls AuthMessage
    proof: bytes


@dataclass(frozen=True, slots=True, repr=False)
class ScramVerifier:
    """The keys with which a server checks proofs of one secret."""

    stored_key: bytes
    server_key: bytes

    @classmethod
    def of(cls, secret: str) -> ScramVerifier:
        """Return the verifier of a password or token."""
        salted = hashlib.pbkdf2_hmac("sha256", _prepare(secret).encode("utf-8", "surrogateescape"), SALT, ITERATIONS)
        client_key = hmac.digest(salted, b"Client Key", "sha256")
        return cls(hashlib.sha256(client_key).digest(), hmac.digest(salted, b"Server Key", "sha256"))

    def accepts(self, proof: ScramProof) -> bool:
        """Return whether a proof was made with the secret."""
        signature = hmac.digest(self.stored_key, proof.transcript, "sha256")
        client_key = bytes(one ^ other for one, other in zip(proof.proof, signature, strict=False))
        return hmac.compare_digest(hashlib.sha256(client_key).digest(), self.stored_key)

    def sign(self, proof: ScramProof) -> bytes:
        """Return the signature that proves to the client that the server knows the secret, too."""
        return hmac.digest(self.server_key, proof.transcript, "sha256")


def _prepare(secret: str) -> str:
    r"""Return a secret after SASLprep (RFC 4013). Like clients of PostgreSQL, keep one that SASLprep refuses.

    >>> _prepare("I\u00adX"), _prepare("\u2168\u00a0"), _prepare("\u2168\x07") == "\u2168\x07"
    ('IX', 'IX ', True)
    """
    if secret.isascii():  # it is either unchanged or refused
        return secret
    mapped = "".join(" " if stringprep.in_table_c12(c) else "" if stringprep.in_table_b1(c) else c for c in secret)
    text = unicodedata.normalize("NFKC", mapped)
    if not text or any(is_in(character) for character in text for is_in in _PROHIBITED):
        return secret
    if any(map(stringprep.in_table_d1, text)):  # a text from right to left must not be mixed with others
        is_whole = stringprep.in_table_d1(text[0]) and stringprep.in_table_d1(text[-1])
        return text if is_whole and not any(map(stringprep.in_table_d2, text)) else secret
    return text
