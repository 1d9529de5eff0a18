"""Saved views in a JSON file, for nodes whose databases do not outlive them and for views that ship with a model."""

from __future__ import annotations

import json
import logging
import threading
from collections import Counter
from collections.abc import Callable, Container, Iterable, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any, Self
from urllib.parse import parse_qsl, urlencode

from pydantic import BaseModel, Field, TypeAdapter, ValidationError, model_validator
from starlette.exceptions import HTTPException

from app_framework._internal.files.disk import replace_file
from app_framework.files.errors import join_names
from app_framework.web.content.request_body import RequestBody

DASHBOARDS = "*"
"""The cube under which dashboards are stored."""
VIEWS_MAX = 500
NAME_CHARS_MAX = 200
LAYOUT_CHARS_MAX = 200_000

_logger = logging.getLogger("app_framework.web.studio.views")  # the name that `logging.level` knows


class SavedView(BaseModel, extra="forbid"):
    """A view in the file."""

    cube: str
    name: str
    layout: str | dict[str, Any]  # the part of its address from the ``#``; a dashboard may name the parts instead

    @model_validator(mode="after")
    def _check_parts(self) -> Self:
        if isinstance(self.layout, str):
            return self
        if self.cube != DASHBOARDS:
            raise ValueError(f"the layout of the view {self.name!r} must be the part of its address from the #")
        if not isinstance(self.layout.get("cards"), list) or self.layout.keys() - {"cards", "period", "where"}:
            raise ValueError(f"the layout of {self.name!r} needs the list `cards`, and may have `period` and `where`")
        return self

    @property
    def address(self) -> str:
        """The layout as the pages write it, with `JSON.stringify` and `URLSearchParams`."""
        if isinstance(self.layout, str):
            return self.layout
        parts = {
            name: json.dumps(part, separators=(",", ":"), ensure_ascii=False) for name, part in self.layout.items()
        }
        return "#" + urlencode(parts, safe="*").replace("~", "%7E")


class ViewChange(RequestBody):
    """A view to save or to delete."""

    cube: str = Field(min_length=1, max_length=1_000)
    name: str = Field(min_length=1, max_length=NAME_CHARS_MAX)
    layout: str | None = Field(max_length=LAYOUT_CHARS_MAX, description="The new layout; null deletes the view.")
    before: str | None = Field(None, description="The layout that it replaces; null if the view is new.")
    overwrite: bool = Field(default=False, description="Whether it replaces any view of this name.")


class ViewChanges(ViewChange):
    """A change with those that belong to it, such as the dashboards whose cards follow a renamed view."""

    more: list[ViewChange] = Field([], max_length=VIEWS_MAX, description="Further changes. All are made, or none.")


class ViewsFile:
    """The views in a file. It is read for each request, so that people and other processes can change it."""

    def __init__(self, path: Path) -> None:
        self._path = path
        self._changing = threading.Lock()
        self._missing_cubes: set[str] = set()

    def read(self) -> list[SavedView]:
        """Return the views. A file that does not exist has none."""
        try:
            return _decode_views(self._path.read_bytes())
        except FileNotFoundError:
            return []
        except (OSError, ValueError) as error:
            reason = error.strerror if isinstance(error, OSError) else error
            raise HTTPException(
                500, f"The views in {self._path} (studio.views-file) cannot be read: {reason}"
            ) from None

    def warn_of_missing_cubes(self, views: Sequence[SavedView], cubes: Container[str]) -> None:
        """Log, once for each cube, the views that no page can list."""
        missing = {view.cube for view in views if view.cube not in cubes} - {DASHBOARDS}
        for cube in sorted(missing - self._missing_cubes):
            _logger.warning(
                "%s (studio.views-file) has views of the cube %r, which this node does not have: %s",
                self._path,
                cube,
                join_names(repr(view.name) for view in views if view.cube == cube),
            )
        self._missing_cubes = missing

    def change(self, changes: ViewChanges, check: Callable[[Sequence[SavedView], Sequence[SavedView]], None]) -> None:
        """Save or delete views, durably. `check` may refuse that; it receives the views before and after it."""
        with self._changing:
            before = self.read()
            views = {(view.cube, view.name): view for view in before}
            for change in (changes, *changes.more):
                _apply_change(views, change)
            check(before, [*views.values()])
            try:
                self._path.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
                replace_file(self._path, encode_views(views.values()))
            except OSError as error:
                raise HTTPException(
                    500, f"{self._path} (studio.views-file) cannot be written: {error.strerror}"
                ) from None


def _apply_change(views: dict[tuple[str, str], SavedView], change: ViewChange) -> None:
    known = views.pop((change.cube, change.name), None)
    if not change.overwrite and (known.address if known else None) != change.before:
        raise HTTPException(409, f"The view {change.name!r} has been saved by somebody else.")
    if change.layout is not None:
        if len(views) >= VIEWS_MAX:
            raise HTTPException(413, f"A file has at most {VIEWS_MAX} views. Delete one first.")
        view = SavedView(cube=change.cube, name=change.name, layout=change.layout)
        views[change.cube, change.name] = split_layout(view)


def _decode_views(content: bytes) -> list[SavedView]:
    """Return the views in the content of a file, or raise a `ValueError` that names the wrong entry."""
    try:
        views = TypeAdapter(list[SavedView]).validate_json(content)
    except ValidationError as error:
        first = error.errors()[0]
        place = ", ".join(f"entry {step + 1}" if isinstance(step, int) else f"`{step}`" for step in first["loc"][:2])
        reason = first["msg"].removeprefix("Value error, ")
        if first["type"] in ("missing", "extra_forbidden"):
            reason = "an entry has exactly the keys `cube`, `name` and `layout`"
        raise ValueError(f"{place}: {reason}" if place else reason) from None
    for (cube, name), count in Counter((view.cube, view.name) for view in views).items():
        if count > 1:
            raise ValueError(f"{count} entries have the cube {cube!r} and the name {name!r}; rename all but one")
    return views


def split_layout(view: SavedView) -> SavedView:
    """Return a dashboard with its parts as an object, which can be reviewed, if that gives the same address back."""
    if view.cube != DASHBOARDS:
        return view
    with suppress(ValueError, RecursionError):
        parts = {name: json.loads(part) for name, part in parse_qsl(view.address.removeprefix("#"))}
        (split,) = _decode_views(encode_views([SavedView(cube=view.cube, name=view.name, layout=parts)]))
        if split.address == view.address:
            return split
    return view


def encode_views(views: Iterable[SavedView]) -> bytes:
    """Return the content of a file with some views."""
    ordered = sorted(views, key=lambda view: (view.cube, view.name))
    text = json.dumps([view.model_dump() for view in ordered], indent=2, ensure_ascii=False)
    return f"{text}\n".encode()
