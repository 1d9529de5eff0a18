"""Keeps a test away from the files of the developer: the settings that name them get places in the test's folder.

Database files are copied, so that the test finds their rows. A file that the test names itself is used where it is.
"""

from __future__ import annotations

import re
import shutil
from collections.abc import Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from urllib.parse import unquote, urlsplit

from app_framework.boot import ApplicationContext, Environment
from app_framework.boot.config.environment import Setting
from app_framework.boot.config.property_source import KeyPath, dotted, segments
from app_framework.boot.config.shape import shape_of_models
from app_framework.boot.run_options import RunOptions
from app_framework.errors import UserError

COPY_ATTEMPTS_MAX = 20
_LOGS = ("-wal", "-journal", ".wal")
"""The endings of the files beside a database that have its newest commits, or what undoes an unfinished one."""
_HEADER = re.compile(rb"SQLite format 3\0|.{8}DUCK", re.DOTALL)
_SUFFIXES = (".db", ".db3", ".ddb", ".duckdb", ".sqlite", ".sqlite3")
_ADDRESS = re.compile(r"(?P<scheme>(sqlite|duckdb)(\+\w+)?:///|(?=file:))(?P<file>[^?]+)(?P<query>\?.*)?", re.DOTALL)
_BEGIN_EMPTY = re.compile(r"app\.data-dir|backup\.to|logging\.file\.name")
"""Places that the test gets empty. With a copy of the data folder, it would join the developer's cluster."""
_COPIED = re.compile(r"database\.path|studio\.views-file|feeds[.\[].+\.directory")


class ProjectFiles:
    """The copies of a project's files for one test. Settings that name the same file get the same copy.

    Args:
        folder: the folder for the copies. It is created with the first one.
    """

    def __init__(self, folder: Path) -> None:
        self._folder = folder
        self._copies: dict[Path, Path] = {}

    def redirect(self, context: ApplicationContext, options: RunOptions, own: Path) -> dict[str, object]:
        """Copy the files that the configuration of an application names, and return the settings that lead to them.

        Args:
            context: the application, whose configuration is loaded here.
            options: its inputs, which show what the test has set.
            own: a folder whose files belong to the test.

        Raises:
            UserError: if a file cannot be copied.
        """
        with suppress(Exception):  # the start raises it again
            context.load_configuration()
        environment = context.environment
        inputs = (options.properties, options.environ, [argument.partition("=")[2] for argument in options.arguments])
        given = tuple(_list_texts(inputs))
        properties = {}
        for path, setting in _list_project_settings(environment).items():
            value = environment.get(path, setting.value)
            naming = _Naming(environment, setting, given, own.resolve())
            if (redirected := self._redirect_value(value, path, naming)) != value:
                properties[dotted(path)] = redirected
        return properties

    def _redirect_value(self, value: object, path: KeyPath, naming: _Naming) -> object:
        if isinstance(value, Mapping):
            return {key: self._redirect_value(item, (*path, key), naming) for key, item in value.items()}
        if isinstance(value, list):
            return [self._redirect_value(item, (*path, at), naming) for at, item in enumerate(value)]
        if not isinstance(value, str) or not value or ":memory:" in value or "mode=memory" in value:
            return value
        if address := _ADDRESS.fullmatch(value):
            return self._redirect_address(address, naming)
        return value if "://" in value else self._redirect_path(value, path, naming)

    def _redirect_address(self, address: re.Match[str], naming: _Naming) -> str:
        written = address["file"]
        is_uri = address["file"].startswith("file:")
        if is_uri:
            from urllib.request import url2pathname

            file = Path(url2pathname(urlsplit(written).path)).absolute()
        else:
            file = naming.environment.directory / written
            if not file.exists():
                file = naming.environment.directory / unquote(written)
        if naming.is_of_test(address[0], file) or not (address["scheme"] or _is_database(file, is_path=True)):
            return address[0]
        copy = self._replace(file)
        return f"{address['scheme']}{copy.as_uri() if is_uri else copy.as_posix()}{address['query'] or ''}"

    def _redirect_path(self, text: str, path: KeyPath, naming: _Naming) -> str:
        key = dotted(path)
        environment = naming.environment
        shape = shape_of_models(environment.models).at(path)
        is_located = shape is not None and shape.located
        file = ((is_located and naming.setting.origin.directory) or environment.directory) / text
        is_path = is_located or (shape is not None and Path in shape.scalars) or Path(text).name != text
        is_written = _BEGIN_EMPTY.fullmatch(key) or _COPIED.fullmatch(key) or _is_database(file, is_path=is_path)
        if not is_written or naming.is_of_test(text, file):
            return text
        return str(self._replace(file, is_copied=not _BEGIN_EMPTY.fullmatch(key)))

    def _replace(self, file: Path, *, is_copied: bool = True) -> Path:
        """Return the place of a file in the test. The name stays, because DuckDB calls a database after its file."""
        file = file.resolve()  # the logs are beside the target of a link
        if file in self._copies:
            return self._copies[file]
        copy = self._folder / str(len(self._copies)) / (file.name or "data")
        copy.parent.mkdir(parents=True, exist_ok=True)
        try:
            if is_copied and file.is_dir():
                shutil.copytree(file, copy)
            elif is_copied:
                copy_database(file, copy)
        except OSError as error:
            raise UserError(
                f"the test needs a copy of {file}, which cannot be made: {error}. Stop the program that uses it, "
                "or name another one in the properties of the test"
            ) from error
        self._copies[file] = copy
        return copy


