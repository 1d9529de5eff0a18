"""Errors between a query cube and its data cubes.

ServiceUnavailableError
├── DataNodeUnavailableError   a required data cube does not respond; names its node and members
├── TablesDifferError          nodes started with the same joined table, and now contradict each other
├── WriteUnavailableError      a node that a write needs does not respond; nothing was written
├── PartlyWrittenError         PARTLY_WRITTEN  some nodes may have a write, and others not
├── UnclearWriteError          MAYBE_WRITTEN   a write to a table with a log has no known outcome
├── OtherIncarnationError      a data cube was started again since its contribution was fetched
├── DistributionStoppedError   a query cube is stopped and does not respond
├── RulesMissingError          a query cube without cube rules queries a data cube with rules
└── RulesUnfitError            the rules of a query cube filter by a level that its data cubes do not have

ResultTooLargeError (app_framework.database.errors)
└── PartTooLargeError          TOO_LARGE  the partial result of one data cube is too large; names its node

UserError
├── NoOwnerError               NO_OWNER   it is not known which node gets some rows
├── WriteRefusedError          a forwarded write is refused, with the code of the cause
├── NotDistributedError        CONFLICT   a cube is not a data cube or query cube, or not the kind that is needed
└── ModelError (app_framework.database.errors)   a cube cannot be published as declared; every problem with its path

FrameworkError
├── InvalidContributionError   a data cube sent something that is not a contribution
│   └── StaleDeltaError        a delta belongs to another version than the known one; all members are fetched again
└── TooManyMembersError        TOO_LARGE  a hierarchy of a data cube has more members than a query cube accepts
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from app_framework.database.errors import ResultTooLargeError, WriteRefusedError as WriteRefusedError
from app_framework.errors import FrameworkError, ServiceUnavailableError, UserError, with_near

MEMBERS_SHOWN_MAX = 5


@dataclass(eq=False)
class NotDistributedError(UserError):
    """Raised when a cube is not a data cube or query cube, or not the kind that is needed."""

    code = "CONFLICT"
    field = "cube"
    cube: str  # the name of the cube
    near: tuple[str, ...] = ()  # the cubes with similar names
    needed: str = "data cube or query cube"  # the kind of cube that is needed

    def __str__(self) -> str:
        return with_near(f"Cube {self.cube!r} is not a {self.needed} (`distribution`).", self.near)


@dataclass(eq=False)
class InvalidContributionError(FrameworkError):
    """Raised when a data cube sent something that is not a contribution."""

    reason: str  # the error in it

    def __str__(self) -> str:
        reason = self.reason.removesuffix(".")
        return f"This is not a contribution of a data cube: {reason}. Check that all nodes run the same version."


class StaleDeltaError(InvalidContributionError):
    """Raised when changes of members belong to another version than the known one.

    Attributes:
        known: the known version.
        since: the version that the changes begin with.
    """

    def __init__(self, known: int, since: int) -> None:
        super().__init__(f"it changes version {since}, and version {known} is known")
        self.known = known
        self.since = since


@dataclass(eq=False)
class TooManyMembersError(FrameworkError):
    """Raised when a hierarchy of a data cube has more members than a query cube accepts."""

    code = "TOO_LARGE"
    hierarchy: str  # the full name of the hierarchy
    data_cube: str  # ``node/cube``
    limit: int  # the largest number of paths

    def __str__(self) -> str:
        return (
            f"Hierarchy {self.hierarchy!r} of data cube {self.data_cube!r} has more than {self.limit:,} members"
            " (`distribution.limits.members`). Conceal it there by `concealed-hierarchies`."
        )


@dataclass(eq=False)
class DataNodeUnavailableError(ServiceUnavailableError):
    """Raised when a data cube that a query needs does not respond. The whole query is refused."""

    missing: Sequence[Mapping[str, object]]  # each missing data cube: ``{"node": …, "members": …}``
    reason: str = ""  # the reason, as far as it is known
    may_be_left_out: bool = True  # False if the query was refused although it allows a partial result

    def __post_init__(self) -> None:
        self.missing = tuple(self.missing)

    @property
    def node(self) -> str:
        """The node of the first missing data cube."""
        return str(self.missing[0]["node"])

    @property
    def members(self) -> Mapping[str, Sequence[object]]:
        """The members that are missing there, by level."""
        members = self.missing[0]["members"]
        assert isinstance(members, Mapping)
        return members

    def __str__(self) -> str:
        needed = "; ".join(_describe_missing(entry) for entry in self.missing)
        if len(self.missing) > 1 and not any(entry["members"] for entry in self.missing):
            *first, last = (repr(entry["node"]) for entry in self.missing)
            needed = f"nodes {', '.join(first)} and {last}"
        verb = "does" if len(self.missing) == 1 else "do"
        reason = f" ({self.reason})" if self.reason else ""
        advice = ", or request a partial answer" if self.may_be_left_out else "; even a partial answer needs it"
        return f"This needs {needed}, which {verb} not respond now{reason}. Try again later{advice}."


def _describe_missing(missing: Mapping[str, object]) -> str:
    members = missing["members"]
    assert isinstance(members, Mapping)
    listed = [f"{level} {_format_members(values)}" for level, values in members.items() if values]
    return f"node {missing['node']!r}" + (f" for {' and '.join(listed)}" if listed else "")


def _format_members(values: Sequence[object]) -> str:
    shown = ", ".join("null" if value is None else str(value) for value in values[:MEMBERS_SHOWN_MAX])
    return shown + (f" and {len(values) - MEMBERS_SHOWN_MAX:,} more" if len(values) > MEMBERS_SHOWN_MAX else "")


@dataclass(eq=False)
class TablesDifferError(ServiceUnavailableError):
    """Raised when nodes started with the same joined table, and now contradict each other in one of its rows."""

    missing: Sequence[Mapping[str, object]]  # the warnings that a partial result would have

    def __str__(self) -> str:
        table = f"Table {self.missing[0]['table']!r}" if "table" in self.missing[0] else "A table"
        nodes = " and ".join(repr(entry["node"]) for entry in self.missing)
        return f"{table} differs between nodes {nodes}. Write the change to the query cube, so that every node has it."


@dataclass(eq=False)
class OtherIncarnationError(ServiceUnavailableError):
    """Raised when a data cube was started again since its contribution was fetched."""

    code = "UNAVAILABLE"
    data_cube: str  # ``node/cube``

    def __str__(self) -> str:
        return f"Data cube {self.data_cube!r} was restarted; fetch its contribution first."


@dataclass(eq=False)
class DistributionStoppedError(ServiceUnavailableError):
    """Raised when a query cube is stopped, or has not yet read the required data cubes."""

    cube: str  # the name of the query cube
    stopped: bool = True  # whether it was stopped

    def __post_init__(self) -> None:
        self.retryable = not self.stopped  # it will answer later without being started

    def __str__(self) -> str:
        if self.stopped:
            return f"Query cube {self.cube!r} is stopped. Start it with `start_distribution()`."
        return f"Query cube {self.cube!r} does not respond yet: the required data cubes could not be read so far."


@dataclass(eq=False)
class NoCopyError(ServiceUnavailableError):
    """Raised when no node with a whole copy can answer a request."""

    cube: str
    reasons: Mapping[str, str]  # by node
    is_pinned: bool = False  # whether the versions in the request exclude other nodes

    def __str__(self) -> str:
        reasons = "; ".join(f"{node} {reason}" for node, reason in self.reasons.items())
        hint = ", or leave out `version` and `min-version`, which choose the node" if self.is_pinned else ""
        return f"No copy of cube {self.cube!r} can answer now: {reasons}. Try again later{hint}."


class ForwardedError(UserError):
    """Raised when the node with a whole copy has refused a forwarded request. It has the code of that refusal."""

    def __init__(self, code: str, node: str, detail: str) -> None:
        super().__init__(detail)
        self.code = code
        self.node = node


class PartTooLargeError(ResultTooLargeError):
    """Raised when the partial result of one data cube is too large.

    Attributes:
        node: the node of the data cube.
        unit: the unit of the limit.
        message: the message that the node sent.
    """

    def __init__(self, limit: int | None, node: str, unit: str = "rows", message: str = "") -> None:
        super().__init__(limit)
        self.node = node
        self.unit = unit
        self.message = message

    def __str__(self) -> str:
        if self.message:
            return self.message
        if self.limit is None:
            return f"Node {self.node!r} does not have enough memory for this query. Add a filter."
        return (
            f"Node {self.node!r} would send more than {self.limit:,} {self.unit} for this query"
            " (`distribution.limits`). Add a filter, or request fewer levels."
        )


@dataclass(eq=False)
class RulesMissingError(ServiceUnavailableError):
    """Raised when a query cube without cube rules queries a data cube with rules."""

    cube: str  # the name of the cube

    def __str__(self) -> str:
        return f"cube {self.cube!r} has rules, so a query cube over it needs rules in security.cube-rules, too"


@dataclass(eq=False)
class RulesUnfitError(ServiceUnavailableError):
    """Raised when the rules of a query cube filter by a level that its data cubes do not have."""

    cube: str  # the name of the query cube

    def __str__(self) -> str:
        return (
            f"The rules of cube {self.cube!r} do not fit its data cubes, so your access cannot be determined."
            " Administrators can find the reason in this node's log and health details."
        )


@dataclass(eq=False)
class NoOwnerError(UserError):
    """Raised when it is not known which node gets some rows. Nothing was written."""

    code = "NO_OWNER"
    field = "node"

    rows: str  # the rows, in words
    owners: tuple[str, ...] = ()  # the nodes that each own one of their members

    def __str__(self) -> str:
        if self.owners:
            return f"No node can own {self.rows}: these members are on nodes {' and '.join(map(repr, self.owners))}."
        return f"No node owns {self.rows}. Choose one with `node`."


@dataclass(eq=False)
class WriteUnavailableError(ServiceUnavailableError):
    """Raised when a node that a write needs does not respond."""

    node: str
    reason: str
    may_have_arrived: bool = False  # whether the node may have carried out the step, which matters for a commit
    has_replicas: bool = False  # whether queries may go on without the node

    def __str__(self) -> str:
        text = f"This write needs node {self.node!r}, but {self.reason.removesuffix('.')}. Nothing was written."
        advice = "Replicas cannot catch up. To write while a node is down, use a source and `distribution.placement`."
        return f"{text} {advice}" if self.has_replicas else text


@dataclass(eq=False)
class UnclearWriteError(ServiceUnavailableError):
    """Raised when a write to a table with a log has no outcome in time. It counts on all nodes, or on none."""

    code = "MAYBE_WRITTEN"
    retryable = False  # without the same key, it might count twice

    node: str  # the last one that was asked to append it
    reason: str

    def __str__(self) -> str:
        return (
            f"Node {self.node!r} has not confirmed the write: {self.reason.removesuffix('.')}. A write needs a majority"
            " of the nodes. It may count, so repeat it only with the same Idempotency-Key."
        )


@dataclass(eq=False)
class PartlyWrittenError(ServiceUnavailableError):
    """Raised when some nodes may have a write, and others not. Deletes and rows with a key can be sent again."""

    code = "PARTLY_WRITTEN"
    retryable = False  # rows without a key might be stored twice

    versions: Mapping[str, int]  # the version of each node that has it
    failed: Sequence[str]  # the nodes that do not have it
    unknown: Sequence[str]  # the nodes that did not respond
    reasons: str = ""  # those that the failed nodes gave

    @property
    def written(self) -> list[str]:
        """The nodes that have it."""
        return [*self.versions]

    def __str__(self) -> str:
        groups = {"is stored on": self.written, "failed on": self.failed, "may or may not be stored on": self.unknown}
        summary = ", and ".join(f"{verb} {', '.join(map(repr, nodes))}" for verb, nodes in groups.items() if nodes)
        return f"The write {summary}. Deletes and rows with a key can be sent again. {self.reasons}".rstrip()
