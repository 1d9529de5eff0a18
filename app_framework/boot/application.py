"""The `Application` class: describes an application and runs it as a process.

app = Application(name="shop", scan="shop")

if __name__ == "__main__":
    raise SystemExit(app.run())
"""

from __future__ import annotations

import asyncio
import contextlib
import json
import os
import platform
import sys
import traceback
from collections.abc import Awaitable, Callable, Iterable, Iterator, Mapping, MutableMapping, Sequence
from dataclasses import replace
from functools import cached_property
from logging import getLogger
from pathlib import Path
from pkgutil import resolve_name
from types import ModuleType
from typing import TYPE_CHECKING, Any, overload

from app_framework._internal.files.disk import hold_data_folder, is_full, temporary_files
from app_framework._internal.system.event_loops import create_runner, is_uvloop
from app_framework._internal.wrong_names import explain_arguments, refuse_attribute
from app_framework.boot.actuator.registry import EndpointRegistry
from app_framework.boot.config.app_properties import AppProperties
from app_framework.boot.context import ApplicationContext
from app_framework.boot.graph.scanning import read_scans
from app_framework.boot.inspection.own_code import Home
from app_framework.boot.management.startup import StarterLine, startup_summary
from app_framework.boot.process_end import ProcessEnd
from app_framework.boot.run_options import RunOptions
from app_framework.boot.stop_signals import StopSignals
from app_framework.boot.units.registry import UnitRegistry
from app_framework.errors import FrameworkError

if TYPE_CHECKING:
    import click

    from app_framework.boot.units.blocking import OpenApplication
    from app_framework.boot.units.caller import UnitCaller

_logger = getLogger("app_framework.application")


