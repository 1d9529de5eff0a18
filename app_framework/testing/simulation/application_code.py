"""The application's own code, as opposed to that of Python, of libraries and of the framework."""

from __future__ import annotations

import sys
import sysconfig
from collections.abc import Iterable, Iterator
from pathlib import Path
from types import FrameType, ModuleType
from typing import Any, NamedTuple

_FRAMEWORK = Path(__file__).resolve().parents[2]
_PARTS = (
    "routes",
    "router",
    "original_router",
    "endpoint",
    "lifespan_context",
    "_lifespan_contexts",
    "user_middleware",
    "cls",
    "app",
)
"""The attributes in which web applications, routers and middleware have their code."""


class Place(NamedTuple):
    """A line of the application."""

    file: str  # the name of the file, without its folder
    line: int
    function: str

    def __str__(self) -> str:
        return f"{self.file}:{self.line} in {self.function}"


class ApplicationCode:
    """Recognises the files and modules of an application.

    Args:
        folder: the folder of the application's module, which may be installed like a library.
    """

    def __init__(self, folder: Path | None) -> None:
        self._folder = folder
        self._python = Path(sysconfig.get_path("stdlib")).resolve()
        self._files: dict[str, bool] = {}

    def has_file(self, name: str) -> bool:
        """Return whether a file belongs to the application."""
        if name not in self._files:
            path = Path(name).resolve()
            if self._folder is not None and path.is_relative_to(self._folder):
                path = path.relative_to(self._folder)
            is_library = {"site-packages", "dist-packages"} & {*path.parts} or path.is_relative_to(self._python)
            is_framework = Path(name).resolve().is_relative_to(_FRAMEWORK)
            self._files[name] = not (is_library or is_framework or name.startswith("<"))
        return self._files[name]

    def module_of(self, value: object) -> ModuleType | None:
        """Return the module of the application that defines a module, class, function or the class of an object."""
        if not issubclass(type(value), ModuleType):
            # Objects are not asked themselves, because proxies and mocks compute their attributes.
            is_named = issubclass(type(value), type) or type(value).__name__ in ("function", "method")
            value = sys.modules.get(getattr(value if is_named else type(value), "__module__", ""))
        if not isinstance(value, ModuleType):
            return None
        return value if self.has_file(vars(value).get("__file__") or "<none>") else None

    def modules_of(self, sources: Iterable[object]) -> list[ModuleType]:
        """Return the modules that define some sources, and those of the application that they import."""
        found: dict[str, ModuleType] = {}
        waiting = list(parts_of(sources))
        while waiting:
            module = self.module_of(waiting.pop())
            if module is not None and module.__name__ not in found:
                found[module.__name__] = module
                waiting += vars(module).values()
        return [found[name] for name in sorted(found)]

    def places_in_thread(self, frame: FrameType | None) -> tuple[Place, ...]:
        """Return the lines of the application among the callers of a frame, the innermost last."""
        frames = []
        while frame is not None and frame.f_code.co_name != "_run_once":  # beyond the event loop is the test
            frames.append(frame)
            frame = frame.f_back
        return self._places(reversed(frames))

    def places_in_task(self, coroutine: Any) -> tuple[Place, ...]:
        """Return the lines of the application at which a coroutine waits, the innermost last."""
        frames = []
        while (frame := getattr(coroutine, "cr_frame", None)) is not None:
            frames.append(frame)
            coroutine = coroutine.cr_await
        return self._places(frames)

    def _places(self, frames: Iterable[FrameType]) -> tuple[Place, ...]:
        return tuple(
            Place(Path(frame.f_code.co_filename).name, frame.f_lineno, frame.f_code.co_name)
            for frame in frames
            if self.has_file(frame.f_code.co_filename)
        )


def parts_of(sources: Iterable[object]) -> Iterator[object]:
    """Yield sources, and the routes, handlers, middleware and mounted applications in them."""
    waiting = list(sources)
    seen = dict[int, object]()
    while waiting:
        if id(part := waiting.pop()) in seen:
            continue
        seen[id(part)] = part
        yield part
        if any(base.__module__.startswith(("starlette.", "fastapi.")) for base in type(part).__mro__):
            for inner in (getattr(part, name, None) for name in _PARTS):
                waiting += inner if isinstance(inner, list) else [inner]
