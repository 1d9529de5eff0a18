"""The check of a model before a relational database is migrated from which some of its tables are copied.

The columns of these tables are not known until then. So the start first opens the database without them, checks all
that does not depend on them, and undoes that again.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Collection, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace

from app_framework.database.database import Database
from app_framework.database.errors import ResultTooLargeError
from app_framework.database.model.schema import Reference, ReferenceSyntaxError, Table


@dataclass(eq=False, repr=False)
class Rehearsal:
    """Opens a database on trial.

    Attributes:
        checks: each receives the database, and the tables that it lacks or that lead to one of these by references.
    """

    tables: Sequence[Table]  # the declared tables
    references: Sequence[str | Reference]  # the references between them
    # Opens the database provisionally, with some tables.
    open_database: Callable[[Sequence[Table]], Awaitable[Database]]

    def __post_init__(self) -> None:
        self.checks: list[Callable[[Database, Collection[str]], None]] = []

    async def run(self) -> None:
        """Check the model, and leave the stored tables as they were.

        Raises:
            ModelError: it has errors, whatever the columns of the copied tables will be.
        """
        copies = [table.name for table in self.tables if table.is_copy]
        with suppress(ResultTooLargeError):  # the start reports it with its hint
            database = await self.open_database([replace(table, is_pending=table.is_copy) for table in self.tables])
            try:
                for check in self.checks:
                    await asyncio.to_thread(check, database, list_uncertain(copies, self.references))
                await database.undo_start().wait()
            finally:
                await asyncio.to_thread(database.close)


def list_uncertain(pending: Collection[str], references: Sequence[str | Reference]) -> set[str]:
    """Return some tables whose columns are not known, with those that lead to one of them by references."""
    parsed = []
    for reference in references:
        with suppress(ReferenceSyntaxError):  # opening the database has reported it
            parsed.append(Reference.parse(reference) if isinstance(reference, str) else reference)
    uncertain = {*pending}
    while more := {reference.source for reference in parsed if reference.target in uncertain} - uncertain:
        uncertain |= more
    return uncertain
