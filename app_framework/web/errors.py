"""Errors of the HTTP server.

UserError
├── RequestError             the request itself is wrong; `code` says how
│   ├── InvalidBodyError     INVALID_REQUEST: not JSON, or not of the shape
│   ├── ForeignRequestError  FORBIDDEN: an unknown Host, or a foreign Origin on an unsafe method
│   ├── ForwardedRequestError  FORBIDDEN: a node without users is called through a proxy
│   ├── LoopbackOnlyError    FORBIDDEN: a node without users is called on another address than loopback
│   ├── NotAcceptableError   NOT_ACCEPTABLE: the client accepts none of the offered media types
│   ├── NotInWorkbookError   TOO_LARGE: the answer does not fit into a workbook
│   ├── StreamIdError        NOT_FOUND or ALREADY_EXISTS: the id of a continuous query
│   ├── UnsupportedMediaTypeError  UNSUPPORTED_MEDIA_TYPE: the endpoint does not read this type of body
│   ├── BodyTooLargeError    TOO_LARGE: names the limit and its property
│   ├── WrongNodeError       WRONG_NODE: another node has the database; names the URLs
│   └── TooManyValuesError   TOO_LARGE: a JSON body has too many values
FrameworkError
├── AddressUnavailableError  the node cannot listen on the configured address
├── PlainLoginError          FORBIDDEN: passwords and tokens would cross the network without encryption
├── PortInUseError           another process holds the port
├── RouteSourcesError        the sources would serve routes without their guards, or none at all
├── OverloadedError          OVERLOADED: too many requests at a time; names the property
│   └── NoThreadError        OVERLOADED: too many requests wait for a thread; names the property
├── TooManyFollowedError     OVERLOADED: too many connections or continuous queries; names the property
├── RequestTimeoutError      TIMEOUT: no response began in time; names the property
└── ServiceUnavailableError
    ├── NoReplicaRespondsError  UNAVAILABLE: no node that has the database responds; has the reason of each
    ├── StoppingError        SERVICE_UNAVAILABLE: the node stopped before the response was there
    └── NoClusterError       UNAVAILABLE: the node was started without a cluster
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field as dataclass_field

from app_framework.errors import FrameworkError, ServiceUnavailableError, UserError


class RequestError(UserError):
    """Raised when the request itself is wrong."""


@dataclass(eq=False)
class InvalidBodyError(RequestError):
    """Raised when a body is not what the endpoint expects."""

    code = "INVALID_REQUEST"

    reason: str  # what is wrong with the body, with a position if there is one
    field: str = dataclass_field(default="body", kw_only=True)  # the place in the body
    near: Sequence[str] = dataclass_field(default=(), kw_only=True)  # similar names that may be meant
    # every error of the body, if there are several
    problems: Sequence[InvalidBodyError] = dataclass_field(default=(), kw_only=True)

    def __str__(self) -> str:
        return self.reason


@dataclass(eq=False)
class ForeignRequestError(RequestError):
    """Raised for a request under a name that is not this node's, or from a page of another site."""

    code = "FORBIDDEN"
    header: str  # ``Host`` or ``Origin``
    value: str  # the value of the header, empty if it was missing
    # whether `server.cors` allows the origin, but not with the credentials that the browser added
    is_allowed: bool = dataclass_field(default=False, kw_only=True)

    @property
    def field(self) -> str:
        """The place of the error in the request."""
        return self.header

    def __str__(self) -> str:
        if self.is_allowed:
            return (
                f"Origin {self.value!r} may not change anything with cookies or a password that the browser adds; "
                "send a bearer token, or set server.cors.allow-credentials"
            )
        subject = f"{self.header} {self.value!r} is" if self.value else f"a request without {self.header} is"
        if self.header == "Origin":
            return (
                f"{subject} not from this node; if its pages should be allowed, add it to server.cors.allowed-origins"
            )
        return f"{subject} not from this node; if it should be allowed, add its name to server.allowed-hosts"


@dataclass(eq=False)
class LoopbackOnlyError(RequestError):
    """Raised when a node without users or tokens is called on an address that other machines can reach."""

    code = "FORBIDDEN"
    address: str  # the local address of the connection

    def __str__(self) -> str:
        if not self.address.strip("[]0.:"):  # such as Granian, which reports the address on which it listens
            return (
                f"this server listens on {self.address} and does not report the address on which a connection arrives. "
                "Without users or tokens, a node serves its own endpoints only on the loopback interface. Let the "
                "server listen on 127.0.0.1, or give the node users (security.users) or tokens"
            )
        return (
            f"the connection arrived on {self.address}, but without users or tokens a node serves its own endpoints "
            "only on the loopback interface. To reach them from other machines, give it users (security.users) or "
            "tokens"
        )


