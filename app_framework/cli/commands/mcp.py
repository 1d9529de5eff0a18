"""`af mcp`: passes the messages of an assistant, which starts this program, to a node."""

from __future__ import annotations

import json
import sys
from contextlib import suppress

import click

from app_framework.cli.connection import Connection, connecting
from app_framework.client import Client
from app_framework.client.failover import Request, error_of
from app_framework.errors import FrameworkError, UserError
from app_framework.mcp.protocol import routing_headers

FAILED = -32000
"""The code of JSON-RPC for an error of the server."""


@click.command("mcp")
@connecting
def command(connection: Connection) -> None:
    """Let an assistant on this machine read the cubes of a node.

    The assistant starts this program. It speaks the Model Context Protocol on standard input and output.
    """
    client = None
    for line in sys.stdin.buffer:
        try:
            client = client or connection.client(failover=True)
            response = _pass_on(client, line)
        except (UserError, FrameworkError) as error:
            response = _encode_refusal(line, str(error))
        if response:
            sys.stdout.buffer.write(response + b"\n")
            sys.stdout.buffer.flush()
    if client is not None:
        client.close()


def _pass_on(client: Client, line: bytes) -> bytes:
    """Return the response of the node to a message. Errors of the protocol are responses, whatever their status is."""
    headers = {"Content-Type": "application/json"}
    with suppress(ValueError, RecursionError):  # the node says what is wrong
        headers |= routing_headers(json.loads(line))
    response = client.send_in_thread(Request("POST", "/mcp", line, headers, is_retryable=True), client.timeout_s)
    if not response.is_success and not response.content.startswith(b'{"jsonrpc"'):
        raise error_of(response)
    return response.content


def _encode_refusal(line: bytes, reason: str) -> bytes:
    """Return the error for a message that got no response from the node; empty for a notification."""
    try:
        message = json.loads(line)
    except ValueError:
        message = {"id": None}
    if not isinstance(message, dict) or "id" not in message:
        return b""
    return json.dumps({"jsonrpc": "2.0", "id": message["id"], "error": {"code": FAILED, "message": reason}}).encode()