class Application:
    """An application's name, sources and exclusions. `run` runs it as a process, `context` within other code.

    It is also an ASGI application, for ``uvicorn main:app`` and ``TestClient(app)``.

    Args:
        name: the application's name if ``app.name`` is not configured.
        sources: single components: classes, `@bean` functions, instances such as routers, and modules. A module stands
            for its marked routers, classes and functions. A package stands for its
            `__init__.py`, and only if that has none of these, for the modules below it.
        scan: one or more packages, or their names. All their modules and folders are read, except tests, migrations
            and `__main__`. A name with a leading dot starts beside the calling module.
        scan_exclude: modules and packages that the scan leaves out, their names, or patterns such as ``"shop.*_old"``.
        exclude: ids of auto-configurations to leave out.
        directory: the folder with the `application.yml` that is part of the application; by default, the folder of
            the calling module.

    >>> Application(name="sample")
    <Application 'sample' 0 sources>
    """

    @explain_arguments
    def __init__(
        self,
        name: str = "application",
        sources: Iterable[object] = (),
        *,
        scan: str | ModuleType | Iterable[str | ModuleType] = (),
        scan_exclude: str | ModuleType | Iterable[str | ModuleType] = (),
        exclude: Iterable[str] = (),
        directory: Path | None = None,
    ) -> None:
        self.home = home = Home.of(sys._getframe(2).f_globals)  # behind the decorator
        self.name = name
        self.sources = (*sources, *read_scans(scan, scan_exclude, home.package))
        self.exclude = tuple(exclude)
        self.directory = directory or (home.file.parent if home.file else None)
        self.units = UnitRegistry[ApplicationContext]()
        self.command_line: RunOptions | None = None  # the options of `af exec`, while it runs

    def context(
        self,
        arguments: Sequence[str] = (),
        *,
        directory: Path | None = None,
        config: Path | None = None,
        profiles: Sequence[str] = (),
        environ: Mapping[str, str] | None = None,
        properties: Mapping[str, object] | None = None,
        overrides: Mapping[Any, object] | None = None,
        manage_logging: bool = False,
    ) -> ApplicationContext:
        """Return a context to be entered with ``async with``.

        Args:
            arguments: settings as on the command line, such as ``--server.port=0``.
            directory: the folder whose `application.yml` is read; the current one when None.
            config: a file or folder that replaces the default locations.
            profiles: the active profiles.
            environ: the environment variables; those of the process when None.
            properties: settings for tests, which override all others.
            overrides: instances by type or name that replace components before anything is created.
            manage_logging: whether the context sets up the logging of the process.
        """
        return ApplicationContext(
            RunOptions(
                name=self.name,
                sources=self.sources,
                directory=directory or Path.cwd(),
                packaged=self.directory,
                config=config,
                profiles=tuple(profiles),
                environ=os.environ if environ is None else environ,
                arguments=tuple(arguments),
                properties=properties or {},
                overrides=overrides or {},
                exclude=self.exclude,
                manage_logging=manage_logging,
                home=self.home,
                units=self.units,
            )
        )

    def open(self, arguments: Sequence[str] = (), **options: Any) -> OpenApplication:
        """Open the application for a script or a notebook, with the same arguments as `context`.

        Components are created on first use. Nothing is started: no server, `Lifecycle`, runner or schedule.
        Migrations are checked, but not run.
        """
        from app_framework.boot.units.blocking import OpenApplication

        if (given := self.command_line) is not None:
            arguments = (*given.arguments, *arguments)
            options = {"config": given.config, "profiles": given.profiles, "manage_logging": True, **options}
        return OpenApplication(self.context(arguments, **options).options)

    @overload
    def unit[T](self, function: Callable[..., Awaitable[T]], /) -> Callable[..., T]: ...
    @overload
    def unit[T](self, function: Callable[..., T], /) -> Callable[..., T]: ...
    def unit(self, function: Callable[..., Any], /) -> Callable[..., Any]:
        """Make each call of a function a unit of work, such as a Celery task or a command.

        The result is a blocking function without the `Autowired` parameters. It uses the application that runs in
        this process, or opens one.
        """
        return self.caller.wrap(function)

    @cached_property
    def caller(self) -> UnitCaller:
        """Runs the functions of jobs and commands, each as a unit of work."""
        from app_framework.boot.units.caller import UnitCaller  # a node without such functions does not load it

        return UnitCaller(self.units, self.open)

    @cached_property
    def cli(self) -> click.Group:
        """The application's own commands, which ``af exec`` runs. Add one with ``@app.cli.command()``."""
        import click

        return click.Group(self.name, context_settings={"help_option_names": ["-h", "--help"]})

    @explain_arguments
    def run(
        self,
        arguments: Sequence[str] | None = None,
        *,
        config: Path | None = None,
        profiles: Sequence[str] = (),
        ready_file: Path | None = None,
        debug: bool = False,
        before_start: Callable[[ApplicationContext], object] | None = None,
        report: Callable[[str], object] | None = None,
    ) -> int:
        """Run until a signal arrives or the application requests its own stop.

        It returns also if threads or tasks outlive the stop. The exit of the program then does not wait for them.

        Args:
            arguments: ``--KEY=VALUE`` settings; those of the process when None.
            config: a file or folder that replaces the default locations.
            profiles: the active profiles.
            ready_file: written as JSON ``{"pid", "http", "node"}`` when the application is ready.
            debug: whether a failure shows its traceback and the conditions report.
            before_start: called when everything is decided, before the first component is created.
            report: receives the text that explains a failed start; it is written to standard error when None.

        Returns:
            The exit code: 0 after an orderly stop, 1 when it did not start or a background task stopped it, 128 and the
            signal's number when a signal came during the start.
        """
        given = list(sys.argv[1:] if arguments is None else arguments)
        debug = debug or "--debug" in given
        process_end = ProcessEnd()
        context = ApplicationContext(
            RunOptions(
                name=self.name,
                sources=self.sources,
                packaged=self.directory,
                config=config,
                profiles=tuple(profiles),
                environ=os.environ,
                arguments=tuple(argument for argument in given if argument != "--debug"),
                exclude=self.exclude,
                process_end=process_end,
                home=self.home,
                units=self.units,
            )
        )
        signals = StopSignals(context)
        code: int | None = None
        with signals.ending_at_once():
            runner = create_runner(context.watches_sockets, uses_uvloop=context.uses_uvloop())
            try:
                process_end.run(runner, _serve(context, ready_file, signals, before_start))
                code = context.exit_code
            except KeyboardInterrupt, asyncio.CancelledError:
                code = 128 + signals.number
            except Exception as error:
                _report(context, error, debug, report or sys.stderr.write)
                code = 1
            finally:
                if process_end.is_given_up:
                    context.release_process()
                process_end.close(runner, code)
        return code

    async def __call__(
        self,
        scope: MutableMapping[str, Any],
        receive: Callable[[], Awaitable[MutableMapping[str, Any]]],
        send: Callable[[MutableMapping[str, Any]], Awaitable[None]],
    ) -> None:
        """Serve an ASGI request or lifespan. Without a lifespan, it runs from its first request until the exit."""
        await self._asgi(scope, receive, send)

    @cached_property
    def _asgi(self) -> Callable[..., Awaitable[None]]:
        kind = resolve_name("app_framework.web.asgi:AsgiApplication")  # `web` is built on this package
        served: Callable[..., Awaitable[None]] = kind.of(self, needs_lifespan=False)
        return served

    if not TYPE_CHECKING:  # type checkers would accept every name
        __getattr__ = refuse_attribute

        def __setattr__(self, name: str, value: object) -> None:
            if name == "dependency_overrides":  # a test would pass or fail with the real components
                refuse_attribute(self, name)
            super().__setattr__(name, value)

    def __repr__(self) -> str:
        return f"<Application {self.name!r} {len(self.sources)} sources>"


