"""Asks a client for its password: for a proof of it with SCRAM, or for the password itself."""

from __future__ import annotations

import re
import secrets
from base64 import b64decode, b64encode

from app_framework.security.scram import ITERATIONS, SALT, ScramProof
from app_framework.sql_endpoint.errors import PROTOCOL_VIOLATION, SqlError
from app_framework.sql_endpoint.protocol.client_stream import ClientStream
from app_framework.sql_endpoint.protocol.messages import MessageReader, malformed, message

PASSWORD_BYTES_MAX = 65_535
"""The longest password, as in PostgreSQL. A token with 200 groups has more than 10 kB."""
SCRAM_BYTES_MAX = 2_048
MECHANISM = "SCRAM-SHA-256"

_CLEAR_TEXT = 3
_SASL = 10
_SASL_CONTINUE = 11
_SASL_FINAL = 12
_CLIENT_FIRST = re.compile(rb"(?P<header>[ny],,)(?P<bare>n=[^,]*,r=(?P<nonce>[!-+\--~]+)(?:,.*)?)", re.DOTALL)
_CLIENT_FINAL = re.compile(
    rb"(?P<signed>c=(?P<header>[^,]*),r=(?P<nonce>[^,]*)(?:,.*)?),p=(?P<proof>[A-Za-z0-9+/]{43}=)", re.DOTALL
)


class PasswordExchange:
    """The messages in which one client authenticates. Its methods raise `SqlError` if the client breaks the protocol.

    Attributes:
        source: the address of the client.
    """

    def __init__(self, stream: ClientStream) -> None:
        self._stream = stream
        self.source = stream.source

    async def ask_for_password(self) -> str:
        """Return the password or token in clear text."""
        return MessageReader(await self._ask(_CLEAR_TEXT, b"", PASSWORD_BYTES_MAX)).text()

    async def ask_for_proof(self) -> ScramProof:
        """Return the proof of the client that it knows a secret."""
        initial = MessageReader(await self._ask(_SASL, f"{MECHANISM}\0\0".encode(), SCRAM_BYTES_MAX))
        if initial.text() != MECHANISM:
            raise SqlError(f"This server offers only {MECHANISM}, without channel binding.", PROTOCOL_VIOLATION)
        text = initial.value()
        first = _CLIENT_FIRST.fullmatch(await self._ask(_SASL_CONTINUE, b"", SCRAM_BYTES_MAX) if text is None else text)
        if first is None:
            raise malformed()
        nonce = first["nonce"] + b64encode(secrets.token_bytes(18))
        challenge = b"r=%b,s=%b,i=%d" % (nonce, b64encode(SALT), ITERATIONS)
        final = _CLIENT_FINAL.fullmatch(await self._ask(_SASL_CONTINUE, challenge, SCRAM_BYTES_MAX))
        if final is None or (final["header"], final["nonce"]) != (b64encode(first["header"]), nonce):
            raise malformed()
        return ScramProof(b",".join([first["bare"], challenge, final["signed"]]), b64decode(final["proof"]))

    def confirm_proof(self, signature: bytes) -> None:
        """End SCRAM with the signature of the server."""
        self._stream.send(message(b"R", _SASL_FINAL.to_bytes(4), b"v=", b64encode(signature)))

    async def _ask(self, request: int, data: bytes, bytes_max: int) -> bytes:
        # A proof does not reveal the password, but a listener could try guesses, and would read the rows.
        if not self._stream.is_private:
            hint = "Connect with sslmode=require. The node needs a certificate for it (server.ssl)."
            raise SqlError("Passwords are only read from encrypted connections.", "28000", hint)
        self._stream.send(message(b"R", request.to_bytes(4), data))
        await self._stream.flush()
        kind, body = await self._stream.receive(bytes_max)
        if kind != b"p":
            raise malformed()
        return body
