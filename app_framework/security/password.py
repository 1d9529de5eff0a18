"""Password hashes, made with scrypt. Each hash contains the parameters with which it was made.

>>> kept = PasswordHash.of("open sesame", QUICK)
>>> str(kept).split(":")[:4]
['scrypt', '16384', '8', '1']
>>> PasswordHash.parse(str(kept)).matches("open sesame"), kept.matches("open barley")
(True, False)
"""

from __future__ import annotations

import hashlib
import hmac
import secrets
import unicodedata
from base64 import urlsafe_b64decode, urlsafe_b64encode
from dataclasses import dataclass

from app_framework.security.errors import InvalidHashError, InvalidPasswordError

SCHEME = "scrypt"
PASSWORD_BYTES_MAX = 1024
"""The maximum length of a password in bytes."""

MEMORY_BYTES_MAX = 256 << 20
"""The maximum memory for checking one password, whatever parameters its hash has."""

WORK_MAX = 1 << 23
"""The maximum of N · r · p in a hash. A check with this value takes some seconds."""

_SALT_BYTES = 16
_HASH_BYTES = 32
_SLACK_BYTES = 1 << 20


@dataclass(frozen=True, slots=True)
class Cost:
    """The scrypt parameters, which decide how slow a check is (RFC 7914)."""

    n: int  # the number of iterations, a power of two
    r: int  # the size of a block; memory is 128 · n · r bytes
    p: int  # the number of repetitions

    @property
    def memory_bytes(self) -> int:
        """The memory that one check uses."""
        return 128 * self.r * (self.n + self.p + 2)


STRONG = Cost(1 << 15, 8, 3)
"""The cost of hashes in files, which could be stolen: 32 MB and about 0.2 s, as OWASP recommends."""

QUICK = Cost(1 << 14, 8, 1)
"""The cost of hashes of plain passwords, which exist only in memory: 16 MB and about 0.04 s."""


@dataclass(frozen=True, slots=True, repr=False)
class PasswordHash:
    """The hash of a password. Its text ``scrypt:N:r:p:SALT:HASH`` needs no quotes in YAML and environment variables.

    Args:
        cost: the scrypt parameters.
        salt: random bytes, different for each password.
        digest: the result of scrypt for password and salt.
    """

    cost: Cost
    salt: bytes
    digest: bytes

    @classmethod
    def of(cls, password: str, cost: Cost = STRONG, *, salt: bytes = b"") -> PasswordHash:
        """Return the hash of a password, by default with a new salt.

        Raises:
            InvalidPasswordError: when the password is empty, too long, or contains a NUL character.
        """
        salt = salt or secrets.token_bytes(_SALT_BYTES)
        return cls(cost, salt, _run_scrypt(check_password(password), salt, cost, _HASH_BYTES))

    @classmethod
    def decoy(cls, cost: Cost) -> PasswordHash:
        """Return a hash that matches no password, but takes as long to check as a real one."""
        return cls(cost, secrets.token_bytes(_SALT_BYTES), secrets.token_bytes(_HASH_BYTES))

    @classmethod
    def parse(cls, text: str) -> PasswordHash:
        """Return the hash for its text form.

        Raises:
            InvalidHashError: when the text is damaged, or a check would exceed the limits.
        """
        scheme, *fields = text.strip().split(":")
        if scheme != SCHEME or len(fields) != 5:
            raise InvalidHashError(f"it is not of the form {SCHEME}:N:r:p:SALT:HASH")
        salt = _decode_base64(fields[3], "salt")
        digest = _decode_base64(fields[4], "hash")
        if not 8 <= len(salt) <= 64 or not 16 <= len(digest) <= 64:
            raise InvalidHashError("the salt or the hash is too short or too long")
        return cls(_parse_cost(fields[:3]), salt, digest)

    def matches(self, password: str) -> bool:
        """Return whether a password matches. Wrong ones take as long as right ones. It is slow, so use a thread."""
        raw = _encode_password(password)
        if not _can_be_hashed(raw):
            return False
        return hmac.compare_digest(_run_scrypt(raw, self.salt, self.cost, len(self.digest)), self.digest)

    def __str__(self) -> str:
        cost = f"{self.cost.n}:{self.cost.r}:{self.cost.p}"
        return f"{SCHEME}:{cost}:{encoded(self.salt)}:{encoded(self.digest)}"

    def __repr__(self) -> str:
        return f"<PasswordHash {SCHEME} {self.cost.n}:{self.cost.r}:{self.cost.p}>"


