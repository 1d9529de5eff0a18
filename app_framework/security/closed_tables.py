"""The analytic tables that a user may read only through cubes, which show the columns that their models use."""

from __future__ import annotations

from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class ClosedTables:
    """A set of tables, which may be on other nodes. So it can also be "all but these".

    >>> "staff" in ClosedTables(exceptions=("staff",)), "staff" in ClosedTables(by_default=True, exceptions=("staff",))
    (True, False)
    """

    by_default: bool = False  # whether a table that no access rule names is closed
    exceptions: tuple[str, ...] = ()

    def __contains__(self, table: object) -> bool:
        return self.by_default != (table in self.exceptions)

    def __bool__(self) -> bool:
        return self.by_default or bool(self.exceptions)


NO_TABLES = ClosedTables()


@dataclass(frozen=True, slots=True)
class ClosedBranches:
    """The branches of these tables that access rules keep a user from."""

    names: ClosedTables = NO_TABLES
    may_list: bool = True  # whether the user may learn the names of the others

    def __bool__(self) -> bool:
        return bool(self.names) or not self.may_list


NO_BRANCHES = ClosedBranches()
