"""The changes of a commit: rows that are added to tables or removed from them."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import TYPE_CHECKING, Literal

from app_framework._internal.tabular.rows import ArrowStream

if TYPE_CHECKING:
    from app_framework.database.commits.file_rows import FileRows

OnError = Literal["refuse", "reject"]


@dataclass(frozen=True, slots=True)
class BadRow:
    """A row that could not be read, in its place among the others.

    Args:
        reason: the reason.
        text: the text of the row.
    """

    reason: str
    text: str


IncomingRow = Mapping[str, object] | BadRow


@dataclass(frozen=True, slots=True)
class Insert:
    """Add rows to a table. If the table has a key, a row replaces the one with the same key.

    Args:
        table: the table's name.
        rows: mappings of columns to values, an Arrow stream or a file. A missing column is null.
        texts: whether all values are texts, as in CSV. Empty texts are then null.

    >>> Insert("orders", [{"id": 7, "city": "Graz"}])
    Insert(table='orders', rows=[{'id': 7, 'city': 'Graz'}], texts=False)
    """

    table: str
    rows: Iterable[IncomingRow] | ArrowStream | FileRows
    texts: bool = False


@dataclass(frozen=True, slots=True)
class Condition:
    """A condition on the columns of one table, written by the framework: names are quoted, and values are bound."""

    sql: str
    parameters: Sequence[object] = ()
    # The filters from which `delete_where` has written it. Nodes exchange these, and never SQL.
    where: Mapping[str, object] | None = field(default=None, kw_only=True, repr=False, compare=False)


@dataclass(frozen=True, slots=True)
class Delete:
    """Remove the rows that satisfy a condition from a table. See `app_framework.olap.delete_where`."""

    table: str
    condition: Condition


Change = Insert | Delete


@dataclass(frozen=True, slots=True)
class Commit:
    """The result of a commit.

    Args:
        version: the data version with the changes; the present version if nothing changed.
        rows: the number of rows that each change added or removed, in the order of the changes.
        rejected: the number of rows that were left out because of problems.
        rejects: the file with the rejected rows, None if there are none.
        repeated: whether an earlier commit has the same receipt, so that nothing was done.
    """

    version: int
    rows: tuple[int, ...]
    rejected: int = 0
    rejects: Path | None = None
    repeated: bool = False