async def _serve(
    context: ApplicationContext,
    ready_file: Path | None,
    signals: StopSignals,
    before_start: Callable[[ApplicationContext], object] | None,
) -> None:
    """Start the application, announce that it is ready, wait for a stop request, and stop."""
    context.prepare()
    context.environment.export_file_variables()
    if before_start is not None:
        before_start(context)
    data_folder = context.environment.bind(AppProperties).data_dir
    with signals.stopping_in_order(), hold_data_folder(data_folder), temporary_files(data_folder):
        async with context:
            for line in _summarize_startup(context).splitlines():
                _logger.info(line)
            if await context.wait_until_warm():
                with _announced(context, ready_file):
                    await context.stop_requested()
            _logger.info("%s is stopping", context.application_name)


@contextlib.contextmanager
def _announced(context: ApplicationContext, ready_file: Path | None) -> Iterator[None]:
    """Write the ready file and delete it when the application stops. A rename makes it appear complete."""
    if ready_file is None:
        yield
        return
    facts = {"pid": os.getpid(), "http": context.addresses.get("http"), "node": context.node_name}
    facts |= {name: url for name, url in context.addresses.items() if name == "management"}
    partial = ready_file.with_name(ready_file.name + ".partial")
    try:
        ready_file.parent.mkdir(parents=True, exist_ok=True)
        partial.write_text(json.dumps(facts) + "\n", encoding="utf-8", newline="\n")
        partial.replace(ready_file)
    except OSError as error:
        if not is_full(error):
            raise
        _logger.error("the ready file %s cannot be written, because its disk is full. The node is ready", ready_file)
    try:
        yield
    finally:
        ready_file.unlink(missing_ok=True)


def _summarize_startup(context: ApplicationContext) -> str:
    from app_framework import __version__

    environment = context.environment
    loop_note = " with uvloop" if is_uvloop(asyncio.get_running_loop()) else ""
    return startup_summary(
        name=context.application_name,
        version=str(environment.get("app.version") or ""),
        framework_version=__version__,
        python_version=platform.python_version() + loop_note,
        pid=os.getpid(),
        profiles=environment.active_profiles,
        sources=context.source_names(),
        starters=_list_starters(context),
        components=len(context.definitions),
        elapsed_s=context.startup.elapsed_s,
        slowest=context.startup.slowest("create", "component"),
        addresses={
            name: f"management {url}" if name == "management" else url
            for name, url in context.addresses.items()
            if name != "studio"
        },
        actuator=_actuator(context),
        note=f"Studio: {context.addresses['studio']}" if "studio" in context.addresses else "",
    )


def _list_starters(context: ApplicationContext) -> Iterator[StarterLine]:
    """Yield the installed starters. Those of several parts also list which are on. `af conditions` has the reasons."""
    for starter, line in zip(context.installed.starters, context.starter_lines(), strict=True):
        if len(starter.ids) == 1:
            yield line
            continue
        off = [id_ for id_ in starter.ids if not context.conditions.decision_about([id_])[0]]
        parts = [", ".join(id_ for id_ in starter.ids if id_ not in off)]
        yield replace(line, reason="; ".join([*parts, *([f"off: {', '.join(off)}"] if off else [])]))


def _actuator(context: ApplicationContext) -> str:
    """Return base path and exposed endpoints of the actuator, or an empty text if no web server runs."""
    return (
        "".join(registry.summary() for registry in context.all(EndpointRegistry)) if "http" in context.addresses else ""
    )


def _report(context: ApplicationContext, error: Exception, debug: bool, write: Callable[[str], object]) -> None:
    failure = context.failure(error)
    with contextlib.suppress(FrameworkError):  # there may be no configuration yet
        debug = debug or context.environment.get("debug") is True
    if debug:
        redactor = context.redactor()
        sys.stderr.write(redactor.mask(context.conditions.to_text()))
        sys.stderr.write(redactor.mask("".join(traceback.format_exception(error))))
    write(failure.to_text())
    sys.stderr.flush()
