"""The part of one node's cube in distributed cubes.

with connect("http://localhost:8080") as client:
    client.cubes["sales"].distribution.stop()
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from app_framework.client.sender import Sender


@dataclass(frozen=True, slots=True)
class MaskReport:
    """The result of a change of masked members. Rows may be deleted when every query cube has confirmed it.

    Args:
        version: the version of the masks, which grows by one with every change.
        complete: whether all query cubes have confirmed the change.
        acknowledged: the query cubes that have confirmed it, as ``name@node``.
        failures: the other query cubes, each with the reason.
        masks: the masked members by level.
        differing: the newly masked members whose new owner has other rows.
    """

    version: int
    complete: bool
    acknowledged: tuple[str, ...] = ()
    failures: Mapping[str, str] = field(default_factory=dict)
    masks: Mapping[str, Sequence[Any]] = field(default_factory=dict)
    differing: tuple[Any, ...] = ()


class CubeDistribution:
    """A data cube or query cube on the node that the client was created with. Requests never go to other nodes.

    Args:
        client: sends the requests.
        path: the path of the cube.
    """

    def __init__(self, client: Sender, path: str) -> None:
        self._client = client
        self._path = f"{path}/distribution"

    def read(self) -> dict[str, Any]:
        """Return ``kind`` and ``state`` of the cube.

        A query cube also has ``data_cubes`` with the state of each data cube.

        Raises:
            ProblemError: if the cube is neither a data cube nor a query cube.
        """
        found: dict[str, Any] = self._client.get_json(self._path, here=True)
        return found

    @property
    def state(self) -> str:
        """The state: ``joined`` or ``started``, or ``stopped``."""
        return str(self.read()["state"])

    def start(self) -> None:
        """Start the cube, and keep it started after restarts."""
        self._client.post(f"{self._path}/start", {}, replaces=True, here=True)

    def stop(self) -> None:
        """Stop the cube until it is started again. Query cubes no longer wait for its rows."""
        self._client.post(f"{self._path}/stop", {}, replaces=True, here=True)

    def accept(self, node: str) -> None:
        """Accept the present rows of a node of this query cube, which removes its warnings ``lost`` and ``missed``."""
        self._client.post(f"{self._path}/accept", {"node": node}, replaces=True, here=True)

    def mask(self, level: str, members: Sequence[Any]) -> MaskReport:
        """Hide members of this data cube from query cubes."""
        return self._change("mask", {"level": level, "members": list(members)})

    def unmask(self, level: str, members: Sequence[Any]) -> MaskReport:
        """Make masked members visible to query cubes again."""
        return self._change("unmask", {"level": level, "members": list(members)})

    def roll_over(self, level: str, *, mask: Sequence[Any] = (), unmask: Sequence[Any] = ()) -> MaskReport:
        """Mask some members and unmask others in one step."""
        return self._change("roll-over", {"level": level, "mask": list(mask), "unmask": list(unmask)})

    def _change(self, endpoint: str, body: Mapping[str, Any]) -> MaskReport:
        report = self._client.post_json(f"{self._path}/{endpoint}", body, replaces=True, here=True)
        return MaskReport(
            report["version"],
            report["complete"],
            tuple(report["acknowledged"]),
            report["failures"],
            report["masks"],
            tuple(report.get("differing", ())),
        )

    def __repr__(self) -> str:
        return f"<CubeDistribution {self._client.given_url}{self._path}>"
