"""Error messages and exit codes of commands that call a node."""

from __future__ import annotations

import contextlib
import json
import socket
from collections.abc import Iterator
from http import HTTPStatus
from pathlib import Path
from typing import TYPE_CHECKING
from urllib.parse import urlsplit

import click

from app_framework._internal.system.terminal import quote_argument
from app_framework.cli.cluster_text import NO_QUORUM
from app_framework.cli.connection import UNREACHABLE

if TYPE_CHECKING:
    from app_framework.client import ProblemError

REFUSED = 1
_CORRECT = "Fix the problem and try again."
_RETRY = "Try again in a few seconds."
_NAME_AUTHORITY = "Specify the certificate of the CA that has signed the node's: --ca FILE (AF_CA)"
_START = "Start the node, or specify a running one: --url URL"
_CHECK_ADDRESS = (
    "Check --url (AF_URL). Use the node's management port if it has one, and no path except the prefix of a proxy."
)
_NODE_FILES = (".app/*/cluster/node.json", "*/cluster/node.json")
"""The files in which nodes that were started in this folder remember the other nodes of their cluster."""
_NODES_ASKED = 10
_CONNECT_S = 0.5

_ACTIONS = {
    "UNAUTHENTICATED": "Log in with: af login URL, with --user NAME and AF_PASSWORD, or with AF_TOKEN.",
    "FORBIDDEN": "Log in as a user who has this role.",
    "INTERNAL": "Search the node's log for the request id to find the cause.",
    "NO_QUORUM": "Run af cluster status to see which nodes are down. If they are lost for good, run: af "
    "cluster recover",
    "NOT_LEADER": "Try again in a few seconds: a leader is being elected.",
    "UNSTABLE": _RETRY,
    "NOT_FOUND": "List the members: af cluster status",
    "UNKNOWN_CUBE": "List the cubes: af cubes",
    "UNKNOWN_LEVEL": "Describe a cube: af cubes CUBE",
    "UNKNOWN_MEASURE": "Describe a cube: af cubes CUBE",
    "OVERLOADED": _RETRY,
    "SERVICE_UNAVAILABLE": _RETRY,
    "TIMEOUT": "Narrow the query, or allow more time.",
    "TOO_LARGE": "Request less.",
}
_CERTIFICATE_ACTIONS = {
    **dict.fromkeys((9, 10), "Renew the certificate, and check the clocks of both machines."),
    **dict.fromkeys((62, 64), "Use a host name or an address that the node's certificate names: --url URL"),
}
"""By the code of OpenSSL: not yet valid or expired, and for another host name or address."""


class CommandRefusedError(click.ClickException):
    """Raised when a node refuses the request of a command.

    Attributes:
        action: the way to solve the problem.
    """

    exit_code = REFUSED

    def __init__(self, problem: ProblemError) -> None:
        super().__init__(_describe_with_leader(problem))
        self.action = _ACTIONS.get(problem.code, _CORRECT)
        if self.action == _RETRY and problem.facts.get("retryable") is False:
            self.action = _CORRECT
        if problem.code == "NOT_FOUND" and "node" not in problem.facts:
            self.action = _CORRECT  # no member is missing, but a document or an entry
        if is_wrong_address(problem):
            self.action = _CHECK_ADDRESS
        if "missing" in problem.facts:
            self.action = "Correct the data on these nodes, or use --partial to get the answer with its marks."
        if "members" in problem.facts:
            self.action = (
                "Start the node or restore its network connection, or use --partial to query without its data."
            )


class WithoutQuorumError(CommandRefusedError):
    """Raised when the cluster has no majority."""

    exit_code = NO_QUORUM


class NoCommandResponseError(click.ClickException):
    """Raised when no node responds, or the response was lost."""

    exit_code = UNREACHABLE

    def __init__(self, error: Exception) -> None:
        from app_framework._internal.system.authorities import find_certificate_error

        super().__init__(_end_sentence(str(error)))
        others = " or ".join(f"--url {quote_argument(url)} (node {name})" for name, url in _list_running_nodes())
        self.action = f"Add {others} to use a running node." if others else _START
        if refusal := find_certificate_error(error):
            self.action = _CERTIFICATE_ACTIONS.get(getattr(refusal, "verify_code", 0), _NAME_AUTHORITY)


@contextlib.contextmanager
def cluster_call() -> Iterator[None]:
    """Convert the errors of the client to errors of a command, with a message and an exit code.

    Raises:
        CommandRefusedError: if a node refused the request.
        NoCommandResponseError: if no node responded.
    """
    try:
        yield
    except Exception as error:
        from app_framework.errors import ServiceUnavailableError

        problem = problem_of(error)
        if problem is not None:
            refused = WithoutQuorumError if problem.code == "NO_QUORUM" else CommandRefusedError
            raise refused(problem) from error
        if isinstance(error, ServiceUnavailableError):
            raise NoCommandResponseError(error) from error
        raise


def problem_of(error: BaseException) -> ProblemError | None:
    """Return the problem that a node reported, or None for any other error."""
    try:
        from app_framework.client import ProblemError
    except ModuleNotFoundError:
        return None
    return error if isinstance(error, ProblemError) else None


def is_wrong_address(problem: ProblemError) -> bool:
    """Return whether the address leads to no node. Every node serves this path, and a client requests it first."""
    return problem.status == HTTPStatus.NOT_FOUND and problem.url.endswith("/api/cluster")


def _list_running_nodes() -> Iterator[tuple[str, str]]:
    """Yield name and URL of the running nodes that the nodes of this folder know, if the command names no node."""
    context = click.get_current_context(silent=True)
    if context is None or any(context.params.get(name) for name in ("url", "daemon")):
        return
    known: dict[str, str] = {}
    for file in (found for pattern in _NODE_FILES for found in Path().glob(pattern)):
        with contextlib.suppress(OSError, ValueError, LookupError, TypeError):  # the node itself reports a damaged file
            known |= {peer["url"]: peer["id"] for peer in json.loads(file.read_bytes())["peers"]}
    for url, name in sorted(known.items())[:_NODES_ASKED]:
        address = urlsplit(url)
        with (
            contextlib.suppress(OSError, ValueError),
            socket.create_connection((address.hostname, address.port), _CONNECT_S),
        ):
            yield name, url


def _describe_with_leader(problem: ProblemError) -> str:
    leader = problem.leader
    message = str(problem) if leader is None or leader in problem.detail else f"{problem} (leader: {leader})"
    return _end_sentence(message)


def _end_sentence(text: str) -> str:
    return text if text.endswith((".", "?", "!")) else f"{text}."
