"""Reads the rows of JSON and NDJSON in pieces, and keeps all digits of numbers."""

from __future__ import annotations

import json
from collections.abc import Collection, Iterator, Mapping, Sequence
from itertools import islice
from pathlib import Path
from typing import IO, cast

from app_framework._internal.text.json_text import has_more_values
from app_framework.files.encoding import text_form
from app_framework.files.errors import FileRefusedError
from app_framework.files.settings import FileSettings

CHUNK_CHARS = 1 << 16
ROW_CHARS_MAX = 16 << 20
"""The maximum length of a row, so that an endless row cannot exhaust the memory."""


class JsonNumber(str):
    """A number with a fraction or an exponent, with the same digits as in the file."""

    __slots__ = ()


def json_objects(path: Path, settings: FileSettings, file: str, known: Collection[str] = ()) -> Iterator[object]:
    """Yield the items of a list, or the objects that follow each other in a document, as in NDJSON.

    Args:
        path: the document.
        settings: the user's settings for it. `path` leads to the list, with dots between the names.
        file: the name for messages.
        known: the names of columns that it may have. A single object with one of them is a row.

    Raises:
        FileRefusedError: the document is not JSON, has no such path, or is one object with the rows inside.
    """
    columns = {name.casefold() for name in known}
    with path.open(encoding=text_form(path, settings.encoding, file=file).encoding, newline="") as text:
        document = JsonDocument(text, json_decoder())
        try:
            if settings.path:
                for name in settings.path.split("."):
                    if document.next_sign() != "{":
                        reason = f"there is no object that could hold {name!r}"
                        raise FileRefusedError(reason, file=file, line=document.line)
                    if (names := document.enter(name)) is not None:
                        known = ", ".join(names[:10]) or "nothing"
                        reason = f"`path` names {name!r}, and the object has {known}"
                        raise FileRefusedError(reason, file=file, line=document.line)
            if document.next_sign() == "[":
                yield from document.list()
                if not settings.path and document.next_sign():
                    raise document.error("there is more text after the end")
                return
            is_first = True
            while document.next_sign() and (is_first or not settings.path):
                item = document.value()
                is_only = is_first and (bool(settings.path) or not document.next_sign())
                if is_only and isinstance(item, Mapping) and not columns & {name.casefold() for name in item}:
                    _check_envelope(item, settings.path, file)
                is_first = False
                yield item
        except (ValueError, RecursionError) as error:
            raise FileRefusedError(f"it is not JSON: {_explain_error(error)}", file=file, line=document.line) from None


def _check_envelope(item: Mapping[str, object], path: str, file: str) -> None:
    """Refuse the only object of a file if it is not a row, but has the rows inside."""
    lists = dict(_find_lists(item, path))
    if lists:
        place = max(lists, key=lambda name: bool(lists[name]))
        raise FileRefusedError(
            f"it is one object, with a list of {len(lists[place]):,} objects in {place.rpartition('.')[2]!r}",
            file=file,
            advice=f"Set `path: {place}`, or declare its `columns` if the object is a row",
        )
    if len(item) > 1 and all(isinstance(value, dict | list) for value in item.values()):
        names = " and ".join(map(repr, islice(item, 2)))
        raise FileRefusedError(
            f"it is one object, with objects or lists in {names}, and not a row",
            file=file,
            advice="Write a list with one object for each row",
        )


def _find_lists(item: Mapping[str, object], path: str) -> Iterator[tuple[str, Sequence[object]]]:
    """Yield the lists in an object that may have the rows, by their path. An empty page of an API has an empty list."""
    for name, value in item.items():
        place = f"{path}.{name}".lstrip(".")
        if isinstance(value, list) and (not value or isinstance(value[0], dict)):
            yield place, value
        elif isinstance(value, dict):
            yield from _find_lists(value, place)


def json_decoder() -> json.JSONDecoder:
    """Return a decoder that keeps all digits of numbers."""
    return json.JSONDecoder(parse_float=JsonNumber, parse_constant=_refuse_constant)


def json_text(value: object) -> str:
    """Return a value as JSON. Numbers have the same digits as in the file."""
    if isinstance(value, JsonNumber):
        return str(value)
    if isinstance(value, Mapping):
        return "{" + ", ".join(f"{json.dumps(key)}: {json_text(item)}" for key, item in value.items()) + "}"
    if isinstance(value, list):
        return "[" + ", ".join(map(json_text, value)) + "]"
    return json.dumps(value, ensure_ascii=False)


