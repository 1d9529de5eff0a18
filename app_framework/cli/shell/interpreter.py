"""The commands of `af shell`, from a line of text to its output. `commands/shell.py` reads the lines.

>>> [each.usage for each in COMMANDS][:2]
['connect URL', 'federated nodes']
"""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from http import HTTPStatus
from typing import TYPE_CHECKING, Any, Literal
from urllib.parse import quote

from app_framework.cli.cluster_text import node_line, nodes_table, status_lines
from app_framework.cli.connection import Connection
from app_framework.cli.failures import CommandError
from app_framework.cli.output import as_json, description_list, say, table
from app_framework.cli.shell.documents import Documents
from app_framework.cli.shell.entries import Entries
from app_framework.cli.shell.words import split_words
from app_framework.client.errors import ProblemError
from app_framework.errors import did_you_mean, near_matches

if TYPE_CHECKING:
    from app_framework.client import Client

Lines = Iterator[str]

DEFAULT_TABLE = "entries"
LINE_CHARS_MAX = 1024 * 1024


class ExitShellError(Exception):
    """Raised when the user leaves the shell."""


@dataclass(frozen=True, slots=True)
class ShellCommand:
    """One command of the shell."""

    usage: str  # its words, with the arguments in capitals, and optional ones in brackets
    help: str  # the line in the output of `help`
    run: Callable[[Shell, Sequence[str]], Lines]  # receives the arguments and yields the output

    @property
    def words(self) -> tuple[str, ...]:
        """The words that a line with this command begins with."""
        return tuple(word for word in self.usage.split() if word.islower())

    @property
    def takes(self) -> tuple[str, ...]:
        """The arguments."""
        return tuple(self.usage.split()[len(self.words) :])


