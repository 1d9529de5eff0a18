"""The parts that the server of the PostgreSQL protocol needs to answer a statement."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, Protocol

if TYPE_CHECKING:
    import pyarrow as pa


class CheckedStatement(Protocol):
    """A statement that returns rows. It was checked, but did not run."""

    @property
    def parameters(self) -> Sequence[pa.DataType]:
        """The types of `$1`, `$2` and so on."""

    @property
    def columns(self) -> pa.Schema:
        """The names and types of the columns. Names may repeat.

        The metadata of a field can have the number of its type as `oid`, such as that of `name` in the catalogue.
        """

    @property
    def missing(self) -> Sequence[Mapping[str, object]]:
        """The warnings of the partial results behind the last rows."""

    @property
    def notices(self) -> Sequence[str]:
        """Sentences that keep a reader from misreading the last rows."""

    async def run(self, arguments: Sequence[object] = ()) -> pa.Table:
        """Return the rows for some values of the parameters. Cancelling the task stops the work."""

    async def explain(self, arguments: Sequence[object] = ()) -> str:
        """Return how the statement is answered, for people. The text may have several lines."""


class StatementReader(Protocol):
    """Reads the statements of one connection with the rights of its user."""

    async def read(
        self,
        sql: str,
        parameters: Sequence[pa.DataType | None] = (),
        settings: Mapping[str, str] = {},
    ) -> CheckedStatement:
        """Return a statement.

        Args:
            sql: one `SELECT`, `WITH`, `VALUES` or `TABLE` statement.
            parameters: the types that the client gives to parameters, None for those that it leaves open.
            settings: the settings of the connection by their names in lower case, such as `timezone`,
                `statement_timeout` and `measures`.

        Raises:
            SqlError: the statement has an error.
        """

    def close(self) -> None:
        """Release what the connection holds."""