def _refuse_constant(name: str) -> object:
    raise ValueError(f"{name} is not a valid JSON number")


def _explain_error(error: Exception) -> str:
    return "it is nested too deeply" if isinstance(error, RecursionError) else str(error).partition(": line ")[0]


class LargeRowError(json.JSONDecodeError):
    """Raised when a row does not end within the limits, so it is unknown whether it is valid."""


class JsonDocument:
    """A JSON document that is read value by value, with only a piece of its text in memory.

    Args:
        text: the document.
        decoder: decodes single values.
        values_max: the largest number of values inside of one, because they take many times the memory of their text;
            None for any number.
    """

    def __init__(self, text: IO[str], decoder: json.JSONDecoder, values_max: int | None = None) -> None:
        self._file = text
        self._decoder = decoder
        self._values_max = values_max
        self._text = ""
        self._at = 0
        self._lines = 0
        self._column = 0
        self._ended = False

    @property
    def line(self) -> int:
        """The line at which the reader is."""
        return self._lines + 1 + self._text.count("\n", 0, self._at)

    def place(self, error: json.JSONDecodeError) -> str:
        """Return the line and column of an error."""
        column = error.colno + (self._column if error.lineno == 1 else 0)
        return f"line {self._lines + error.lineno} column {column}"

    def error(self, message: str) -> json.JSONDecodeError:
        """Return an error at the present place."""
        return json.JSONDecodeError(message, self._text, self._at)

    def list(self) -> Iterator[object]:
        """Yield the items of the list that begins here."""
        self.skip("[")
        if self.next_sign() == "]":
            self._at += 1
            return
        while True:
            yield self.value()
            sign = self.next_sign()
            if sign not in {",", "]"}:
                raise self.error("Expecting ',' delimiter")
            self._at += 1
            if sign == "]":
                return

    def enter(self, name: str) -> Sequence[str] | None:
        """Go to the value of a name in the object that begins here. Return the names of the object if it is missing."""
        self.skip("{")
        names: list[str] = []
        while self.next_sign() != "}":
            key = self.value()
            self.skip(":")
            if key == name:
                return None
            names.append(str(key))
            self.value()
            if self.next_sign() == ",":
                self._at += 1
        return names

    def skip(self, sign: str) -> None:
        """Go behind a sign that must be next."""
        if self.next_sign() != sign:
            raise self.error(f"Expecting {sign!r}")
        self._at += 1

    def value(self) -> object:
        """Return the next value."""
        self.next_sign()
        self._forget()
        while True:
            try:
                value, end = self._decoder.raw_decode(self._text, self._at)
            except json.JSONDecodeError:
                if self._read_more():  # the value may be incomplete at the end of the text read so far
                    continue
                raise
            if end == len(self._text) and self._read_more():  # 12 may be the beginning of 123
                continue
            self._at = end
            return cast("object", value)

    def next_sign(self) -> str:
        """Return the next character that is not a space, or "" at the end."""
        while True:
            while self._at < len(self._text):
                if self._text[self._at] not in " \t\r\n":
                    return self._text[self._at]
                self._at += 1
            self._forget()
            if not self._read_more():
                return ""

    def _forget(self) -> None:
        """Drop the text that was read, but count its lines and columns for error messages."""
        if self._at < CHUNK_CHARS // 2 and self._at != len(self._text):
            return
        read = self._text[: self._at]
        lines = read.count("\n")
        self._lines += lines
        self._column = len(read) - read.rfind("\n") - 1 if lines else self._column + len(read)
        self._text = self._text[self._at :]
        self._at = 0

    def _read_more(self) -> bool:
        if self._ended:
            return False
        waiting = len(self._text) - self._at
        if waiting > ROW_CHARS_MAX:
            raise LargeRowError(f"No row ends within {ROW_CHARS_MAX:,} characters", self._text, self._at)
        most = self._values_max
        if most is not None and waiting > most and has_more_values(self._text[self._at :], most):
            raise LargeRowError(f"No row ends within {most:,} values", self._text, self._at)
        more = self._file.read(max(CHUNK_CHARS, waiting))
        self._ended = not more
        self._text += more
        return bool(more)
