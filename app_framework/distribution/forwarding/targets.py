"""Chooses the nodes that get a write. It is pure."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING

from app_framework.distribution.errors import NoOwnerError
from app_framework.distribution.protocol.contribution import DataCubeId, TableRole
from app_framework.olap.query import member_json

if TYPE_CHECKING:
    from app_framework.distribution.discovery.required_data_cubes import QueryCubeRecord
    from app_framework.distribution.discovery.view import View
    from app_framework.distribution.protocol.contribution import Contribution


@dataclass(frozen=True, slots=True)
class Target:
    """A data cube that has a table, or a query cube that looks it up."""

    id: DataCubeId
    role: TableRole
    application: str = ""  # empty for a query cube
    cube: Contribution | None = None  # None for a query cube, and for a data cube that is not discovered


def list_targets(view: View, peers: Iterable[QueryCubeRecord]) -> dict[str, list[Target]]:
    """Return the cubes by table. A data cube that has not named its tables has those of its application."""
    cubes = {**{id_: entry.contribution for id_, entry in view.published.items()}, **view.refused}
    roles: dict[str, dict[str, TableRole]] = {}
    for cube in cubes.values():
        roles.setdefault(cube.application, {}).update(cube.tables)
    found: dict[str, list[Target]] = {}
    for _, cube in sorted(cubes.items()):
        for table, role in (cube.tables or roles[cube.application]).items():
            found.setdefault(table, []).append(Target(cube.id, role, cube.application, cube))
    joined = {table: role for cube_roles in roles.values() for table, role in cube_roles.items() if role == "joined"}
    for record in (candidate for candidate in view.undiscovered if candidate.id not in cubes):
        for table, role in roles.get(record.application, joined).items():
            found.setdefault(table, []).append(Target(DataCubeId(record.node, record.cube), role, record.application))
    for peer in (peer for peer in peers if peer.state == "started"):
        for table in peer.tables:
            found.setdefault(table, []).append(Target(DataCubeId(peer.node, peer.name), "joined"))
    return found


def place_facts(
    view: View, application: str, branch: str, members: Iterable[Sequence[object]], node: str | None, *, has_key: bool
) -> Mapping[str, list[int]]:
    """Return the positions of the facts for each node that holds their members, also as a replica or a copy.

    Args:
        view: the data cubes.
        application: the application of the facts.
        branch: the branch.
        members: for each fact, its members of the distributing levels.
        node: the node for facts whose members nobody holds.
        has_key: whether the table has a key. Without one, nodes that have handed a member over get none of its rows.

    Raises:
        NoOwnerError: facts have no owner, or several that exclude each other.
    """
    table = view.table(application, branch)
    rows = dict[tuple[object, ...], list[int]]()
    for position, fact_members in enumerate(members):
        rows.setdefault(tuple(fact_members), []).append(position)
    unknown = {holder.node for holder in table.holders.values() if holder.members is None}
    refused = [cube for cube in view.refused.values() if cube.application == application]
    names = [level.name for level in table.levels]
    found = dict[str, list[int]]()
    answered = [(cube.id.node, {name: cube.answered(name, names) for name in names}) for cube in refused]
    for own, positions in rows.items():
        pairs = [*zip(names, own, strict=True)]
        holders = [e for e in table.holders.values() if e.members and any(m in e.members[n] for n, m in pairs)]
        owners = {holder.node for holder in holders if not any(m in holder.masked.get(n, ()) for n, m in pairs)}
        nodes = {holder.node for holder in holders} if has_key or not owners else owners
        nodes = nodes | {name for name, held in answered if any(m in held[n] for n, m in pairs)}
        if (len(owners) > 1 and not table.overlap) or not (nodes or unknown or node):
            named = " and ".join(
                f"{level.label} {member_json(m)!r}" for level, m in zip(table.levels, own, strict=True)
            )
            raise NoOwnerError(f"the rows with {named}", tuple(sorted(owners)))
        for name in (nodes | unknown if table.overlap or not owners else nodes) or {str(node)}:
            found.setdefault(name, []).extend(positions)
    return found
