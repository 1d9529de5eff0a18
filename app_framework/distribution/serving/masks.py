"""Masked members, which a data cube holds and query cubes leave out, and the replies of query cubes to changes."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field

from app_framework.olap.errors import QueryError, QueryProblem
from app_framework.olap.model.cube_model import CubeModel, NameReader

Masks = Mapping[str, frozenset[object]]


@dataclass(frozen=True, slots=True)
class MaskReport:
    """The query cubes that know a change of masks. Rows may be deleted when all of them do."""

    version: int  # the version of the masks, which grows by one with every change
    # the query cubes, as ``name@node``, that use the masks and whose earlier queries have ended
    acknowledged: tuple[str, ...] = ()
    # the other query cubes, with the reason why they may not use the masks
    failures: Mapping[str, str] = field(default_factory=dict)
    # the newly masked members whose new owner has other rows. Compare them before you delete them here
    differing: tuple[object, ...] = ()

    @property
    def complete(self) -> bool:
        """True if every query cube uses the masks."""
        return not self.failures


class Acknowledgements:
    """Replies of the query cubes to one data cube.

    Attributes:
        refusals: the reasons of the query cubes that did not admit the data cube, by ``name@node``.
    """

    def __init__(self) -> None:
        self.refusals: dict[str, str] = {}
        self._versions: dict[str, int] = {}
        self._not_masked: dict[str, str] = {}
        self._changed = asyncio.Event()
        self._differing: dict[object, int] = {}  # the version of the masks in which each member was reported

    def note_differing(self, version: int, members: Iterable[object]) -> None:
        """Record the members that a version has masked, and whose new owner has other rows."""
        self._differing |= dict.fromkeys(members, version)

    def note(self, query_cube: str, version: int, not_masked: str | None = None, refused: str | None = None) -> None:
        """Record the reply of a query cube to the masks of a version.

        If it uses them, all its queries that did not know them have ended.

        Args:
            query_cube: the query cube.
            version: the version of the masks.
            not_masked: the reason why it cannot use all of them.
            refused: the reason why it does not admit the newest state of the data cube.
        """
        for reasons, reason in ((self._not_masked, not_masked), (self.refusals, refused)):
            reasons.pop(query_cube, None)
            if reason is not None:
                reasons[query_cube] = reason
        self._versions[query_cube] = max(version, self._versions.get(query_cube, 0))
        self._changed.set()

    def forget(self) -> None:
        """Forget all replies. The query cubes that are still there reply again."""
        self.refusals.clear()
        self._versions.clear()
        self._not_masked.clear()

    async def gather(self, known: Iterable[str], version: int, timeout_s: float) -> MaskReport:
        """Wait until all known query cubes have replied or the time is over, and return which of them use the masks."""
        with suppress(TimeoutError):
            async with asyncio.timeout(timeout_s):
                while self._unknown(self._asking(known), version):
                    self._changed.clear()
                    await self._changed.wait()
        wanted = self._asking(known)
        text = f"it did not confirm the masks within {timeout_s:g} s"
        failures = {member: self._not_masked[member] for member in wanted if member in self._not_masked}
        failures |= dict.fromkeys(self._unknown(wanted, version), text)
        differing = tuple(member for member, reported in self._differing.items() if reported >= version)
        return MaskReport(version, tuple(member for member in wanted if member not in failures), failures, differing)

    def _asking(self, known: Iterable[str]) -> list[str]:
        """Return the query cubes that send queries, with the newest state of the data cube or an earlier one."""
        return sorted(set(known) - (self.refusals.keys() - self._not_masked.keys()))

    def _unknown(self, wanted: Iterable[str], version: int) -> list[str]:
        return [member for member in wanted if self._versions.get(member, 0) < version]


def changed_masks(
    model: CubeModel, level: str, mask: Sequence[object], unmask: Sequence[object]
) -> Callable[[Masks], dict[str, frozenset[object]]]:
    """Return a function that adds members to masks and removes others.

    Args:
        model: the model of the data cube, as query cubes see it.
        level: the level of the members.
        mask: the members to be masked.
        unmask: the members to be unmasked.

    Raises:
        QueryError: the level is unknown, or cannot have such members.
    """
    problems: list[QueryProblem] = []
    names = NameReader(model, lambda *parts: problems.append(QueryProblem(*parts)))
    found = names.level("level", level)
    if found is None:
        raise QueryError.of(problems)
    added = frozenset(names.member(f"mask[{i}]", member, found) for i, member in enumerate(mask))
    removed = frozenset(names.member(f"unmask[{i}]", member, found) for i, member in enumerate(unmask))
    if problems:
        raise QueryError.of(problems)
    name = found.full_name

    def change(masks: Masks) -> dict[str, frozenset[object]]:
        changed = {**masks, name: (masks.get(name, frozenset()) - removed) | added}
        return {level_name: members for level_name, members in changed.items() if members}

    return change