@dataclass(eq=False)
class ForwardedRequestError(RequestError):
    """Raised when a proxy passes on a request for an endpoint of a node without users or tokens."""

    code = "FORBIDDEN"
    sign: str  # what shows the proxy

    def __str__(self) -> str:
        return (
            f"the request came through a proxy ({self.sign}), but without users or tokens a node serves its own "
            "endpoints only to direct requests from its machine. Give it users (security.users) or tokens. Only if "
            "the proxy logs every user in, and all of them may read and change all data, write security.access-rules: "
            "[{path: /**, role: anyone, for: node, methods: [GET, POST, PUT, PATCH, DELETE, WEBSOCKET]}]. "
            "Administrative changes still need a direct request"
        )


@dataclass(eq=False)
class NotAcceptableError(RequestError):
    """Raised when the endpoint offers none of the media types that the client accepts."""

    code = "NOT_ACCEPTABLE"
    field = "Accept"
    accept: str  # the client's ``Accept`` header
    offered: Sequence[str]  # the media types that the endpoint offers

    def __str__(self) -> str:
        return f"Accept {self.accept!r} names no media type of this endpoint; offered: {', '.join(self.offered)}"


@dataclass(eq=False)
class UnsupportedMediaTypeError(RequestError):
    """Raised when the endpoint does not read this type of body."""

    code = "UNSUPPORTED_MEDIA_TYPE"
    field: str  # ``Content-Type`` or ``Content-Encoding``
    value: str  # the value of the header
    readable: Sequence[str]  # the types that the endpoint reads

    def __str__(self) -> str:
        return f"{self.field} {self.value!r} cannot be read here; readable: {', '.join(self.readable)}"


@dataclass(eq=False)
class BodyTooLargeError(RequestError):
    """Raised when a request body is larger than the limit."""

    code = "TOO_LARGE"
    field = "body"
    limit_bytes: int
    # the property that sets the limit, or the endpoint that has a limit of its own
    set_by: str = "server.max-body-size"

    def __str__(self) -> str:
        return f"the request body is larger than {self.limit_bytes} bytes ({self.set_by})"


@dataclass(eq=False)
class TooManyValuesError(RequestError):
    """Raised when a JSON body has more lists, objects and values than the limit."""

    code = "TOO_LARGE"
    field = "body"
    limit: int

    def __str__(self) -> str:
        return f"the body holds more than {self.limit:,} values; send it in parts"


@dataclass(eq=False)
class NotInWorkbookError(RequestError):
    """Raised when an answer does not fit into a workbook."""

    code = "TOO_LARGE"
    reason: str  # why it does not fit

    def __str__(self) -> str:
        return f"This answer cannot be a workbook: {self.reason}. Filter it, or choose CSV."


class StreamIdError(RequestError):
    """Raised when a message names a continuous query that does not exist, or creates one that already exists.

    Attributes:
        id_: the id of the query as the client wrote it.
        near: similar ids that the client may have meant.
    """

    field = "id"

    def __init__(self, code: str, id_: str, near: Sequence[str] = ()) -> None:
        super().__init__(code, id_, near)
        self.code = code
        self.id_ = id_
        self.near = tuple(near)

    def __str__(self) -> str:
        if self.code == "ALREADY_EXISTS":
            return f"a query {self.id_!r} is followed already; send update, or stop it first"
        return f"no query {self.id_!r} is followed here"


@dataclass(eq=False)
class TooManyFollowedError(FrameworkError):
    """Raised when there are too many connections or continuous queries."""

    code = "OVERLOADED"
    retryable = True
    what: str  # what there is too much of, such as ``connections``
    limit: int
    set_by: str  # the property that sets the limit

    def __str__(self) -> str:
        return f"there are {self.limit} {self.what} already ({self.set_by})"


@dataclass(eq=False)
class TenantLimitError(ServiceUnavailableError):
    """Raised when the viewers of a tenant use their whole share."""

    code = "OVERLOADED"
    limit: int
    setting: str  # its name in `security.viewers`

    def __str__(self) -> str:
        return f"your organisation has {self.limit} such requests open (security.viewers.{self.setting}); try again"


@dataclass(eq=False)
class OverloadedError(FrameworkError):
    """Raised when the node already serves the allowed number of requests."""

    code = "OVERLOADED"
    retryable = True
    limit: int

    def __str__(self) -> str:
        return f"{self.limit} requests are already in progress (server.max-requests)"


