"""Copies a JSON list of objects as JSON Lines without taking the objects apart, so that the engine can read them.

A program writes the same text between any two objects, so each occurrence of that text becomes a line end. It may
also stand inside an object. But the beginning of an object is no object, so `json_lines.py` then rejects the copy.
"""

from __future__ import annotations

import json
import re
from codecs import BOM_UTF8
from pathlib import Path

from app_framework.files.encoding import PIECE_BYTES

_SPACES = b" \t"
# Like a line end, a tab is a space between values and an error inside a string.
_TO_TABS = bytes.maketrans(b"\r\n", b"\t\t")
_BEGINNING = re.compile(rb"[ \t]*\[[ \t]*(?=\{)")
_GAP = re.compile(r'[ \t]*,[ \t]*(\{[ \t]*"[^"\\]*")')
"""The text between two objects, and the second one up to the end of its first name."""


def copy_as_lines(path: Path, target: Path) -> bool:
    """Copy the objects of a list in UTF-8 to a line each. Return False if the file is no such list."""
    with path.open("rb") as source:
        text = source.read(PIECE_BYTES).removeprefix(BOM_UTF8).translate(_TO_TABS)
        beginning = _BEGINNING.match(text)
        if beginning is None:
            return False
        text = text[beginning.end() :]
        boundary = _find_boundary(text)
        if not boundary:
            return False
        line_end = b"}\n" + boundary[boundary.index(b"{") :]
        target.parent.mkdir(exist_ok=True)
        with target.open("wb") as copy:
            while piece := source.read(PIECE_BYTES):
                lines, end, last = text.replace(boundary, line_end).rpartition(b"\n")
                if not end:
                    return False
                copy.write(lines + end)
                text = last + piece.translate(_TO_TABS)
            text = text.rstrip(_SPACES)
            copy.write(text[:-1].replace(boundary, line_end) + b"\n")
    return text.endswith(b"]")


def _find_boundary(objects: bytes) -> bytes:
    """Return the text from the end of the first object to the beginning of the second; none without a second one."""
    text = objects.decode(errors="ignore")  # the piece may end inside a character
    try:
        _, end = json.JSONDecoder().raw_decode(text)
    except ValueError, RecursionError:
        return b""
    gap = _GAP.match(text, end)
    if gap is None:
        return b""
    between = text[end : gap.start(1)]
    # Without indentation, only the first name tells the rows from the objects in their lists.
    needs_name = "\t" not in between and re.search(r"\[[ \t]*\{", text) is not None
    return f"}}{between}{gap[1] if needs_name else '{'}".encode()
