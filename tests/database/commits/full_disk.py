"""A disk on which files cannot grow."""

from __future__ import annotations

import resource
from collections.abc import Iterator
from contextlib import contextmanager

ROOM = 1_000_000
"""Bytes that one file may have while the disk is full."""


@contextmanager
def full_disk(room: int = ROOM) -> Iterator[None]:
    """Let no file of this process grow beyond `room`: the engine hears what it hears from a full disk."""
    before = resource.getrlimit(resource.RLIMIT_FSIZE)
    resource.setrlimit(resource.RLIMIT_FSIZE, (room, before[1]))
    try:
        yield
    finally:
        resource.setrlimit(resource.RLIMIT_FSIZE, before)