class NoThreadError(OverloadedError):
    """Raised when all threads for handlers without `async` are in use, and too many requests wait for one.

    Attributes:
        threads: the number of threads.
        limit: the most requests that wait.
    """

    def __init__(self, threads: int, limit: int) -> None:
        super().__init__(limit)
        self.threads = threads

    def __str__(self) -> str:
        return (
            f"all {self.threads} threads for requests are in use (server.threads.max), and {self.limit} requests wait "
            "for one already (server.threads.max-queue-capacity)"
        )


@dataclass(eq=False)
class RequestTimeoutError(FrameworkError):
    """Raised when a handler did not begin to respond in time."""

    code = "TIMEOUT"
    retryable = True
    timeout_s: float  # the time limit
    obstacle: str = ""  # why the handler was waiting, if that is known
    setting: str = dataclass_field(default="server.request-timeout", kw_only=True)  # the property that sets the limit

    def __str__(self) -> str:
        text = f"no response began within {self.timeout_s:g} s ({self.setting})"
        return f"{text}: {self.obstacle}" if self.obstacle else text


class StoppingError(ServiceUnavailableError):
    """Raised when the node stops before a request is finished."""

    def __str__(self) -> str:
        return "the node is stopping, and the answer was not ready in time (app.lifecycle.timeout-per-phase)"


SERVERS = {"management.server": "management server", "server": "web server", "sql-endpoint": "SQL endpoint"}
"""The servers of a node by their sections of the configuration."""


@dataclass(eq=False)
class PlainLoginError(FrameworkError):
    """Raised when a node with logins would speak plain HTTP to other machines, and no setting allows that."""

    code = "FORBIDDEN"

    description: str  # the address, and the danger
    action: str  # the settings that end it

    def __str__(self) -> str:
        return f"{self.description} {self.action}"


@dataclass(eq=False)
class AddressUnavailableError(FrameworkError):
    """Raised when the operating system does not let the node listen on an address."""

    address: str  # the configured address
    port: int  # the configured port
    reason: str  # the message of the operating system
    section: str = "server"  # the section of the configuration that has the address

    @property
    def server(self) -> str:
        """The server that cannot listen."""
        return SERVERS[self.section]

    def __str__(self) -> str:
        return f"cannot listen on {self.address}, port {self.port}: {self.reason}"


@dataclass(eq=False)
class RouteSourcesError(FrameworkError):
    """Raised when the sources would serve routes without their guards, or none of the routes that they have."""

    description: str  # names the objects or the modules
    action: str  # the fix

    def __str__(self) -> str:
        return f"{self.description}\n{self.action}"


@dataclass(eq=False)
class PortInUseError(FrameworkError):
    """Raised when another process already listens on the configured port."""

    address: str  # the configured address
    port: int
    pid: int | None = None  # the process that uses the port, if this user may see it
    process: str | None = None  # the command of that process in short form
    section: str = "server"  # the section of the configuration that has the port

    @property
    def server(self) -> str:
        """The server that cannot listen."""
        return SERVERS[self.section]

    @property
    def owner(self) -> str:
        """The process that uses the port, as far as it is known."""
        if self.pid is None:
            return "another process"
        return f"{self.process} (pid {self.pid})" if self.process else f"process {self.pid}"

    def __str__(self) -> str:
        return f"port {self.port} on {self.address} is in use by {self.owner}"


@dataclass(eq=False)
class NoClusterError(ServiceUnavailableError):
    """Raised when a request needs a cluster and the node was started without one."""

    code = "UNAVAILABLE"
    retryable = False
    node: str  # the name of the node

    def __str__(self) -> str:
        return (
            f"node {self.node!r} runs without a cluster; start it with: af node start, "
            "or write a section 'cluster' in its application.yml"
        )


class WrongNodeError(RequestError):
    """Raised when another node has the database, and the request may not be forwarded.

    Attributes:
        database: the name of the database.
        members: the URL of each node that has it.
    """

    code = "WRONG_NODE"

    def __init__(self, database: str, urls: Mapping[str, str]) -> None:
        super().__init__(database, urls)
        self.database = database
        self.members = {node: {"url": url} for node, url in urls.items()}

    def __str__(self) -> str:
        urls = " or ".join(member["url"] for member in self.members.values())
        return f"this node cannot answer for database {self.database!r} itself; send the request to {urls}"


@dataclass(eq=False)
class NoReplicaRespondsError(ServiceUnavailableError):
    """Raised when no node that has a database responds."""

    code = "UNAVAILABLE"
    database: str  # the name of the database
    members: Mapping[str, Mapping[str, str | None]]  # for each node its URL and the reason

    def __str__(self) -> str:
        reasons = "; ".join(f"{node}: {member['reason']}" for node, member in self.members.items())
        return f"no node with database {self.database!r} can answer now ({reasons})"
