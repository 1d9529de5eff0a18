"""Saved views in a JSON file, for nodes whose databases do not outlive them and for views that ship with a model."""

from __future__ import annotations

import asyncio
import json
import logging
import threading
from collections import Counter
from collections.abc import Awaitable, Callable, Container, Iterable, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any, Self
from urllib.parse import parse_qsl, urlencode

from fastapi import APIRouter
from pydantic import BaseModel, Field, TypeAdapter, ValidationError, model_validator
from starlette.exceptions import HTTPException
from starlette.requests import Request
from starlette.responses import Response

from app_framework._internal.files.disk import replace_file
from app_framework.database.files.errors import join_names
from app_framework.olap import Manager
from app_framework.olap.http.section import VIEWS_PAGE
from app_framework.security.access_rules import VIEWS_DATABASE
from app_framework.web.access import access_of
from app_framework.web.autowired import Autowired
from app_framework.web.content.request_body import JsonBody, RequestBody
from app_framework.web.pages import json_page

DASHBOARDS = "*"
"""The cube under which dashboards are stored."""
VIEWS_MAX = 500
NAME_CHARS_MAX = 200
LAYOUT_CHARS_MAX = 200_000
_DOCUMENTS = f"/databases/{VIEWS_DATABASE}/docs/views"
"""The address of views in a database. Its access rules also hold for the file."""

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

    def change(self, change: ViewChange) -> None:
        """Save or delete a view, durably."""
        with self._changing:
            views = {(view.cube, view.name): view for view in self.read()}
            known = views.pop((change.cube, change.name), None)
            if not change.overwrite and (known.address if known else None) != change.before:
                raise HTTPException(409, f"The view {change.name!r} has been saved by somebody else.")
            if change.layout is not None:
                if len(views) >= VIEWS_MAX:
                    raise HTTPException(413, f"A file has at most {VIEWS_MAX} views. Delete one first.")
                view = SavedView(cube=change.cube, name=change.name, layout=change.layout)
                has_parts = known is not None and isinstance(known.layout, dict)
                views[change.cube, change.name] = _split_layout(view) if has_parts else view
            try:
                self._path.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
                replace_file(self._path, encode_views(views.values()))
            except OSError as error:
                raise HTTPException(
                    500, f"{self._path} (studio.views-file) cannot be written: {error.strerror}"
                ) from None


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


def _split_layout(view: SavedView) -> SavedView:
    """Return a dashboard with its parts as an object, if the file then gives the same address back."""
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


def add_file_routes(router: APIRouter, path: Path | None, on_change: Callable[[], Awaitable[None]]) -> None:
    """Add the routes that read and change the views in a file."""
    known = None if path is None else ViewsFile(path)

    def open_file(request: Request, method: str) -> ViewsFile:
        access_of(request).check(method, _DOCUMENTS)
        if known is None:
            raise HTTPException(404, "This node keeps no views in a file. Set studio.views-file.")
        return known

    @router.get(f"{VIEWS_PAGE}/file")
    async def list_views(request: Request, manager: Autowired[Manager]) -> Response:
        """Return the views in the file."""
        file = open_file(request, "GET")
        views = await asyncio.to_thread(file.read)
        file.warn_of_missing_cubes(views, manager.unrestricted().cubes)
        return json_page([{**view.model_dump(), "layout": view.address} for view in views])

    @router.post(f"{VIEWS_PAGE}/file")
    async def change_view(change: JsonBody[ViewChange], request: Request) -> Response:
        """Save or delete a view in the file."""
        await asyncio.to_thread(open_file(request, "PUT").change, change)
        await on_change()
        return json_page({"name": change.name})
