"""The warnings about opened files that the pages of a cube show."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Mapping, Sequence
from dataclasses import asdict
from datetime import date
from typing import TYPE_CHECKING, override

from app_framework._internal.concurrency.background import BackgroundTasks
from app_framework.boot import Lifecycle
from app_framework.inference.opened.headlines import group_warnings, write_headline
from app_framework.inference.opened.model_warnings import Converted, WarningFinder
from app_framework.inference.opened.opened_files import OpenedFiles
from app_framework.inference.opened.questions import Question, split_options, write_questions
from app_framework.inference.opened.warning_kinds import ModelWarning, describe_counted_files, rank_warnings
from app_framework.olap import Cube, Manager
from app_framework.olap.http.section import CUBES_PAGE
from app_framework.studio.accepted_warnings import AcceptedWarnings, can_be_accepted

if TYPE_CHECKING:
    from app_framework.database.database import Database
    from app_framework.studio.opened_model import OpenedModel
    from app_framework.web.access import AccessCheck

_logger = logging.getLogger("app_framework.web.studio.warnings")


class CubeWarnings:
    """Finds the warnings of each cube again when its model or its rows have changed.

    Attributes:
        accepted: those that the configuration of a saved application accepts.
        files: the files of the tables.
    """

    def __init__(
        self, database: Database, files: OpenedFiles, converted: Converted, accepted: Sequence[str] = ()
    ) -> None:
        self.accepted = AcceptedWarnings(dict.fromkeys(accepted, ""))
        self.files = files
        self._database = database
        self._finder = WarningFinder(database, files, converted)
        self._cached: dict[str, tuple[object, int, list[ModelWarning]]] = {}  # with the model and the version
        self._finding = asyncio.Lock()

    async def find(self, manager: Manager, name: str, opened: OpenedModel | None = None) -> list[ModelWarning]:
        """Return all warnings of a cube, the worst first. `opened` is its model, if it was inferred in this node."""
        cubes = list_local_cubes(manager)
        if name not in cubes:
            return []
        async with self._finding:
            model = cubes[name].model
            version = self._database.version
            cached_model, cached_version, warnings = self._cached.get(name, (None, 0, []))
            if cached_model is not model or cached_version != version:
                in_cubes = {table for cube in cubes.values() for table in list_tables(cube)}
                warnings = await self._finder.find(model, in_cubes, opened.application if opened else None)
                self._cached[name] = model, version, warnings
        return rank_warnings([*(opened.list_warnings() if opened else ()), *warnings])

    async def find_gaps(
        self, manager: Manager, name: str, opened: OpenedModel | None, access: AccessCheck
    ) -> list[tuple[date, date]]:
        """Return the periods whose files are missing. Those of single series would reveal the rows of other users."""
        cube = list_local_cubes(manager).get(name)
        model, _, warnings = self._cached.get(name, (None, 0, []))
        if cube is not None and model is not cube.model:  # commits do not change the files
            warnings = await self.find(manager, name, opened)
        shown = (warning for warning in warnings if warning.kind == "gap" or access.may_inspect(name))
        return sorted(gap for warning in shown for gap in warning.gaps)

    def count_files(self, manager: Manager, name: str, warnings: Sequence[ModelWarning]) -> str:
        """Return a line such as "5 of 17 files counted"; an empty text if these warnings leave out no file."""
        return describe_counted_files(
            self._finder.files.list_paths(list_tables(list_local_cubes(manager)[name])), warnings
        )

    def describe_questions(
        self, name: str, questions: Sequence[Question], opened: OpenedModel | None, access: AccessCheck
    ) -> list[dict[str, object]]:
        """Return those questions about a cube that a user may read. One has an id if the user may answer it."""
        readable = self._list_readable(access) if access.may_inspect(name) else set()
        may_edit = opened is not None and access.may("PATCH", f"{CUBES_PAGE}/{name}/application")
        return [
            {
                "title": question.title,
                "text": write_sentence(question.warning),
                "parts": split_options(write_sentence(question.warning)),
                "choices": [*map(asdict, question.choices)],
                "acceptance": asdict(question.acceptance),
                **({"id": question.warning.id} if may_edit else {}),
            }
            for question in questions
            if readable.issuperset(question.warning.tables or self._database.tables)
        ]

    def _list_readable(self, access: AccessCheck) -> set[str]:
        return {table for table in self._database.tables if access.may("GET", f"/database/tables/{table}/rows")}

    def is_logged_earlier(self, warning: ModelWarning) -> bool:
        """Return whether a warning is known before there is a cube."""
        return warning.id in {own.id for own in self._finder.files.list_warnings()}

    async def describe(
        self, manager: Manager, name: str, opened: OpenedModel | None, access: AccessCheck
    ) -> dict[str, object]:
        """Return the warnings and the files of a cube that a user may read.

        They name files, count rows and quote values, so they need the right to read all rows of their tables.
        A warning has an id if the user may accept or restore it.
        """
        cubes = list_local_cubes(manager)
        if name not in cubes or not access.may_inspect(name):
            return {"warnings": [], "files": []}
        readable = self._list_readable(access)
        accepted = opened.accepted if opened else self.accepted
        may_edit = opened is not None and access.may("PATCH", f"{CUBES_PAGE}/{name}/application")
        lists: dict[str, list[object]] = {"warnings": []}
        found = await self.find(manager, name, opened)
        visible = [warning for warning in found if readable.issuperset(warning.tables or self._database.tables)]
        for warning in visible:
            shown = {
                "text": write_sentence(warning),
                "kind": warning.kind,
                "effect": warning.effect.name.lower(),
                "is_minor": warning.is_minor,
            }
            if may_edit and can_be_accepted(warning):
                shown["id"] = warning.id
            if warning.stops or warning.currency:
                shown["changes_figures"] = True
            lists.setdefault("accepted" if warning in accepted else "warnings", []).append(shown)
        groups = group_warnings(warning for warning in visible if warning not in accepted)
        own = list_tables(cubes[name])
        of_others = {table for cube in cubes.values() for table in list_tables(cube)} - own
        files = self._finder.files.list_files()
        counted = self.count_files(manager, name, visible) if readable >= own else ""
        return {
            **lists,
            **({"headlines": {kind: write_headline(group) for kind, group in groups.items()}} if groups else {}),
            **({"counted": counted} if counted else {}),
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
        for name in list_local_cubes(self._manager):
            found = await self._warnings.find(self._manager, name)
            serious = [warning for warning in found if not warning.is_minor and warning not in self._warnings.accepted]
            if any(warning.uncounted for warning in serious) and (
                line := self._warnings.count_files(self._manager, name, found)
            ):
                _logger.warning("cube %s: %s", name, line)
            if questions := [Question.of(warning, self._warnings.files) for warning in serious if warning.stops]:
                _logger.warning("cube %s: %s", name, write_questions(questions))
            for warning in serious:
                if not (warning.stops or self._warnings.is_logged_earlier(warning) or warning.id in logged):
                    logged.add(warning.id)
                    _logger.warning("%s", warning.text)


def log_file_warnings(files: OpenedFiles, accepted_texts: Sequence[str]) -> None:
    """Log the doubts about files, which may also explain why the start fails."""
    accepted = AcceptedWarnings(dict.fromkeys(accepted_texts, ""))
    for warning in files.warnings:
        is_expected = warning.kind == "skipped" or warning in accepted
        _logger.log(logging.INFO if is_expected else logging.WARNING, "%s", warning.text)


def list_local_cubes(manager: Manager) -> Mapping[str, Cube]:
    """Return the cubes over the tables of this node, with all their rows."""
    whole = manager.unrestricted()
    cubes = {name: whole.find_local(name) or cube for name, cube in whole.cubes.items()}
    return {name: cube for name, cube in cubes.items() if isinstance(cube, Cube)}


def list_tables(cube: Cube) -> set[str]:
    """Return the tables that a cube reaches."""
    return {join.table.name for join in cube.model.joins.joins.values()}


def write_sentence(warning: ModelWarning) -> str:
    """Return a warning with a capital, unless it begins with a name, and with a period, unless it ends in an option."""
    text = warning.text
    if text.startswith(("the ", "your ", "column ", "table ", "row ", "rows ", "no file ", "further ")):
        text = text[0].upper() + text[1:]
    return text if " --" in text else f"{text}."
