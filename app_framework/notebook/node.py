"""The node of `af open`, in a thread of this process."""

from __future__ import annotations

import asyncio
import concurrent.futures
import os
import re
import shlex
from collections.abc import Coroutine, Sequence
from contextlib import ExitStack, suppress
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

from starlette.middleware import Middleware

from app_framework._internal.concurrency.daemon_threads import DaemonThread
from app_framework.boot import Application, ApplicationContext, bean, configuration
from app_framework.cli.opened_files import (
    describe_unused_answers,
    explaining_configuration,
    summary,
    write_configuration,
)
from app_framework.client import connect
from app_framework.client.background_loop import run_in
from app_framework.database import Database
from app_framework.errors import UserError
from app_framework.inference.application import InferredApplication
from app_framework.inference.autoconfigure import FrameDeclarations, InferenceConfiguration
from app_framework.inference.opened.questions import OPTIONS, write_questions
from app_framework.notebook.inputs import UNNAMED, Inputs, InputTables, prepare_tables
from app_framework.notebook.pages import NotebookPages
from app_framework.notebook.saved_rows import ModelWithRows
from app_framework.olap import Cube, Manager
from app_framework.studio.cube_review import CubeReview
from app_framework.studio.cube_warnings import CubeWarnings
from app_framework.studio.opened_model import OpenedModel
from app_framework.web.route_sets import Routes


class NotebookNode:
    """A running node with its temporary files and its client.

    Raises:
        UserError: the inputs cannot be opened, or a question about them is open. Nothing is left behind.
    """

    def __init__(self, inputs: Inputs) -> None:
        self._pid = os.getpid()
        self.pages = NotebookPages()
        with ExitStack() as stack:
            folder = Path(stack.enter_context(TemporaryDirectory(prefix="af-open-")))
            tables = prepare_tables(inputs, folder)
            self.frames = tables.frames.keys()
            self.views = folder / "views.json"
            config = write_configuration(tables.opened.tables, folder, 0, self.views, inputs.references)
            # Without the variables of the process, no setting of another application can open this node to the network.
            context = Application("application", _list_sources(tables, self.pages, inputs.accepted)).context(
                config=config, environ={}
            )
            self._thread = _NodeThread(context)
            stack.callback(self._thread.close)
            self._thread.start()
            self.model = context[OpenedModel]
            self.manager = context[Manager]
            self.manager.listen(self.pages.count_change)
            self.url = context.addresses["http"]
            self.client = stack.enter_context(connect(self.url, failover=False))
            self.model.application.cube.omitted.update(tables.omitted)
            name = self.model.application.cube.name
            if questions := context[CubeReview].list_questions(name):
                raise UserError(_write_as_arguments(write_questions(questions)))
            warnings = self.run(context[CubeWarnings].find(self.manager, name, self.model))
            counted = context[CubeWarnings].count_files(self.manager, name, warnings)
            self.model.forget_gone_warnings(warnings)
            accepted = [warning for warning in warnings if warning in self.model.accepted]
            text = summary(
                self.model.application,
                warnings,
                accepted=accepted,
                counted=counted,
                for_python=True,
                converted=tables.converted,
            )
            self.summary = _write_as_arguments("\n".join([text, *describe_unused_answers(inputs.accepted, warnings)]))
            self._stack = stack.pop_all()

    @property
    def cube(self) -> Cube:
        """The cube with the current model."""
        cube = self.manager.cube(self.model.application.cube.name)
        assert isinstance(cube, Cube), "opened tables are in the database of this node"
        return cube

    @property
    def identity(self) -> tuple[str, ...]:
        """The main table, as a cell gives it each time: a frame's name, an unnamed frame's columns, or files."""
        application = self.model.application
        table = next(candidate for candidate in application.tables if candidate.name == application.cube.name)
        if table.name in self.frames:
            return (table.name, *(application.profiles[UNNAMED].columns if table.name == UNNAMED else ()))
        assert table.source is not None
        return tuple(map(os.path.normpath, table.source.files))

    def run[T](self, work: Coroutine[Any, Any, T]) -> T:
        """Run a coroutine in the node, and return its result. Ctrl+C ends only the wait, so nothing is half done."""

        async def finish() -> T:
            return await asyncio.shield(work)

        return run_in(self._thread.loop, finish())

    def close(self) -> None:
        """Stop the node, and delete its files. A forked process leaves those of its parent alone."""
        if self._pid == os.getpid():
            self._stack.close()


