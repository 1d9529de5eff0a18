"""Converts the messages of a stream to the changes of a table."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Any

import orjson

from app_framework._internal.tabular.row_problems import RowProblem
from app_framework._internal.text.json_text import parse
from app_framework.database.commits.staging import RowReader
from app_framework.database.model.schema import TableSchema
from app_framework.database.properties import SourceProperties
from app_framework.database.streams.keyed_changes import Dismissal, KeyedChange
from app_framework.messaging.jetstream.reader import StreamMessage
from app_framework.messaging.subject import matches

DISMISSED = "Af-Dismissed"
"""The header of a message that dismisses the rejected changes of others: ``17-20``."""
CONVERTED_AT_ONCE = 128
"""A value that does not fit slows down this number of rows, which are then read one by one."""
IGNORED_FIELDS_MAX = 100
_SERVER_MARKER = "Nats-Marker-Reason"
_RANGE = re.compile(r"([0-9]{1,18})-([0-9]{1,18})")


class ChangeReader:
    """Reads the messages of one table. `previous_names` has columns by the names that older messages use for them.

    Attributes:
        ignored_fields: the first fields that have no column. The set is replaced and never changed.
    """

    def __init__(self, table: TableSchema, source: SourceProperties, previous_names: Mapping[str, str]) -> None:
        self.ignored_fields = frozenset[str]()
        self._columns = [*table.columns]
        self._by_spelling = {name.casefold(): name for name in table.columns}
        self._previous_names = previous_names
        # The table may still have a column with a previous name, if a start has lacked `renamed-from`.
        self._known = {name for name in (*table.columns, *source.deleted) if name.casefold() not in previous_names}
        self._required = [*table.key, *filter(None, [source.version])]
        self._subject = source.subject
        self._deleted = [(name, _write_marker(value)) for name, value in source.deleted.items()]
        self._reader = RowReader(table, texts=False)
        # Only decimals and integers beyond 64 bits need the parser that keeps all digits, which is slower.
        is_exact = any(re.search("DECIMAL|HUGEINT", column.type.sql) for column in table.columns.values())
        self._parse: Callable[[bytes], Any] = parse if is_exact else orjson.loads

    def read(self, messages: Sequence[StreamMessage]) -> tuple[list[KeyedChange], list[Dismissal]]:
        """Return the changes in the messages of the table's subject, and the dismissals in those of any subject."""
        subjects = {message.subject for message in messages}
        own = {subject for subject in subjects if matches(self._subject or ">", subject)}
        found: list[tuple[KeyedChange, dict[str, object]]] = []
        dismissals = []
        for message in messages:
            if message.headers and (dismissed := _RANGE.fullmatch(message.headers.get(DISMISSED, ""))):
                dismissals.append(Dismissal(message.sequence, range(int(dismissed[1]), int(dismissed[2]) + 1)))
            if message.subject in own and (message.data or _SERVER_MARKER not in message.headers):
                found += self._read_objects(message)
        for start in range(0, len(found), CONVERTED_AT_ONCE):
            self._convert(found[start : start + CONVERTED_AT_ONCE])
        return [change for change, _ in found], dismissals

    def _read_objects(self, message: StreamMessage) -> Iterator[tuple[KeyedChange, dict[str, object]]]:
        """Yield each change of a message, with the fields that it needs."""
        try:
            content = self._parse(message.data)
        except ValueError as error:
            yield _refuse(message.sequence, message.data.decode(errors="replace"), f"it is not JSON: {error}"), {}
            return
        for item in content if isinstance(content, list) else [content]:
            if not isinstance(item, dict):
                yield _refuse(message.sequence, item, "it is not an object"), {}
                continue
            fields = item if item.keys() <= self._known else self._match_names(item)
            change = KeyedChange(message.sequence, item)
            for name, marker in self._deleted:
                change.is_deletion = _write_marker(fields.get(name)) == marker
            row = {name: fields.get(name) for name in (self._required if change.is_deletion else self._columns)}
            for name in self._required:
                if row[name] is None:
                    change.problems += (RowProblem(0, name, "it is missing"),)
            yield change, row

    def _match_names(self, item: dict[str, Any]) -> dict[str, Any]:
        """Return an object with the names of the columns, and take note of its other fields."""
        matched = {}
        previous = {}
        for name in item.keys() - self._known:
            if name.casefold() in self._previous_names:
                previous[name.casefold()] = item[name]
            elif column := self._by_spelling.get(name.casefold()):
                matched[column] = item[name]
            elif len(self.ignored_fields) < IGNORED_FIELDS_MAX:
                self.ignored_fields |= {name[:IGNORED_FIELDS_MAX]}
                self._known.add(name[:IGNORED_FIELDS_MAX])
        for name, column in self._previous_names.items():
            if name in previous:
                matched.setdefault(column, previous[name])
        return {**matched, **item}

    def _convert(self, found: Sequence[tuple[KeyedChange, dict[str, object]]]) -> None:
        if (converted := self._reader.read_all([(0, row) for _, row in found])) is not None:
            for (change, _), values in zip(found, converted, strict=True):
                change.values = values[1:]
            return
        for change, row in found:
            fitting, problems = self._reader.read(0, row)
            unfit = {problem.column for problem in problems}
            remaining = iter(fitting)
            change.values = [None if name in unfit else next(remaining) for name in self._columns]
            change.problems += problems


def _refuse(sequence: int, content: object, reason: str) -> KeyedChange:
    return KeyedChange(sequence, {"": content}, problems=(RowProblem(0, "", reason),))


def _write_marker(value: object) -> str | None:
    """Return the text of a value of `deleted`. The environment has only texts, so `true` and `"true"` are the same."""
    if isinstance(value, bool):
        return str(value).lower()
    return str(value) if isinstance(value, str | int) else None
