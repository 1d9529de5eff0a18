"""Origins and names of values, classes and functions, so that every message can name the file and line."""

from __future__ import annotations

import inspect
import os
import re
import sys
import types
import typing
from dataclasses import dataclass
from functools import lru_cache
from pathlib import Path
from typing import Any, TypeVar

from app_framework.boot.autowiring.forms import is_union


@dataclass(frozen=True, slots=True)
class Origin:
    """The place where a value or a definition was written.

    Args:
        source: a readable name: ``application.yml``, ``environment variable APP_SERVER_PORT``, ``command line``.
        line: line in the file, from 1; None if the source has no lines.
        column: column in that line, from 1.
        path: the absolute path of the file; None if the value is not from a file.

    >>> str(Origin("application.yml", 12, 3))
    'application.yml:12:3'
    """

    source: str
    line: int | None = None
    column: int | None = None
    path: Path | None = None

    @property
    def directory(self) -> Path | None:
        """The folder to which relative paths at this place refer."""
        return self.path.parent if self.path else None

    def __str__(self) -> str:
        parts = [self.source, self.line, self.column]
        return ":".join(str(part) for part in parts if part is not None)


def locate(target: object) -> Origin:
    """Return the file and line of a class, function or module, with the shortest path that is clear."""
    target = inspect.unwrap(target) if callable(target) else target
    code = getattr(target, "__code__", None)
    if code is not None:
        return locate_line(code.co_filename, code.co_firstlineno)
    subject = target if isinstance(target, type | types.ModuleType) else type(target)
    try:
        source = inspect.getsourcefile(subject)
        line = _find_class_line(subject) if isinstance(subject, type) else inspect.getsourcelines(subject)[1]
    except OSError, TypeError:
        return Origin(f"{subject.__module__}.{subject.__qualname__}" if isinstance(subject, type) else str(subject))
    return locate_line(source or "?", max(line, 1))


def describe(target: object) -> str:
    """Return the name of a class or function for messages: ``app.main.Greeter``."""
    module = getattr(target, "__module__", None)
    name = getattr(target, "__qualname__", None) or type(target).__qualname__
    return f"{module}.{name}" if module and module != "builtins" else str(name)


def type_name(provided: Any) -> str:
    """Return a type as written in code, without its module."""
    if isinstance(provided, type) and typing.get_origin(provided) is None:
        return provided.__qualname__
    if is_union(provided):  # Python prints it in several ways
        return " | ".join(
            "None" if argument is type(None) else type_name(argument) for argument in typing.get_args(provided)
        )
    if isinstance(provided, typing.NewType | TypeVar):
        return provided.__name__
    return re.sub(r"\b(?:\w+\.|<locals>\.)+(?=\w)", "", str(provided))


def _find_class_line(cls: type) -> int:
    """Return the first line of a class. `inspect` would also read its body."""
    line: int | None = vars(cls).get("__firstlineno__")
    if line is None:
        raise OSError(f"no statement defines {cls.__qualname__}")
    return line


def locate_line(filename: str, line: int) -> Origin:
    """Return a line of a file, with the shortest path that is clear."""
    shown, path = _shorten(filename, os.getcwd(), tuple(sys.path))  # noqa: PTH109 - a `Path` takes longer than the rest
    return Origin(shown, line, None, path)


@lru_cache(maxsize=256)
def _shorten(filename: str, folder: str, search_path: tuple[str, ...]) -> tuple[str, Path]:
    """Return the name of a file below the working folder or the search path of modules, and its whole path."""
    path = Path(filename)
    roots = sorted(filter(None, search_path), key=len, reverse=True)
    bases = (os.path.normpath(root).rstrip(os.sep) + os.sep for root in (folder, *roots))
    return next((str(path).removeprefix(base) for base in bases if str(path).startswith(base)), str(path)), path
