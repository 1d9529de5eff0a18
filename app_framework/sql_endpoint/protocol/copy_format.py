"""The formats in which `COPY … TO STDOUT` sends rows: text, csv and binary."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from app_framework.sql_endpoint.errors import INVALID_VALUE, UNSUPPORTED, SqlError
from app_framework.sql_endpoint.protocol.messages import message
from app_framework.sql_endpoint.protocol.rows import BINARY_FORMAT, TEXT_FORMAT, batches, messages, row_parts
from app_framework.sql_endpoint.protocol.text_format import text_values

_SIGNATURE = b"PGCOPY\n\xff\r\n\0" + bytes(8)
_TRAILER = b"\xff\xff"
_MESSAGE_HEAD = 5
_ESCAPED = {"\\": "\\\\", "\b": "\\b", "\f": "\\f", "\n": "\\n", "\r": "\\r", "\t": "\\t", "\v": "\\v"}


@dataclass(frozen=True, slots=True)
class CopyFormat:
    """The options of one `COPY`."""

    name: str = "text"  # `text`, `csv` or `binary`
    delimiter: str = "\t"
    null: str = "\\N"
    quote: str = '"'
    escape: str = '"'
    has_header: bool = False

    @classmethod
    def of(cls, options: Mapping[str, str]) -> CopyFormat:
        """Return the format for the options of a statement, by their names in capitals.

        Raises:
            SqlError: an option or its value is unknown.
        """
        name = options.get("FORMAT", "text").lower()
        if name not in {"text", "csv", "binary"}:
            raise SqlError(f"COPY has no format {name!r}.", INVALID_VALUE, "It has text, csv and binary.")
        found = cls(name) if name != "csv" else cls(name, delimiter=",", null="")
        for option, value in options.items():
            match option:
                case "FORMAT":
                    continue
                case "ENCODING" if value.upper().replace("-", "") == "UTF8":
                    continue
                case "HEADER" if name != "binary":
                    found = replace(found, has_header=value.lower() in {"", "true", "on", "1"})
                case "NULL" if name != "binary":
                    found = replace(found, null=value)
                case "DELIMITER" if name != "binary":
                    found = replace(found, delimiter=_require_character(option, value))
                case "QUOTE" if name == "csv":
                    found = replace(found, quote=_require_character(option, value), escape=options.get("ESCAPE", value))
                case "ESCAPE" if name == "csv":
                    found = replace(found, escape=_require_character(option, value))
                case _:
                    raise SqlError(
                        f"COPY in the format {name} has no option {option} {value}".rstrip() + ".", UNSUPPORTED
                    )
        return found

    @property
    def code(self) -> int:
        """The format of the columns."""
        return BINARY_FORMAT if self.name == "binary" else TEXT_FORMAT

    def messages(self, table: pa.Table, zone: str) -> Iterator[bytes | memoryview]:
        """Yield the messages with the rows of a table, one for each row, many in each part."""
        if self.name == "binary":
            yield from _encode_binary(table)
            return
        if self.has_header:
            names = pa.table([pa.array([name]) for name in table.column_names], names=table.column_names)
            yield self._lines(names.to_batches()[0], zone)
        for batch in batches(table):
            yield self._lines(batch, zone)

    def _lines(self, batch: pa.RecordBatch, zone: str) -> memoryview:
        texts = [text_values(column, zone) for column in batch.columns]
        escape = self._quoted if self.name == "csv" else self._escaped
        fields = [pc.fill_null(escape(text), self.null) for text in texts]
        lines = pc.binary_join_element_wise(*fields, self.delimiter) if fields else pa.array([""] * batch.num_rows)
        return messages(b"d", [pc.binary_join_element_wise(lines, "\n", "").view(pa.binary())])

    def _escaped(self, texts: pa.Array) -> pa.Array:
        for character, escaped in {"\\": "", self.delimiter: f"\\{self.delimiter}", **_ESCAPED}.items():
            if pc.any(pc.match_substring(texts, character)).as_py():
                texts = pc.replace_substring(texts, character, escaped)
        return texts

    def _quoted(self, texts: pa.Array) -> pa.Array:
        special = pc.equal(texts, self.null)
        for character in {self.delimiter, self.quote, "\n", "\r"}:
            special = pc.or_(special, pc.match_substring(texts, character))
        if not pc.any(special).as_py():
            return texts
        doubled = texts
        for character in dict.fromkeys((self.escape, self.quote)):
            doubled = pc.replace_substring(doubled, character, self.escape + character)
        return pc.if_else(special, pc.binary_join_element_wise(self.quote, doubled, self.quote, ""), texts)


def _require_character(option: str, value: str) -> str:
    if len(value.encode()) != 1 or value in "\r\n":
        raise SqlError(f"{option} of COPY must be a single character.", INVALID_VALUE)
    return value


def _encode_binary(table: pa.Table) -> Iterator[bytes | memoryview]:
    """Yield rows in binary format. The head and the first row are one message, as some drivers expect."""
    head = _SIGNATURE
    for batch in batches(table):
        first = messages(b"d", _encode_row_parts(batch.slice(0, 1)))
        yield message(b"d", head, bytes(first[_MESSAGE_HEAD:]))
        head = b""
        if batch.num_rows > 1:
            yield messages(b"d", _encode_row_parts(batch.slice(1)))
    yield message(b"d", head, _TRAILER)


def _encode_row_parts(batch: pa.RecordBatch) -> Sequence[np.ndarray | pa.Array]:
    return row_parts(batch, [BINARY_FORMAT] * batch.num_columns)
