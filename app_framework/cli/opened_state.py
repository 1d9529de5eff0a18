"""The saved views and the corrections that `af open` stores for some files, and finds again."""

from __future__ import annotations

import json
import os
import re
from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from dataclasses import replace
from hashlib import sha256
from pathlib import Path
from typing import Any
from urllib.parse import unquote

from app_framework._internal.files.disk import replace_file
from app_framework._internal.system.files import rename_over
from app_framework._internal.system.user_folders import find_user_folder
from app_framework.boot import bean, configuration
from app_framework.database import Database
from app_framework.files.file_names import is_remote
from app_framework.inference.application import InferredApplication
from app_framework.inference.files.data_files import OpenedTables, open_tables, table_name
from app_framework.inference.files.file_choices import FileChoice
from app_framework.inference.files.file_groups import DataFile, columns_of
from app_framework.inference.files.known_tables import EarlierNames, KnownTable
from app_framework.inference.opened.model_file import EntryKey, ModelFile, ModelFileError
from app_framework.olap import Manager
from app_framework.security import Authenticator
from app_framework.studio.cube_review import CubeReview
from app_framework.studio.cube_warnings import CubeWarnings
from app_framework.studio.stored_model import StoredModel

SERIES_MAX = 24
"""The most files that may be new among those that a shell has expanded a pattern to."""


class OpenedState:
    """The work that was done the last time that some files were open.

    Args:
        names: the files, folders, patterns and addresses that the user has named.
        is_fresh: whether that work is to be ignored.

    Attributes:
        views: the file with the saved views.
        model: the file with the corrections.
        entries: the entries of that file.
        failure: the reason why it cannot be read, if there is one.
        moved: the new paths of the files that were moved aside for a fresh start.
    """

    def __init__(self, names: Iterable[str], *, is_fresh: bool) -> None:
        self._names = sorted({name if "://" in name else os.path.realpath(name) for name in names})
        self.views, path = _locate_files(self._names)
        self.model = ModelFile(path)
        self.entries: dict[EntryKey, Any] = {}
        self.failure = ""
        self.moved: list[Path] = []
        self._is_fresh = is_fresh
        if not is_fresh:
            self._inherit()
            try:
                self.entries = self.model.read()
            except ModelFileError as error:
                self.failure = str(error)

    def open_tables(
        self, names: Sequence[str], choices: Sequence[FileChoice], skipped: Sequence[str] = ()
    ) -> OpenedTables:
        """Return the tables of the files, with the names that the views and the corrections know.

        Raises:
            FileRefusedError: there is no such file, or none that can be read.
        """
        opened = open_tables(names, choices, [*self._list_known_tables()], skipped)
        cubes = Counter(cube for cube in self.list_view_cubes() if cube != "*")
        if cubes and not self.entries:  # earlier releases have stored only views, for a cube named after its table
            ((cube, _),) = cubes.most_common(1)
            files = (file for group in opened.files.groups.values() for file in group)
            first = next((file for file in files if table_name(file.name) == cube), None)
            if first is not None and cube not in opened.files.tables:
                opened = open_tables(
                    names, choices, [KnownTable(cube, first.format, frozenset(), (), first.path)], skipped
                )
            self.entries["cube",] = cube
            if cube in opened.files.tables:
                self.entries["guessed_main_table",] = cube
        self._declare_texts(opened)
        return replace(opened, cube=str(self.entries.get(("cube",), "")), earlier=self._list_earlier_names())

    def list_view_cubes(self) -> list[str]:
        """Return the cube of each saved view. The pages report a file that cannot be read."""
        if not self._is_fresh:
            with suppress(OSError, ValueError, TypeError, KeyError):
                return [str(view["cube"]) for view in json.loads(self.views.read_bytes())]
        return []

    def move_aside(self) -> None:
        """Rename the files of the earlier work, if it is to be ignored."""
        if not self._is_fresh:
            return
        for file in filter(Path.exists, (self.views, self.model.path)):
            if file.read_bytes().strip(b"[]\n"):  # an empty file must not replace the work that was moved earlier
                self.moved.append(file.with_name(f"{file.name}.previous"))
                rename_over(file, self.moved[-1])
        if self._find_predecessor():  # otherwise the next start would copy its work again
            self.model.update({})

    def _list_earlier_names(self) -> EarlierNames:
        text = str(self.entries)
        if not self._is_fresh:
            with suppress(OSError, ValueError):
                text += unquote(self.views.read_text(encoding="utf-8"))
        words = frozenset(re.findall(r"[^\W_]+", text.casefold()))
        return EarlierNames(words, tuple(key[-1] for key in self.entries if key[0] == "own"))

    def _list_known_tables(self) -> Iterator[KnownTable]:
        used = {
            value for key, value in self.entries.items() if key[0].endswith("main_table") and isinstance(value, str)
        }
        for kind, *names in self.entries:
            if kind in ("type", "field"):
                used.update(names[:1])
            elif kind in ("join", "guessed_join"):
                used.update(re.findall(r"(\w+)\.", " ".join(names)))
        for key, value in self.entries.items():
            if key[0] == "table":
                with suppress(TypeError, KeyError, IndexError):  # then the table gets today's name
                    columns = frozenset(value["columns"])
                    yield KnownTable(
                        key[1], value["format"], columns, (*value["sheets"],), value["file"], key[1] in used
                    )

    def _declare_texts(self, opened: OpenedTables) -> None:
        """Load the columns as text that were corrected to be, so that codes keep all their digits."""
        for place, table in enumerate(opened.tables):
            known = columns_of(opened.files.groups.get(table.name, ()))
            texts = {
                key[2]: "text"
                for key, value in self.entries.items()
                if key[:2] == ("type", table.name) and key[-1].casefold() in known
                if isinstance(value, dict) and value.get("is_loaded_as_text")
            }
            opened.tables[place] = replace(table, columns=texts | dict(table.columns))

    def _inherit(self) -> None:
        """Copy the work of the predecessor, unless these files have their own."""
        own = self.views, self.model.path
        if not any(map(Path.exists, own)) and (earlier := self._find_predecessor()):
            with suppress(OSError):  # storing the next correction reports it
                for source, target in zip(earlier, own, strict=True):
                    if source.exists():
                        replace_file(target, source.read_bytes())

    def _find_predecessor(self) -> tuple[Path, Path] | None:
        """Return the stored work for the same files without the newest ones of a series.

        A shell replaces `sales/*.csv` by the names of the files, so the same command has one more argument each month.
        """
        series = {name: DataFile(name, "csv", None).series for name in self._names if not is_remote(name)}
        sizes = Counter(series.values())
        parts = [name for name in series if sizes[series[name]] > 1 and Path(name).is_file()]
        parts.sort(key=lambda name: (Path(name).stat().st_mtime_ns, name), reverse=True)
        for count in range(1, min(len(parts), SERIES_MAX + 1)):
            earlier = _locate_files([name for name in self._names if name not in parts[:count]])
            if any(map(Path.exists, earlier)):
                return earlier
        return None