class _NodeThread:
    """Runs a context in an event loop of its own, because the cells of a notebook block theirs."""

    def __init__(self, context: ApplicationContext) -> None:
        self._context = context
        self.loop = asyncio.new_event_loop()
        self._started: concurrent.futures.Future[None] = concurrent.futures.Future()
        self._stopping = asyncio.Event()
        self._thread = DaemonThread(self._run, "open_cube", self._request_stop)

    def start(self) -> None:
        self._thread.start()
        try:
            self._started.result()
        except Exception as error:
            failure = self._context.failure(error)
            raise UserError(_write_as_arguments(f"{failure.description}\n{failure.action}")) from None

    def close(self) -> None:
        self._request_stop()
        self._thread.join()

    def _request_stop(self) -> None:
        with suppress(RuntimeError):  # the loop has ended
            self.loop.call_soon_threadsafe(self._stopping.set)

    def _run(self) -> None:
        with asyncio.Runner(loop_factory=lambda: self.loop) as runner:
            runner.run(self._serve())

    async def _serve(self) -> None:
        starting = asyncio.create_task(self._start())
        await self._stopping.wait()
        starting.cancel()  # after Ctrl+C, files may still be loading
        await asyncio.wait([starting])
        await self._context.stop()

    async def _start(self) -> None:
        try:
            await self._context.start()
        except Exception as error:
            self._started.set_exception(error)
        else:
            self._started.set_result(None)


def _list_sources(tables: InputTables, pages: NotebookPages, accepted: Sequence[str]) -> Sequence[type]:
    @configuration
    class Notebook:
        """The components that this node has beside those of `af open`."""

        @bean
        def frame_declarations(self) -> FrameDeclarations:
            """The indexes, categories and time zones of the data frames."""
            return FrameDeclarations(tables.frames)

        @bean
        def opened_model(self, inferred: InferredApplication, database: Database) -> OpenedModel:
            """The model that Python and the Studio both change."""
            model = ModelWithRows(inferred, database, tables.frames.keys(), tables.opened.files)
            model.accept(accepted)
            return model

        @bean
        def cube_warnings(self, database: Database) -> CubeWarnings:
            """The warnings for the summary and for the pages."""
            return CubeWarnings(database, tables.opened.files, {})

        @bean
        def cube_review(
            self, warnings: CubeWarnings, database: Database, manager: Manager, model: OpenedModel
        ) -> CubeReview:
            """Stops the cube while a question is open, and keeps currencies apart."""
            return CubeReview(warnings, database, manager, model)

        @bean
        def notebook_routes(self) -> Routes:
            """The script of the pages, and the route that it asks."""
            return pages.make_routes()

        @bean
        def notebook_middleware(self) -> Middleware:
            """Lets a notebook show pages in a frame."""
            return Middleware(pages.wrap)

    return [InferenceConfiguration, explaining_configuration(tables.opened, "Fix the data or the arguments."), Notebook]


def _write_as_arguments(text: str) -> str:
    """Return advice for `af open` as advice for `open_cube`.

    >>> _write_as_arguments("Use --set 'delimiter=;' --set skip-rows=1 or fix it")
    "Use settings=['delimiter=;', 'skip-rows=1'] or fix it"
    """

    def rewrite(found: re.Match[str]) -> str:
        with suppress(ValueError):  # the text of a row, which only looks like an option
            return f" {'settings' if found[1] == 'set' else found[1]}={shlex.split(found[0])[1::2]}"
        return found[0]

    return OPTIONS.sub(rewrite, text)
