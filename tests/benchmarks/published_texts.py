"""The files that publish figures, and their text without line breaks."""

from __future__ import annotations

import re

from benchmarks.processes import python

FILES = python("-m", "http.server", "{port}", "--bind", "127.0.0.1", "--protocol", "HTTP/1.1")
"""A server that starts at once."""


def squeeze(text: str) -> str:
    """Return a page without the spaces that align its tables."""
    return re.sub(" +", " ", text)
