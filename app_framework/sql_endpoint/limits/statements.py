"""Limits on the text and the parameters of a statement."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass

from app_framework.database.bounds.tokens import STATEMENT_PARTS, BoundExceededError, check_tokens
from app_framework.sql_endpoint import defaults
from app_framework.sql_endpoint.errors import TOO_LARGE, SqlError
from app_framework.sql_endpoint.syntax.script import SqlText, count_tokens, statements
from app_framework.sql_endpoint.syntax.syntax_tree import Node, nodes

SHORT_CHARS = 4_000
"""The longest text that is split into tokens on the event loop, and the longest command such as `SET`."""
PARAMETERS_MAX = 65_535
"""The highest number of a parameter, as in PostgreSQL."""
TOKEN_BYTES = 150
"""The memory of a token or a value in Python."""

_STEP_CHARS = 200_000
_LESS = "Send fewer values, or split the statement."


@dataclass(frozen=True, slots=True)
class StatementLimits:
    """The limits of each statement, over the PostgreSQL protocol and over HTTP."""

    bytes_max: int = defaults.STATEMENT_BYTES_MAX  # the size of its text, and of its parameters
    tokens_max: int = (
        defaults.STATEMENT_TOKENS_MAX
    )  # the words, values and signs of its text, and the values of its parameters
    result_bytes_max: int = defaults.RESULT_BYTES_MAX
    timeout_s: float = defaults.STATEMENT_TIMEOUT_S

    def split(self, text: str) -> list[SqlText]:
        """Return the statements of a text. A long text takes a while, so call this in a thread then.

        Raises:
            SqlError: the text exceeds a limit.
        """
        self.check_size(len(text) if text.isascii() else len(text.encode(errors="replace")), "The statement has")
        # DuckDB blocks all threads while it splits a text, so it gets no more of it than is needed to refuse it.
        if len(text) > self.tokens_max:
            for end in range(_STEP_CHARS, len(text) + _STEP_CHARS, _STEP_CHARS):
                self._check_count(count_tokens(text[:end]), "The statement has", "tokens (words, values and signs)")
        return statements(text)

    def check_text(self, sql: str) -> None:
        """Refuse a text that DuckDB's parser should not read.

        Raises:
            SqlError: the text exceeds a limit.
        """
        words = [word for statement in self.split(sql) for word in statement.words]
        if "{" in sql:  # a string such as '{1,2}' may be read as an array
            listed = sum(word.count(",") for word in words if "{" in word)
            self._check_count(len(words) + 2 * listed, "The statement has", "tokens (two for each value of an array)")
        with bound_errors():
            check_tokens(words, STATEMENT_PARTS)

    def check_size(self, size: int, subject: str) -> None:
        """Refuse a number of bytes, with a sentence that begins with `subject`."""
        if size > self.bytes_max:
            limit = f"{self.bytes_max:,} (sql-endpoint.max-statement-size)"
            raise SqlError(f"{subject} {size:,} bytes; the limit is {limit}.", TOO_LARGE, _LESS)

    def check_arguments(self, tree: Node, arguments: Sequence[object]) -> None:
        """Refuse values that are too large when they are written wherever the statement has their parameters."""
        uses = Counter(_find_parameter_numbers(tree))
        count = size = 0
        for number, argument in enumerate(arguments, 1):
            values = list(_flatten_values(argument))
            count += uses[number] * len(values)
            size += uses[number] * sum(len(item) for item in values if isinstance(item, str | bytes))
        # A written value has a comma beside it, so it is two tokens.
        self._check_count(2 * count, "The parameters, written into the statement, have", "tokens (two for each value)")
        self.check_size(size, "The parameters, written into the statement, have")

    def _check_count(self, count: int, subject: str, what: str) -> None:
        if count > self.tokens_max:
            text = f"{subject} more than {self.tokens_max:,} {what}, the limit of sql-endpoint.max-statement-tokens."
            raise SqlError(text, TOO_LARGE, _LESS)


def check_command(text: SqlText) -> None:
    """Refuse a long command such as `SET` or `SAVEPOINT`, whose names and values the connection would keep."""
    if (size := len(text.sql)) > SHORT_CHARS:
        raise SqlError(
            f"The command {text.first_word} has {size:,} characters; the limit is {SHORT_CHARS:,}.", TOO_LARGE
        )


def check_parameter_numbers(tree: Node) -> None:
    """Refuse a parameter whose number no client can send."""
    for number in _find_parameter_numbers(tree):
        if not 1 <= number <= PARAMETERS_MAX:
            raise SqlError(
                f"There is no parameter ${number}: they have the numbers 1 to {PARAMETERS_MAX:,}.", TOO_LARGE
            )


def memory_of(value: object) -> int:
    """Return about how many bytes the value of a parameter takes in Python."""
    return sum(TOKEN_BYTES + (len(item) if isinstance(item, str | bytes) else 0) for item in _flatten_values(value))


@contextmanager
def bound_errors() -> Iterator[None]:
    """Raise an exceeded bound of the database as the error of a statement."""
    try:
        yield
    except BoundExceededError as error:
        raise SqlError(str(error), TOO_LARGE) from None


def _find_parameter_numbers(tree: Node) -> Iterator[int]:
    return (int(node["identifier"][:20]) for node in nodes(tree) if node.get("class") == "PARAMETER")


def _flatten_values(value: object) -> Iterator[object]:
    left = [value]
    while left:
        item = left.pop()
        if isinstance(item, list | tuple) and item:
            left += item
        else:
            yield str(item) if isinstance(item, dict) else item
