"""The encoding of a text file: that of its byte order mark, the configured one, or UTF-8. It is never guessed."""

from __future__ import annotations

import codecs
from dataclasses import dataclass
from io import IncrementalNewlineDecoder
from pathlib import Path
from typing import Literal

from app_framework.files.errors import FileRefusedError, setting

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
_USUAL = {
    "windows-1252": "Western European languages",
    "windows-1250": "Central European ones",
    "windows-1251": "Cyrillic",
    "windows-1253": "Greek",
    "windows-1256": "Arabic",
    "cp932": "Japanese",
    "gb18030": "simplified Chinese",
    "cp950": "traditional Chinese",
    "cp949": "Korean",
}
_CHOOSE_ENCODING = "Set the encoding in which it was saved. That is usually " + ", ".join(
    f"{setting('encoding', name)} for {script}" for name, script in _USUAL.items()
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
        start = opened.readline(START_BYTES) + opened.read(1)
    marked = next((name for bom, name in _BYTE_ORDER_MARKS if start.startswith(bom)), "")
    chosen = marked or (_known(encoding) if encoding else UTF_8)
    if chosen in ("utf-16", "utf-32") and not marked:
        advice = f"Set {setting('encoding', f'{chosen}-le')} or {setting('encoding', f'{chosen}-be')}"
        raise FileRefusedError("it has no byte order mark", file=file, advice=advice)
    if chosen not in (UTF_8, "utf-8-sig"):
        return TextForm(chosen, "")
    if b"\0" in start:  # the decoder would accept them, and turn a file in UTF-16 into other text
        advice = f"If it is UTF-16, set {setting('encoding', 'utf-16-le')} or {setting('encoding', 'utf-16-be')}"
        raise FileRefusedError("it is not text in UTF-8, because it has zero bytes", file=file, advice=advice)
    decoder = IncrementalNewlineDecoder(codecs.getincrementaldecoder(UTF_8)(), translate=False)
    before = 0
    with path.open("rb") as opened:
        while True:
            piece = opened.read(PIECE_BYTES)
            try:
                decoder.decode(piece, final=not piece)
            except UnicodeDecodeError as error:
                # The decoder may hold the beginning of a character from the piece before.
                line = _count_line(path, before + len(piece) - len(error.object) + error.start)
                reason = f"the byte 0x{error.object[error.start]:02X} is not UTF-8"
                raise FileRefusedError(reason, file=file, line=line, advice=_CHOOSE_ENCODING) from None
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


def _known(encoding: str) -> str:
    try:
        found = codecs.lookup(encoding)
    except LookupError, ValueError:
        found = None
    # Python also has encodings that are not character sets.
    if found is None or found.name in NOT_OF_FILES or not found._is_text_encoding:
        raise FileRefusedError(f"there is no encoding {encoding!r}", advice=_CHOOSE_ENCODING)
    return found.name


def _count_line(path: Path, at: int) -> int:
    """Return the number of the line with a byte."""
    line = 1
    with path.open("rb") as opened:
        while piece := opened.read(min(PIECE_BYTES, at - opened.tell())):
            line += piece.count(b"\n")
    return line
