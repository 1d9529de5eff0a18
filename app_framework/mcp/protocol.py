"""The messages of the Model Context Protocol: JSON-RPC without a session, in both generations of the protocol."""

from __future__ import annotations

from base64 import b64decode, b64encode
from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import Any

from app_framework import __version__

NEWEST = "2026-07-28"
"""The version without `initialize`. Its clients name it in every request."""
OLDER = ("2025-11-25", "2025-06-18", "2025-03-26")
VERSION_KEY = "io.modelcontextprotocol/protocolVersion"
CAPABILITIES_KEY = "io.modelcontextprotocol/clientCapabilities"
SERVER_KEY = "io.modelcontextprotocol/serverInfo"
VERSION_HEADER = "MCP-Protocol-Version"
METHOD_HEADER = "Mcp-Method"
NAME_HEADER = "Mcp-Name"
SERVER = {"name": "app-framework", "version": __version__}
CHANGES = {"ttlMs": 0, "cacheScope": "private"}
"""The time for which clients may keep the list of tools."""
ECHOED_CHARS_MAX = 80

PARSE_ERROR = -32700
INVALID_REQUEST = -32600
UNKNOWN_METHOD = -32601
INVALID_PARAMS = -32602
HEADER_MISMATCH = -32020
UNSUPPORTED_VERSION = -32022

Tool = Mapping[str, Any]
Call = Callable[[str, Mapping[str, Any]], Awaitable[Mapping[str, Any]]]


@dataclass(frozen=True, slots=True)
class McpReply:
    """The response to a message, with its HTTP status."""

    status: int
    message: Mapping[str, Any] | None = None  # None for a notification

    @classmethod
    def error(cls, status: int, id_: object, code: int, text: str, **data: object) -> McpReply:
        """Return an error of JSON-RPC."""
        error = {"code": code, "message": text, **({"data": data} if data else {})}
        return cls(status, {"jsonrpc": "2.0", "id": id_, "error": error})


async def handle_message(
    message: object, headers: Iterable[tuple[str, str]], tools: Sequence[Tool], call: Call
) -> McpReply:
    """Return the response to a message.

    Args:
        message: the parsed message.
        headers: the headers of its request.
        tools: the descriptions of the tools.
        call: runs a tool by its name with its arguments.
    """
    if not isinstance(message, Mapping) or not _is_well_formed(message):
        text = 'a message is one JSON object with `"jsonrpc": "2.0"`, a `method`, and a text or an integer as `id`'
        return McpReply.error(400, None, INVALID_REQUEST, text)
    if refusal := _check_envelope(message, list(headers)):
        return refusal
    if "id" not in message:
        return McpReply(202)
    id_ = message["id"]
    method = message["method"]
    params = message.get("params") or {}
    is_newest = VERSION_KEY in _meta(message)
    result: dict[str, Any]
    if method == "initialize" and not is_newest:
        wanted = params.get("protocolVersion")
        version = wanted if wanted in OLDER else OLDER[0]
        result = {"protocolVersion": version, "capabilities": {"tools": {}}, "serverInfo": SERVER}
    elif method == "server/discover":
        result = {"supportedVersions": [NEWEST], "capabilities": {"tools": {}}, "_meta": {SERVER_KEY: SERVER}} | CHANGES
    elif method == "tools/list":
        result = {"tools": list(tools), **(CHANGES if is_newest else {})}
    elif method == "tools/call":
        name = params.get("name")
        arguments = params.get("arguments")
        if name not in [tool["name"] for tool in tools] or not isinstance(arguments, Mapping | None):
            known = ", ".join(tool["name"] for tool in tools)
            return McpReply.error(200, id_, INVALID_PARAMS, f"`name` is one of {known}, and `arguments` is an object")
        result = {**await call(str(name), arguments or {})}
    elif method == "ping" and not is_newest:
        result = {}
    else:
        # Older clients take 404 for the end of their session.
        text = f"this server has no method {method[:ECHOED_CHARS_MAX]!r}"
        return McpReply.error(404 if is_newest else 200, id_, UNKNOWN_METHOD, text)
    if is_newest:
        result |= {"resultType": "complete", "_meta": {SERVER_KEY: SERVER}}
    return McpReply(200, {"jsonrpc": "2.0", "id": id_, "result": result})


def routing_headers(message: object) -> dict[str, str]:
    """Return the headers that repeat a request of the newest version for proxies; none for older versions.

    >>> routing_headers({"method": "tools/call", "params": {"name": "größe", "_meta": {VERSION_KEY: NEWEST}}})
    {'MCP-Protocol-Version': '2026-07-28', 'Mcp-Method': 'tools/call', 'Mcp-Name': '=?base64?Z3LDtsOfZQ==?='}
    """
    if not isinstance(message, Mapping) or VERSION_KEY not in _meta(message):
        return {}
    values = {VERSION_HEADER: _meta(message)[VERSION_KEY], METHOD_HEADER: message.get("method")}
    if message.get("method") == "tools/call" and "name" in message["params"]:
        values[NAME_HEADER] = message["params"]["name"]
    return {header: _encode(str(value)) for header, value in values.items()}


def _is_well_formed(message: Mapping[str, Any]) -> bool:
    return (
        message.get("jsonrpc", "2.0") == "2.0"
        and isinstance(message.get("method"), str)
        and type(message.get("id", 0)) in (str, int)
        and isinstance(message.get("params"), Mapping | None)
    )


def _check_envelope(message: Mapping[str, Any], headers: Sequence[tuple[str, str]]) -> McpReply | None:
    """Return the refusal of a message whose version is unknown, or whose headers say something else than its body."""

    def values(header: str) -> list[str]:
        return [value for name, value in headers if name.lower() == header.lower()]

    id_ = message.get("id")
    meta = _meta(message)
    version = meta.get(VERSION_KEY, next(iter(values(VERSION_HEADER)), OLDER[0]))
    if VERSION_KEY not in meta and (version in OLDER or message["method"] == "initialize"):
        return None
    if "id" in message and (VERSION_KEY in meta or version == NEWEST):
        if not isinstance(meta.get(VERSION_KEY), str) or CAPABILITIES_KEY not in meta:
            return McpReply.error(
                400, id_, INVALID_PARAMS, f"`params._meta` needs {VERSION_KEY} and {CAPABILITIES_KEY}"
            )
        for header, expected in routing_headers(message).items():
            if [_decode(value) for value in values(header)] != [_decode(expected)]:
                text = f"the body needs the header `{header}: {expected[:ECHOED_CHARS_MAX]}`, once"
                return McpReply.error(400, id_, HEADER_MISMATCH, text)
    if version == NEWEST:
        return None
    requested = str(version)[:ECHOED_CHARS_MAX]
    supported = [NEWEST] if VERSION_KEY in meta else [NEWEST, *OLDER]
    text = f"this server does not speak version {requested!r} of the protocol"
    return McpReply.error(400, id_, UNSUPPORTED_VERSION, text, supported=supported, requested=requested)


def _meta(message: Mapping[str, Any]) -> Mapping[str, Any]:
    params = message.get("params")
    meta = params.get("_meta") if isinstance(params, Mapping) else None
    return meta if isinstance(meta, Mapping) else {}


def _encode(value: str) -> str:
    if value.isascii() and value.isprintable() and value == value.strip() and not value.startswith("=?"):
        return value
    return f"=?base64?{b64encode(value.encode(errors='replace')).decode()}?="


def _decode(value: str) -> str:
    if value.startswith("=?base64?") and value.endswith("?="):
        with suppress(ValueError):
            return b64decode(value[len("=?base64?") : -len("?=")], validate=True).decode()
    return value
