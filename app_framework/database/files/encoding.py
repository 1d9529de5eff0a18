"""Recognition of character encodings, and the error for a file that is written in another one."""

from __future__ import annotations

import codecs
from dataclasses import dataclass
from io import IncrementalNewlineDecoder
from pathlib import Path
from typing import Literal

from app_framework.database.files.errors import FileRefusedError

PIECE_BYTES = 1 << 20
START_BYTES = 1 << 12
UTF_8 = "utf-8"
NOT_OF_FILES = ("idna", "punycode", "unicode_escape", "raw_unicode_escape", "undefined", "utf-7")
LineEnd = Literal["\n", "\r\n", ""]
_BYTE_ORDER_MARKS = (
    (codecs.BOM_UTF8, "utf-8-sig"),
    (codecs.BOM_UTF32_LE, "utf-32"),  # before UTF-16, whose mark it begins with
    (codecs.BOM_UTF32_BE, "utf-32"),
    (codecs.BOM_UTF16_LE, "utf-16"),
    (codecs.BOM_UTF16_BE, "utf-16"),
)


@dataclass(frozen=True, slots=True)
class TextForm:
    """The encoding and the line ends of a text file."""

    encoding: str  # a name for Python's decoder, which leaves a byte-order mark out
    line_end: LineEnd  # the end of every line; empty if lines end in different ways


def text_form(path: Path, encoding: str = "", *, file: str = "") -> TextForm:
    """Read a file once and return its form.

    Args:
        path: the file.
        encoding: the configured encoding; empty for that of the byte-order mark, or UTF-8 without one.
        file: the name for messages.

    Raises:
        FileRefusedError: the encoding is unknown, or the file is written in another one.
    """
    with path.open("rb") as opened:
        start = opened.read(START_BYTES)
    marked = next((name for bom, name in _BYTE_ORDER_MARKS if start.startswith(bom)), "")
    chosen = marked or (_known(encoding) if encoding else _guess_unmarked_encoding(start))
    if chosen in ("utf-16", "utf-32") and not marked:  # Python refuses them without a mark
        chosen = found if (found := _guess_unmarked_encoding(start)).startswith(chosen) else f"{chosen}-le"
    if chosen not in (UTF_8, "utf-8-sig"):
        return TextForm(chosen, "")
    decoder = IncrementalNewlineDecoder(codecs.getincrementaldecoder(UTF_8)(), translate=False)
    before = 0
    with path.open("rb") as opened:
        while True:
            piece = opened.read(PIECE_BYTES)
            try:
                decoder.decode(piece, final=not piece)
            except UnicodeDecodeError as error:
                # The decoder may hold the beginning of a character from the piece before.
                raise _describe_invalid_utf_8(
                    path, before + len(piece) - len(error.object) + error.start, file
                ) from None
            if not piece:
                break
            before += len(piece)
    ends = decoder.newlines or "\n"
    return TextForm(chosen, ends if ends in ("\n", "\r\n") else "")  # type: ignore[arg-type]


def is_utf_8(path: Path) -> bool:
    """Return whether a whole file can be read as UTF-8."""
    try:
        return text_form(path).encoding.startswith(UTF_8)
    except FileRefusedError:
        return False


def _guess_unmarked_encoding(start: bytes) -> str:
    """Return the encoding of a file without a byte-order mark.

    In UTF-16 and UTF-32, digits, separators and line ends have zero bytes at fixed places. UTF-8 has none.
    """
    if b"\0" in start:
        for name in ("utf-32-le", "utf-32-be", "utf-16-le", "utf-16-be"):
            text = codecs.getincrementaldecoder(name)("replace").decode(start)
            is_text = all(sign >= " " or sign in "\t\r\n" for sign in text) and "\ufffd" not in text
            if is_text and 5 * sum(map(str.isascii, text)) > len(text):
                return name
    return UTF_8


def _known(encoding: str) -> str:
    try:
        found = codecs.lookup(encoding)
    except (LookupError, ValueError):
        found = None
    # Python also has encodings that are not character sets.
    if found is None or found.name in NOT_OF_FILES or not found._is_text_encoding:
        raise FileRefusedError(
            f"there is no encoding {encoding!r}",
            advice="Common ones are `utf-8`, `utf-16`, `windows-1252` and `iso-8859-15`",
        )
    return found.name


def _describe_invalid_utf_8(path: Path, at: int, file: str) -> FileRefusedError:
    """Describe the first byte that is not UTF-8 by its line, and show the line in the most common other encoding."""
    with path.open("rb") as opened:
        line = 1
        found = b""
        passed = 0
        while text := opened.readline(PIECE_BYTES):
            found = text
            if passed + len(text) > at:
                break
            passed += len(text)
            line += text.endswith(b"\n")
    byte = found[at - passed]
    if b"\0" in found:
        return FileRefusedError(
            "it is not text, or it is UTF-16 without a byte order mark",
            file=file,
            line=line,
            advice="Set `encoding: utf-16-le`",
        )
    other = found[max(0, at - passed - 20) : at - passed + 20].decode("cp1252", "replace").strip()
    return FileRefusedError(
        f"the byte 0x{byte:02X} is not UTF-8",
        file=file,
        line=line,
        advice=f"Set `encoding`; with `encoding: windows-1252` the text reads {other!r}",
    )
