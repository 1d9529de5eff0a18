"""Puts the warnings about opened files into effect: open questions stop queries, and currencies stay apart."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Sequence
from contextlib import suppress
from typing import TYPE_CHECKING, override

from app_framework._internal.concurrency.background import BackgroundTasks
from app_framework.boot import Lifecycle
from app_framework.boot.lifecycle import uncounted_time
from app_framework.database.database import Database
from app_framework.errors import FrameworkError, UserError
from app_framework.inference.opened.currency_guards import CurrencyColumn, find_level, guard_amounts
from app_framework.inference.opened.questions import Question, write_questions
from app_framework.olap import Cube, Manager
from app_framework.studio.cube_warnings import CubeWarnings, list_local_cubes, list_tables

if TYPE_CHECKING:
    from app_framework.olap.model.definition import CubeDefinition
    from app_framework.studio.opened_model import OpenedModel

_logger = logging.getLogger("app_framework.web.studio.warnings")


class CubeReview(Lifecycle):
    """Reviews the cubes before the first request, and whenever a model or an answer changes.

    Args:
        warnings: finds the warnings.
        database: has the tables.
        manager: has the cubes.
        opened: the model of the cube, if it was inferred in this node.
        has_login: whether users have rights. Only the pages then show questions, because they check these.
    """

    phase = -1_000  # before other nodes or clients can query

    def __init__(
        self,
        warnings: CubeWarnings,
        database: Database,
        manager: Manager,
        opened: OpenedModel | None = None,
        *,
        has_login: bool = False,
    ) -> None:
        self._warnings = warnings
        self._database = database
        self._manager = manager
        self._opened = opened
        self._has_login = has_login
        self._questions: dict[str, Question] = {}  # by id
        self._currency_levels: dict[str, dict[str, str]] = {}  # by cube and measure
        self._declared: dict[str, tuple[CubeDefinition, CubeDefinition]] = {}  # by cube: without guards, and with them
        self._updating = opened.changing if opened else asyncio.Lock()
        self._tasks = BackgroundTasks("the review of the files")

    @override
    async def start(self) -> None:
        with uncounted_time():
            await self.update()
        loop = asyncio.get_running_loop()
        is_due = asyncio.Event()

        def note_change(_: object) -> None:
            with suppress(RuntimeError):  # the loop has ended
                loop.call_soon_threadsafe(is_due.set)

        self._manager.listen(note_change)
        self._tasks.start(self._update_when_due(is_due), "update")
        self._tasks.start(self._watch_commits(is_due), "commits")

    @override
    async def stop(self) -> None:
        await self._tasks.stop()

    async def update(self) -> None:
        """Review all cubes. It costs nothing while their models and rows stay the same."""
        async with self._updating:
            questions: dict[str, Question] = {}
            for name in list_local_cubes(self._manager):
                found = await self._warnings.find(self._manager, name, self._opened)
                accepted = self._opened.accepted if self._opened else self._warnings.accepted
                standing = [warning for warning in found if warning not in accepted]
                await self._guard(name, [warning.currency for warning in standing if warning.currency])
                questions |= {own.id: Question.of(own, self._warnings.files) for own in standing if own.stops}
            self._questions = questions
            stopped = {table for question in questions.values() for table in question.warning.stops}
            # Opened files have one cube, so its refusal is the text of the terminal.
            texts = {
                table: ""
                if self._has_login
                else write_questions(self._list_about(stopped if self._opened else {table}))
                for table in stopped
            }
            self._database.sources.set_questions(texts)

    def list_questions(self, cube: str) -> list[Question]:
        """Return the questions that stop a cube."""
        found = list_local_cubes(self._manager).get(cube)
        return self._list_about(list_tables(found)) if found else []

    def list_currency_levels(self, cube: str) -> dict[str, str]:
        """Return the measures that have no total across currencies, each with the level of these."""
        return self._currency_levels.get(cube, {})

    def _list_about(self, tables: set[str]) -> list[Question]:
        return [question for question in self._questions.values() if not tables.isdisjoint(question.warning.stops)]

    async def _guard(self, name: str, currencies: Sequence[CurrencyColumn]) -> None:
        """Give a cube the guards for some currencies, and no others."""
        cube = list_local_cubes(self._manager).get(name)
        if cube is None or cube.model.definition is None:
            return
        declared = self._find_declared(cube)
        guarded, measures = guard_amounts(declared, currencies)
        if self._opened is not None:
            await self._opened.separate_currencies(currencies, self._manager)
        elif guarded != cube.model.definition:
            await self._manager.replace(guarded)
            self._declared[name] = declared, guarded
        self._currency_levels[name] = {measure: find_level(declared, own) for measure, own in measures.items()}

    def _find_declared(self, cube: Cube) -> CubeDefinition:
        """Return the definition of a cube without guards."""
        if self._opened is not None and self._opened.application.cube.name == cube.name:
            return self._opened.application.cube.definition
        assert cube.model.definition is not None
        declared, guarded = self._declared.get(cube.name, (cube.model.definition, None))
        return declared if guarded == cube.model.definition else cube.model.definition

    async def _update_when_due(self, is_due: asyncio.Event) -> None:
        while await is_due.wait():
            is_due.clear()
            try:
                await self.update()
            except (UserError, FrameworkError) as error:  # the last review stays in effect until the next change
                _logger.warning("the files cannot be checked again: %s", error)

    async def _watch_commits(self, is_due: asyncio.Event) -> None:
        """Let a commit that deletes the repeated rows answer a question."""
        with self._database.listen() as listener:
            while await listener.wait():
                if self._questions:
                    is_due.set()