class Shell:
    """A connection to one node or its cluster, with the commands of the shell.

    Args:
        connection: the first node. It is called with the first command.
        json: whether to print responses as JSON.

    Attributes:
        table: the name of the current database or table of `put` and `get`.
    """

    def __init__(self, connection: Connection, *, json: bool = False) -> None:
        self._connection = connection
        self._client: Client | None = None
        self._json = json
        self.table = DEFAULT_TABLE
        self._is_database = False
        self._checked: tuple[Client, str] | None = None  # the table that was found, and where

    @property
    def place(self) -> str:
        """The URL of the current node for the prompt. It is empty before the first command."""
        return self._client.url.partition("://")[2] if self._client is not None else ""

    def run(self, line: str) -> Lines:
        """Yield the output of a line. Empty lines and comments have none.

        Raises:
            ExitShellError: if the line is `exit`.
            CommandError: if the command does not exist, or has too many or too few arguments.
            UserError: if the node refuses the request.
            ServiceUnavailableError: if no node responds.
        """
        if len(line) > LINE_CHARS_MAX:
            raise CommandError(f"A line has at most {LINE_CHARS_MAX:,} characters.", "Write less.")
        try:
            words = split_words(line)
        except ValueError as error:
            raise CommandError(f"The line cannot be read: {error}.", "Close the quotes.") from error
        if words:
            command, given = _find_command(words)
            with self._reporting_failover():
                yield from command.run(self, given)

    def client(self) -> Client:
        """Return the client, which is connected on first use."""
        if self._client is None:
            self._client = self._opened(self._connection.url)
        return self._client

    def connect(self, given: Sequence[str]) -> Lines:
        """Execute `connect URL`."""
        client = self._opened(given[0])
        self.close()
        self._client = client
        yield f"Connected to {client.url}"

    def federated_nodes(self, _: Sequence[str]) -> Lines:
        """Execute `federated nodes`."""
        nodes = self.client().get_federated_nodes()
        yield as_json(nodes) if self._json else nodes_table(nodes)

    def cluster_status(self, _: Sequence[str]) -> Lines:
        """Execute `cluster status`."""
        view = self.client().cluster.status()
        yield from [as_json(view)] if self._json else status_lines(view)

    def cluster_decisions(self, _: Sequence[str]) -> Lines:
        """Execute `cluster decisions`."""
        decisions = self.client().cluster.decisions()
        rows = [[str(decision[key]) for key in ("time", "command", "subject", "reason")] for decision in decisions]
        yield as_json(decisions) if self._json else table(("TIME", "COMMAND", "SUBJECT", "REASON"), rows)

    def register(self, given: Sequence[str]) -> Lines:
        """Execute `cluster register NODE_URL`."""
        yield self._node("registered", self.client().cluster.register(given[0]))

    def deregister(self, given: Sequence[str]) -> Lines:
        """Execute `cluster deregister NODE`."""
        yield self._node("deregistered", self.client().cluster.deregister(given[0]))

    def stop(self, given: Sequence[str]) -> Lines:
        """Execute `cluster stop NODE`."""
        yield self._node("is stopping", self.client().cluster.stop(given[0]))

    def databases(self, _: Sequence[str]) -> Lines:
        """Execute `databases`."""
        found = self.client().get_json("/databases")
        rows = [[database["name"], database["status"], ", ".join(database["members"])] for database in found]
        yield as_json(found) if self._json else table(("DATABASE", "HERE", "NODES"), rows)

    def create_database(self, given: Sequence[str]) -> Lines:
        """Execute `create database NAME [COPIES]`."""
        name = given[0]
        body: dict[str, object] = {"name": name}
        if len(given) > 1:
            if not given[1].isdecimal():
                raise CommandError(f"{given[1]!r} is not a number of copies.", f"Write: create database {name}")
            body["replicationFactor"] = int(given[1])
        created = self.client().post_json("/databases", body)
        yield as_json(created) if self._json else f"created: {created['name']} on {', '.join(created['members'])}"
        yield from self.use([name])

    def delete_database(self, given: Sequence[str]) -> Lines:
        """Execute `delete database NAME`."""
        name = quote(given[0], safe="")
        self.client().send("DELETE", f"/databases/{name}?confirm={name}")
        yield as_json({"deleted": given[0]}) if self._json else f"deleted: {given[0]}"

    def delete_table(self, given: Sequence[str]) -> Lines:
        """Execute `delete table NAME`."""
        self.client().tables.delete(given[0])
        self._checked = None
        yield as_json({"deleted": given[0]}) if self._json else f"deleted: {given[0]}"

    def use(self, given: Sequence[str]) -> Lines:
        """Execute `use NAME`."""
        self.table = given[0]
        self._is_database = any(database["name"] == self.table for database in self._known_databases())
        yield f"Using {'database ' if self._is_database else ''}{self.table}"

    def _known_databases(self) -> list[dict[str, Any]]:
        """Return the document databases; none if the node cannot have any."""
        try:
            found: list[dict[str, Any]] = self.client().get_json("/databases")
        except ProblemError as problem:
            if problem.status == 404:
                return []
            raise
        return found

    def documents(self) -> Documents:
        """Return the documents of the current database.

        Raises:
            CommandError: the current name is not that of a database.
        """
        if self._is_database:
            return Documents(self.client(), self.table, json=self._json)
        names = [str(database["name"]) for database in self._known_databases()]
        if not names:
            raise CommandError(f"There is no database {self.table!r}.", "Create one: create database NAME")
        near = did_you_mean(near_matches(self.table, names)) or f"There are {', '.join(names)}"
        raise CommandError(f"There is no database {self.table!r}.", f"{near}. Write: use {names[0]}")

    def entries(self) -> Entries:
        """Return the entries of the current table.

        Raises:
            CommandError: the current name is that of a database, or the node has no tables.
        """
        if self._is_database:
            raise CommandError(f"{self.table!r} is a document database.", f"Write: use {DEFAULT_TABLE}")
        client = self.client()
        if self._checked != (client, self.table):
            try:
                tables = [str(description["name"]) for description in client.tables.list()]
            except ProblemError as problem:
                if problem.status != HTTPStatus.NOT_FOUND:
                    raise
                if self._known_databases():
                    self.documents()  # names the databases that there are
                hint = "Tables and document databases come with app-framework-starter-documents."
                raise CommandError(f"The node at {client.url} has no tables.", hint) from None
            if self.table not in (*tables, DEFAULT_TABLE):  # that one is created when it is used
                databases = [str(database["name"]) for database in self._known_databases()]
                near = did_you_mean(near_matches(self.table, [*tables, *databases]))
                raise CommandError(f"There is no table {self.table!r}.", f"{near or f'Write: use {DEFAULT_TABLE}'}.")
            self._checked = client, self.table
        return Entries(client.tables[self.table], json=self._json)

    def content(self) -> Documents | Entries:
        """Return what the commands for single keys work on."""
        return self.documents() if self._is_database else self.entries()

    def help(self, _: Sequence[str]) -> Lines:
        """Execute `help`."""
        yield description_list([(command.usage, command.help) for command in COMMANDS])
        yield VALUES

    def leave(self, _: Sequence[str]) -> Lines:
        """Execute `exit`."""
        raise ExitShellError

    def close(self) -> None:
        """Close the connection."""
        if self._client is not None:
            self._client.close()
            self._client = None

    def _opened(self, url: str) -> Client:
        client = self._connection.client(url, failover=True)
        if client.url != client.given_url:
            _say_moved(client.given_url, client.url)
        return client

    def _node(self, done: str, document: dict[str, object]) -> str:
        return as_json(document) if self._json else f"{done}: {node_line(document)}"

    @contextlib.contextmanager
    def _reporting_failover(self) -> Iterator[None]:
        """Print a message if another node took over, so that users know which node responded."""
        client = self._client
        before = client.url if client is not None else ""
        yield
        if client is not None and client is self._client and client.url != before:
            _say_moved(before, client.url)


def _bind_to_documents(run: Callable[[Documents, Sequence[str]], Lines]) -> Callable[[Shell, Sequence[str]], Lines]:
    """Return a command that works on the documents of the current database."""
    return lambda shell, given: run(shell.documents(), given)


def _bind_to_entries(run: Callable[[Entries, Sequence[str]], Lines]) -> Callable[[Shell, Sequence[str]], Lines]:
    """Return a command that works on the entries of the current table."""
    return lambda shell, given: run(shell.entries(), given)


