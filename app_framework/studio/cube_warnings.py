"""The warnings about opened files that the pages of a cube show."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING

from typing_extensions import override

from app_framework._internal.concurrency.background import BackgroundTasks
from app_framework.boot import Lifecycle
from app_framework.inference.opened.model_warnings import Converted, WarningFinder
from app_framework.inference.opened.opened_files import ModelWarning, OpenedFiles
from app_framework.olap import Cube, Manager
from app_framework.olap.http.section import CUBES_PAGE
from app_framework.studio.accepted_warnings import AcceptedWarnings, can_be_accepted, identify_warning

if TYPE_CHECKING:
    from app_framework.database.database import Database
    from app_framework.studio.opened_model import OpenedModel
    from app_framework.web.access import AccessCheck

_logger = logging.getLogger("app_framework.web.studio.warnings")


class CubeWarnings:
    """Finds the warnings of each cube again when its model or its rows have changed.

    Attributes:
        accepted: those that the configuration of a saved application accepts.
    """

    def __init__(
        self, database: Database, files: OpenedFiles, converted: Converted, accepted: Sequence[str] = ()
    ) -> None:
        self.accepted = AcceptedWarnings(accepted)
        self._database = database
        self._finder = WarningFinder(database, files, converted)
        self._cached: dict[str, tuple[object, int, list[ModelWarning]]] = {}  # with the model and the version
        self._finding = asyncio.Lock()

    async def find(self, manager: Manager, name: str, opened: OpenedModel | None = None) -> list[ModelWarning]:
        """Return all warnings of a cube. `opened` is its model, if it was inferred in this node."""
        cubes = _list_local_cubes(manager)
        if name not in cubes:
            return []
        async with self._finding:
            model = cubes[name].model
            version = self._database.version
            cached_model, cached_version, warnings = self._cached.get(name, (None, 0, []))
            if cached_model is not model or cached_version != version:
                in_cubes = {table for cube in cubes.values() for table in _list_tables(cube)}
                warnings = await self._finder.find(model, in_cubes, opened.application if opened else None)
                self._cached[name] = model, version, warnings
        return [*(opened.list_warnings() if opened else ()), *warnings]

    async def describe(
        self, manager: Manager, name: str, opened: OpenedModel | None, access: AccessCheck
    ) -> dict[str, Sequence[object]]:
        """Return the warnings and the files of a cube that a user may read.

        They name files, count rows and quote values, so they need the right to read all rows of their tables.
        A warning has an id if the user may accept or restore it.
        """
        cubes = _list_local_cubes(manager)
        if name not in cubes or not access.may_inspect(name):
            return {"warnings": [], "files": []}
        readable = {table for table in self._database.tables if access.may("GET", f"/database/tables/{table}/rows")}
        accepted = opened.accepted if opened else self.accepted
        may_edit = opened is not None and access.may("PATCH", f"{CUBES_PAGE}/{name}/application")
        lists: dict[str, list[object]] = {"warnings": []}
        for warning in await self.find(manager, name, opened):
            if readable.issuperset(warning.tables or self._database.tables):
                shown = {"text": _write_sentence(warning), "is_minor": warning.is_minor}
                if may_edit and can_be_accepted(warning):
                    shown["id"] = identify_warning(warning)
                lists.setdefault("accepted" if warning in accepted else "warnings", []).append(shown)
        own = _list_tables(cubes[name])
        of_others = {table for cube in cubes.values() for table in _list_tables(cube)} - own
        files = self._finder.files.list_files()
        return {
            **lists,
            "files": [{"table": table, "names": files[table]} for table in files if table in readable - of_others],
        }


class WarningLog(Lifecycle):
    """Logs the warnings of a saved application after each start, for those who never open its pages."""

    def __init__(self, warnings: CubeWarnings, manager: Manager) -> None:
        self._warnings = warnings
        self._manager = manager
        self._tasks = BackgroundTasks("the warnings about files")

    @override
    async def start(self) -> None:
        self._tasks.start(self._log(), "log")

    @override
    async def stop(self) -> None:
        await self._tasks.stop()

    async def _log(self) -> None:
        logged = set()
        for name in _list_local_cubes(self._manager):
            for warning in await self._warnings.find(self._manager, name):
                if warning in self._warnings.accepted:
                    continue
                # Files are logged before they are loaded, and the load logs its own doubts.
                if warning.kind not in ("files", "load", "skipped") and not warning.is_minor and warning not in logged:
                    logged.add(warning)
                    _logger.warning("%s", warning.text)


def log_file_warnings(files: OpenedFiles, accepted_texts: Sequence[str]) -> None:
    """Log the doubts about files, which may also explain why the start fails."""
    accepted = AcceptedWarnings(accepted_texts)
    for warning in files.warnings:
        is_expected = warning.kind == "skipped" or warning in accepted
        _logger.log(logging.INFO if is_expected else logging.WARNING, "%s", warning.text)


def _list_local_cubes(manager: Manager) -> Mapping[str, Cube]:
    whole = manager.unrestricted()
    cubes = {name: whole._find_local(name) or cube for name, cube in whole.cubes.items()}
    return {name: cube for name, cube in cubes.items() if isinstance(cube, Cube)}


def _list_tables(cube: Cube) -> set[str]:
    return {join.table.name for join in cube.model.joins.joins.values()}


def _write_sentence(warning: ModelWarning) -> str:
    """Return a warning with a capital, unless it begins with a name, and with a period, unless it ends in an option."""
    text = warning.text
    if text.startswith(("the ", "your ", "column ", "table ", "row ", "rows ")):
        text = text[0].upper() + text[1:]
    return text if " --" in text else f"{text}."