def restoring_configuration(state: OpenedState, accepted: Sequence[str] = ()) -> type:
    """Return the configuration that gives the node of `af open` the earlier work, and the `accepted` ids."""

    @configuration
    class EarlierWork:
        """Restores the model before the first request."""

        @bean
        async def stored_model(
            self, inferred: InferredApplication, database: Database, opened: OpenedTables, manager: Manager
        ) -> StoredModel:
            """The model with the corrections that still fit the data."""
            state.move_aside()  # only now, so that a start that fails leaves the work in place
            model = StoredModel(inferred, database, opened, state.model)
            await model.restore(state.entries, manager, state.failure)
            model.accept(accepted)
            return model

        @bean
        def cube_warnings(self, database: Database, opened: OpenedTables) -> CubeWarnings:
            """The warnings for the summary and for the pages."""
            return CubeWarnings(database, opened.files, {})

        @bean
        def cube_review(
            self,
            warnings: CubeWarnings,
            database: Database,
            manager: Manager,
            model: StoredModel,
            login: Authenticator | None,
        ) -> CubeReview:
            """Stops the cube while a question is open, and keeps currencies apart."""
            return CubeReview(warnings, database, manager, model, has_login=login is not None)

    return EarlierWork


def describe_earlier_work(state: OpenedState, model: StoredModel) -> str:
    """Return what was restored or moved aside; an empty text if there was nothing."""
    if state.moved:
        return f"Started afresh. The earlier work was moved to {' and '.join(map(str, state.moved))}"
    counts = {"correction": model.restored, "saved view": len(state.list_view_cubes())}
    parts = [f"{count:,} {noun}{'' if count == 1 else 's'}" for noun, count in counts.items() if count]
    return f"Restored {' and '.join(parts)} from the last time. To start afresh, add --fresh" if parts else ""


def _locate_files(names: list[str]) -> tuple[Path, Path]:
    """Return the files with the views and with the corrections for some sorted names."""
    key = sha256(repr(names).encode()).hexdigest()[:32]
    folder = find_user_folder("state") / "views"
    return folder / f"{key}.json", folder / f"{key}.model.json"
