"""Ways in which the state of a stopped node gets damaged."""

from __future__ import annotations

import os
from collections.abc import Callable, Iterable
from pathlib import Path

DAMAGES: dict[str, Callable[[bytes], bytes | None]] = {
    "truncated": lambda content: content[: len(content) // 2],
    "garbage": lambda content: os.urandom(len(content)),
    "empty": lambda content: b"",
    "missing": lambda content: None,
}


def damage(files: Iterable[Path], kind: str) -> None:
    found = list(files)
    assert found
    for file in found:
        content = DAMAGES[kind](file.read_bytes())
        file.unlink()
        if content is not None:
            file.write_bytes(content)