def _bind_to_both(
    name: Literal["put", "get", "update", "replace", "remove", "conflicts"],
) -> Callable[[Shell, Sequence[str]], Lines]:
    """Return a command that documents and entries have."""

    def run(shell: Shell, given: Sequence[str]) -> Lines:
        found: Lines = getattr(shell.content(), name)(given)
        return found

    return run


COMMANDS = (
    ShellCommand("connect URL", "connect to this node and its cluster", Shell.connect),
    ShellCommand("federated nodes", "the members of the cluster", Shell.federated_nodes),
    ShellCommand("cluster status", "the leader and the health of the cluster", Shell.cluster_status),
    ShellCommand("cluster decisions", "what the leaders decided, and why", Shell.cluster_decisions),
    ShellCommand("cluster register URL", "add a running node to the cluster", Shell.register),
    ShellCommand("cluster deregister NODE", "remove a member, by URL or id", Shell.deregister),
    ShellCommand("cluster stop NODE", "stop a member's process, by URL or id", Shell.stop),
    ShellCommand("databases", "the document databases, and where they are", Shell.databases),
    ShellCommand(
        "create database NAME [COPIES]", "create one on up to three nodes, or COPIES, and use it", Shell.create_database
    ),
    ShellCommand("use NAME", f"the table or database of the next commands; {DEFAULT_TABLE} at first", Shell.use),
    ShellCommand("put KEY VALUE", "write an entry or document that must not exist", _bind_to_both("put")),
    ShellCommand("get KEY", "read an entry or document", _bind_to_both("get")),
    ShellCommand("update KEY VALUE", "write it, whether it exists or not", _bind_to_both("update")),
    ShellCommand("cas KEY EXPECTED VALUE", "write it if it has this value or change vector", _bind_to_both("replace")),
    ShellCommand("remove KEY", "remove an entry or document", _bind_to_both("remove")),
    ShellCommand("add KEY NUMBER", "add to an entry, and print the sum", _bind_to_entries(Entries.add)),
    ShellCommand("expire KEY SECONDS", "set an entry's expiry time", _bind_to_entries(Entries.expire)),
    ShellCommand("prefix TEXT", "the keys of entries that begin with a text", _bind_to_entries(Entries.prefix)),
    ShellCommand("tag KEY …", "replace the tags of an entry", _bind_to_entries(Entries.tag)),
    ShellCommand("tagged TAG", "the keys of entries with a tag", _bind_to_entries(Entries.tagged)),
    ShellCommand(
        "query WHERE …", "such as: query Users 'Age>=18' order=-Age limit=10", _bind_to_documents(Documents.query)
    ),
    ShellCommand("conflicts", "documents or entries that several nodes have changed", _bind_to_both("conflicts")),
    ShellCommand(
        "restore --from NODE", "let the entries of a node win all conflicts", _bind_to_entries(Entries.restore)
    ),
    ShellCommand(
        "purge", "remove all entries; the node needs purge: true for the table", _bind_to_entries(Entries.purge)
    ),
    ShellCommand("delete database NAME", "delete a database with all its documents", Shell.delete_database),
    ShellCommand("delete table NAME", "delete a table with all its entries, on every node", Shell.delete_table),
    ShellCommand("help", "this list", Shell.help),
    ShellCommand("exit", "exit the shell", Shell.leave),
)
"""The commands in the order of `help`."""

VALUES = """
A VALUE that is JSON is stored as JSON: 5, 1.10, true, null, {"price": 1.10}. Everything else is text, as is
anything in double quotes: "5". `get` prints texts without quotes. Documents are JSON objects.
"""
"""The rule for values, which `help` shows after the commands."""

_ALIASES = {"quit": "exit", "?": "help"}


def _say_moved(silent: str, now: str) -> None:
    say(f"{silent} is not responding; switching to {now}")


def _find_command(words: Sequence[str]) -> tuple[ShellCommand, Sequence[str]]:
    """Return the command of a line, and its arguments."""
    spoken = [_ALIASES.get(words[0].lower(), words[0].lower()), *words[1:]]
    for command in COMMANDS:
        length = len(command.words)
        if [word.lower() for word in spoken[:length]] == list(command.words):
            given = spoken[length:]
            _check(command, given)
            return command, given
    known = [" ".join(command.words) for command in COMMANDS]
    near = did_you_mean(near_matches(" ".join(spoken[:2]), known) or near_matches(spoken[0], known))
    raise CommandError(f"There is no command '{' '.join(words[:2])}'.", near or "help lists them all.")


def _check(command: ShellCommand, given: Sequence[str]) -> None:
    required = [argument for argument in command.takes if not argument.startswith("[")]
    if command.takes[-1:] != ("…",) and not len(required) <= len(given) <= len(command.takes):
        expected = len(required) if len(given) < len(required) else len(command.takes)
        raise CommandError(
            f"'{' '.join(command.words)}' takes {_count(expected)}, not {len(given)}.",
            f"Write: {command.usage}. Quote text that contains spaces.",
        )


def _count(number: int) -> str:
    return {0: "no arguments", 1: "one argument"}.get(number, f"{number} arguments")