class PlainPassword:
    """A password of the configuration, which behaves like its hash. Hashing all of them would delay each start.

    Args:
        password: a password that `check_password` accepts.
        salt: the salt of its hash.
    """

    cost = QUICK

    def __init__(self, password: str, salt: bytes) -> None:
        self._raw = check_password(password)
        self._salt = salt
        self._hash: PasswordHash | None = None

    def matches(self, password: str) -> bool:
        """Do what `PasswordHash.matches` does. The first check takes as long as any other, so it reveals no user."""
        raw = _encode_password(password)
        if not _can_be_hashed(raw):
            return False
        digest = _run_scrypt(raw, self._salt, self.cost, _HASH_BYTES)  # it makes guessing slow
        # Digests have the same length, so the time of the comparison does not show that of the password.
        if not hmac.compare_digest(hashlib.sha256(raw).digest(), hashlib.sha256(self._raw).digest()):
            return False
        self._hash = PasswordHash(self.cost, self._salt, digest)
        return True

    def __str__(self) -> str:
        if self._hash is None:
            self._hash = PasswordHash(self.cost, self._salt, _run_scrypt(self._raw, self._salt, self.cost, _HASH_BYTES))
        return str(self._hash)

    def __repr__(self) -> str:
        return "<PlainPassword>"


def is_hash(text: str) -> bool:
    """Return whether a text has the form of a hash, not of a password.

    >>> is_hash("scrypt:16384:8:1:…"), is_hash("scrypted")
    (True, False)
    """
    return text.lstrip().startswith(f"{SCHEME}:")


def check_password(password: str) -> bytes:
    """Return the bytes of a password that are hashed.

    Raises:
        InvalidPasswordError: when the password is empty, too long, or contains a NUL character.
    """
    raw = _encode_password(password)
    if not raw:
        raise InvalidPasswordError("it is empty")
    if b"\0" in raw:
        raise InvalidPasswordError("it holds a NUL character")  # scrypt ignores NUL characters at the end
    if len(raw) > PASSWORD_BYTES_MAX:
        raise InvalidPasswordError(f"it has more than {PASSWORD_BYTES_MAX} bytes")
    return raw


def _can_be_hashed(raw: bytes) -> bool:
    return len(raw) <= PASSWORD_BYTES_MAX and b"\0" not in raw


def _encode_password(password: str) -> bytes:
    """Return the bytes of a password, in the same form for all keyboards (RFC 7617 requires normalization)."""
    return unicodedata.normalize("NFC", password).encode("utf-8", "surrogateescape")


def _run_scrypt(password: bytes, salt: bytes, cost: Cost, length: int) -> bytes:
    memory = cost.memory_bytes + _SLACK_BYTES
    return hashlib.scrypt(password, salt=salt, n=cost.n, r=cost.r, p=cost.p, maxmem=memory, dklen=length)


def _parse_cost(fields: list[str]) -> Cost:
    if not all(field.isascii() and field.isdigit() and len(field) < 9 for field in fields):
        raise InvalidHashError("N, r and p must be numbers")
    cost = Cost(*map(int, fields))
    if cost.n < 2 or cost.n & (cost.n - 1) or not cost.r or not cost.p:
        raise InvalidHashError("N must be a power of two, r and p at least 1")
    if cost.memory_bytes > MEMORY_BYTES_MAX or cost.n * cost.r * cost.p > WORK_MAX:
        raise InvalidHashError(f"a check would need more than {MEMORY_BYTES_MAX >> 20} MiB or some seconds")
    return cost


def encoded(raw: bytes) -> str:
    """Return bytes as text that needs no quoting in headers and addresses."""
    return urlsafe_b64encode(raw).rstrip(b"=").decode()


def _decode_base64(text: str, what: str) -> bytes:
    try:
        return urlsafe_b64decode(f"{text}{'=' * (-len(text) % 4)}".encode("ascii"))
    except ValueError:
        raise InvalidHashError(f"its {what} is damaged") from None
