"""The commands of `af shell` that work on the entries of a keyed table."""

from __future__ import annotations

from base64 import b64encode
from collections.abc import Iterator, Mapping, Sequence
from datetime import datetime
from typing import TYPE_CHECKING, Any

from app_framework._internal.text.json_text import parse, write
from app_framework.cli.failures import CommandError
from app_framework.cli.shell.words import QuotedWord
from app_framework.client.errors import ProblemError

if TYPE_CHECKING:
    from app_framework.client.tables import KeyedTable

Lines = Iterator[str]


class Entries:
    """The entries of one table.

    Args:
        table: the table.
        json: whether to print responses as JSON.
    """

    def __init__(self, table: KeyedTable, *, json: bool = False) -> None:
        self._table = table
        self._json = json

    def put(self, given: Sequence[str]) -> Lines:
        """`put KEY VALUE`."""
        self._table.insert(given[0], value_of(given[1]))
        yield from ()

    def get(self, given: Sequence[str]) -> Lines:
        """`get KEY`."""
        entry = self._table.entry(given[0], exact=True)
        if entry is None:
            raise self._missing(given[0])
        if isinstance(entry["value"], bytes):
            entry |= {"value": b64encode(entry["value"]).decode(), "encoding": "base64"}  # as over HTTP
        yield write(entry) if self._json else _text(entry["value"])

    def update(self, given: Sequence[str]) -> Lines:
        """`update KEY VALUE`."""
        self._table.put(given[0], value_of(given[1]))
        yield from ()

    def replace(self, given: Sequence[str]) -> Lines:
        """`cas KEY EXPECTED VALUE`."""
        key, text, new = given
        try:
            self._table.swap(key, value_of(text), value_of(new))
        except ProblemError as problem:
            if problem.code != "CONCURRENCY" or value_of(text) == text:
                raise
            self._table.swap(key, str(text), value_of(new))  # earlier shells stored every value as text
        yield from ()

    def remove(self, given: Sequence[str]) -> Lines:
        """`remove KEY`."""
        if not self._table.remove(given[0]):
            raise self._missing(given[0])
        yield from ()

    def add(self, given: Sequence[str]) -> Lines:
        """`add KEY NUMBER`."""
        if not given[1].removeprefix("-").isdecimal():
            raise CommandError(f"{given[1]!r} is not an integer.", "Write one such as 1 or -5.")
        yield str(self._table.add(given[0], int(given[1])))

    def expire(self, given: Sequence[str]) -> Lines:
        """`expire KEY SECONDS`, or a time with its zone."""
        try:
            self._table.expire(given[0], _parse_seconds_or_time(given[1]))
        except ValueError:
            hint = "Write one such as 60, or a time such as 2030-01-01T00:00:00Z."
            raise CommandError(f"{given[1]!r} is not a number of seconds.", hint) from None
        yield from ()

    def tag(self, given: Sequence[str]) -> Lines:
        """`tag KEY …`."""
        if not given:
            raise CommandError("'tag' takes a key, and the tags of its entry.", "Write: tag KEY …")
        self._table.tag(given[0], *given[1:])
        yield from ()

    def tagged(self, given: Sequence[str]) -> Lines:
        """`tagged TAG`."""
        keys = self._table.keys(tag=given[0])
        yield from [write(keys)] if self._json else keys

    def conflicts(self, _: Sequence[str]) -> Lines:
        """`conflicts`."""
        found = self._table.conflicts()
        if self._json:
            yield write(found)
            return
        for conflict in found:
            values = (f"{version['node']}: {_shown(version['entry'])}" for version in conflict["versions"])
            yield f"{conflict['key']}  {'  '.join(values)}"

    def restore(self, given: Sequence[str]) -> Lines:
        """`restore --from NODE`."""
        report = self._table.restore(given[0])
        if self._json:
            yield write(report)
            return
        for replaced in report["replaced"]:
            lost = ", ".join(f"{other['node']}: {_shown(other['entry'])}" for other in replaced["lost"])
            yield f"{replaced['key']} is {_shown(replaced['entry'])}; replaced {lost}"
        yield f"{report['restored']} restored, {report['open']} still in conflict"

    def purge(self, _: Sequence[str]) -> Lines:
        """`purge`."""
        removed = self._table.purge()
        yield write({"removed": removed}) if self._json else f"removed {removed:,} entries"

    def prefix(self, given: Sequence[str]) -> Lines:
        """`prefix TEXT`."""
        keys = self._table.keys(given[0])
        yield from [write(keys)] if self._json else keys

    def _missing(self, key: str) -> CommandError:
        return CommandError(f"There is no entry {key!r} in {self._table.name}.", "prefix lists the keys.")


def value_of(word: str) -> Any:
    """Return the value that a word of a line stands for: JSON, or else the word itself.

    A number counts as one only as JSON writes it, so that `get` prints what was written.

    >>> [value_of(word) for word in ("5", "1e5", "007", "true", "{a}", QuotedWord("5"))]
    [5, '1e5', '007', True, '{a}', '5']
    """
    try:
        value = str(word) if isinstance(word, QuotedWord) else parse(word)
    except ValueError:
        return word
    return value if isinstance(value, str | dict | list) or write(value) == word else word


def _parse_seconds_or_time(text: str) -> float | datetime:
    """Return a number of seconds, or a time with its zone."""
    try:
        return float(text)
    except ValueError:
        return datetime.fromisoformat(text)


def _shown(entry: Mapping[str, Any] | None) -> str:
    """Return the value of an entry; a dash for a removed one."""
    return "-" if entry is None else _text(entry["value"])


def _text(value: object) -> str:
    """Return a value as text: texts without quotes, everything else as JSON with all digits of its numbers."""
    return value if isinstance(value, str) else write(value)