@dataclass(frozen=True, slots=True)
class _Naming:
    """A setting of the project, and what the test may have put into its placeholders."""

    environment: Environment
    setting: Setting
    given: tuple[str, ...]  # the texts in the test's properties, variables and arguments
    own: Path  # a folder whose files belong to the test

    def is_of_test(self, text: str, file: Path) -> bool:
        """Return whether the test has chosen a file or its folder. Choosing a part of its name is not enough."""
        if file.resolve().is_relative_to(self.own):
            return True
        inserted = [given for given in self.given if given in text and given not in str(self.setting.written)]
        return any(
            given == text
            or (Path(given).is_absolute() and Path(given).name and file.is_relative_to(given))
            or (Path(given).suffix and Path(given).name == file.name)
            for given in inserted
        )


def copy_database(file: Path, copy: Path) -> None:
    """Copy a database with its logs, if it exists. It is not opened, because even a reader changes SQLite's files.

    Raises:
        OSError: if it cannot be read, or another program changes it all the time.
    """
    pairs = [(Path(f"{file}{ending}"), Path(f"{copy}{ending}")) for ending in ("", *_LOGS)]
    for _ in range(COPY_ATTEMPTS_MAX):
        with suppress(FileNotFoundError):  # a log was removed meanwhile
            before = [_read_stamp(source) for source, _ in pairs]
            for (source, target), stamp in zip(pairs, before, strict=True):
                target.unlink(missing_ok=True)
                if stamp is not None:
                    shutil.copyfile(source, target)
            if before == [_read_stamp(source) for source, _ in pairs]:
                return
    raise OSError(f"it has changed during each of {COPY_ATTEMPTS_MAX} attempts")


def _read_stamp(file: Path) -> tuple[int, int] | None:
    return ((found := file.stat()).st_size, found.st_mtime_ns) if file.exists() else None


def _list_project_settings(environment: Environment) -> dict[KeyPath, Setting]:
    """Return the settings from files and defaults. A list is one setting, because sources replace it as a whole."""
    own_models = [model for model in environment.models if not model.__module__.startswith("app_framework.")]
    found: dict[KeyPath, Setting] = {}
    for key, setting in environment.list_effective(own_models).items():
        if setting.origin.path is not None or setting.source.startswith("default"):
            path = segments(key)
            lists = (path[:at] for at, step in enumerate(path) if step.isdigit())
            found.setdefault(
                next((prefix for prefix in lists if isinstance(environment.get(prefix), list)), path), setting
            )
    return found


def _is_database(file: Path, *, is_path: bool) -> bool:
    """Return whether a file is a database or will be one. A text such as ``orders.db`` may also be a host."""
    try:
        if file.is_file() and file.stat().st_size:
            with file.open("rb") as content:
                return _HEADER.match(content.read(16)) is not None
        return file.suffix.lower() in _SUFFIXES and (file.is_file() or (is_path and not file.exists()))
    except OSError, ValueError:  # the text is no name of a file
        return False


def _list_texts(value: object) -> Iterator[str]:
    if isinstance(value, Mapping | list | tuple):
        elements = value.values() if isinstance(value, Mapping) else value
        for element in elements:
            yield from _list_texts(element)
    elif isinstance(value, str | Path):
        yield str(value)
