"""The views of an application that is saved: those that its users have made stay, and those of the opened data join."""

from __future__ import annotations

import shutil
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from itertools import count
from pathlib import Path

from starlette.exceptions import HTTPException

from app_framework._internal.system.files import rename_over
from app_framework.boot.config.yaml_source import read_yaml
from app_framework.files.errors import join_names
from app_framework.inference.saved_application import FILE, VIEWS_FILE
from app_framework.security.access_rules import VIEWS_DATABASE
from app_framework.studio.views_file import DASHBOARDS, NAME_CHARS_MAX, SavedView, ViewsFile, encode_views


class ApplicationViews:
    """The views in the folder of an application. Create it before the configuration there is replaced.

    Args:
        folder: the folder, which may not exist yet.
        opened: the file with the views of the opened data, which may not exist either.

    Attributes:
        settings: the sections with which the new configuration finds the views.
    """

    def __init__(self, folder: Path, opened: Path | None) -> None:
        self.settings: dict[str, Mapping[str, object]] = {}
        self._folder = folder
        self._opened = opened
        earlier = _read_settings(folder / FILE)
        self._file = earlier.get("studio.views-file", "")
        has_opened_views = opened is not None and opened.exists()
        if not self._file and _has_views_database(folder, earlier):  # a file would hide the views in it
            self.settings["app"] = {
                key: earlier[f"app.{key}"] for key in ("name", "data-dir") if f"app.{key}" in earlier
            }
        elif self._file or has_opened_views or not earlier or (folder / VIEWS_FILE).exists():
            self._file = self._file or VIEWS_FILE
            self.settings["studio"] = {"views-file": self._file}

    def add_opened(self, cube: str, warn: Callable[[str], None]) -> None:
        """Copy the views of the opened data. `warn` receives a sentence for all that users will not find as before."""
        path = self._folder / self._file
        try:
            opened = ViewsFile(self._opened).read() if self._opened else []
            own = ViewsFile(path).read() if self._file else []
        except HTTPException as error:
            warn(f"{error.detail}. That file is unchanged, and no views were copied.")
            return
        if not self._file:
            if opened:
                warn(
                    f"The application keeps its views in its database {VIEWS_DATABASE}, so these were not copied:"
                    f" {join_names(repr(view.name) for view in opened)}. Save them again in the application."
                )
            return
        for other in sorted({view.cube for view in own} - {cube, DASHBOARDS}):
            names = join_names(repr(view.name) for view in own if view.cube == other)
            warn(
                f"The application no longer has the cube {other!r}, whose views stay in {self._file}: {names}."
                f" To see them, give the cube {cube!r} that name in {FILE}."
            )
        merged = _merge_views(own, opened, warn)
        if len(merged) > len(own):
            _write_views(path, merged)


def _read_settings(file: Path) -> dict[str, str]:
    """Return the settings of a configuration by their dotted names, as far as it can be read."""
    settings = {}
    with suppress(OSError, UnicodeError):
        for document in read_yaml(file.read_text(encoding="utf-8"), file.name).documents[:1]:
            for path, leaf in document.leaves():
                if leaf.value:
                    settings[".".join(map(str, path))] = leaf.text or str(leaf.value)
    return settings


def _has_views_database(folder: Path, settings: Mapping[str, str]) -> bool:
    databases = f"documents/{VIEWS_DATABASE}-*"
    if "app.data-dir" in settings:
        return any((folder / settings["app.data-dir"]).glob(databases))
    return bool(settings) and any(folder.glob(f".app/*/{databases}"))


def _merge_views(own: Sequence[SavedView], opened: Sequence[SavedView], warn: Callable[[str], None]) -> list[SavedView]:
    """Return both lists as one. Of two views with one name, the application's keeps it, because links lead there."""
    merged = {(view.cube, view.name): view for view in (*opened, *own)}
    for view in opened:
        numbers = count(2)
        name = view.name
        while merged.get((view.cube, name), view).address != view.address:
            suffix = f" ({next(numbers)})"
            name = view.name[: NAME_CHARS_MAX - len(suffix)] + suffix
        if (view.cube, name) not in merged:
            merged[view.cube, name] = view.model_copy(update={"name": name})
            warn(f"The application has another view {view.name!r}, so that of the opened data is saved as {name!r}.")
    return [*merged.values()]


def _write_views(path: Path, views: Sequence[SavedView]) -> None:
    """Replace the file in one step. Unlike `replace_file`, this lets another user run the application."""
    path.parent.mkdir(parents=True, exist_ok=True)
    draft = path.with_name(f".{path.name}.saving")
    draft.write_bytes(encode_views(views))
    if path.exists():
        shutil.copymode(path, draft)
    rename_over(draft, path)
