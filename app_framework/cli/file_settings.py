"""The option `--set` of commands that read files, and the options that follow the advice of a message."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator, Sequence
from typing import TYPE_CHECKING, Any

import click

from app_framework._internal.system.terminal import join_command
from app_framework.cli.failures import CommandError

if TYPE_CHECKING:
    from app_framework.inference.files.file_choices import FileChoice

SET: Callable[[Callable[..., Any]], Callable[..., Any]] = click.option(
    "--set",
    "settings",
    metavar="[FILE:]NAME=VALUE",
    multiple=True,
    help="A setting of the source, such as delimiter=; or columns.zip=text. With FILE, only for that file's table.",
)

_OPTION = re.compile(r"(?:(?P<files>.+?):)??\s*(?P<name>[\w-]+)(?:\.(?P<column>[^=]+))?\s*=(?P<value>.*)", re.DOTALL)
_SETTING = r"`([a-z-]+): ([^`]+)`"
_ADVICE = re.compile(rf"{_SETTING}(?: and {_SETTING})*")
_LISTS = ("header", "null_values", "null_words", "skip_totals")
_FLAGS = ("true", "false", "yes", "no", "on", "off", "0", "1")
_HARMLESS = ("encoding", "convert-texts")
"""The settings that change nothing in the files that do not need them."""


def read_settings(texts: Sequence[str]) -> list[FileChoice]:
    """Return the settings in texts such as ``decimal=,`` and ``sales.csv:header=[a, b]``.

    Raises:
        CommandError: a text is not a setting.
    """
    from app_framework.database.properties import file_settings
    from app_framework.inference.files.file_choices import FileChoice

    choices = []
    for text in texts:
        found = next(
            (reading for reading in _list_readings(text) if reading["name"].replace("_", "-") in _names()), None
        )
        found = found or _OPTION.fullmatch(text)
        if found is None:
            raise CommandError(f"{text!r} is not a setting.", "Write NAME=VALUE, for example decimal=,")
        files = found["files"] or ""
        name = found["name"].replace("-", "_")
        value = found["value"]
        try:
            if name == "columns":
                choices.append(_read_columns(files, found["column"], value))
            else:
                word = f"{name}.{found['column']}" if found["column"] else name
                choices.append(FileChoice(files, file_settings({word: _value(name, value)})))
        except ValueError as error:
            raise CommandError(f"{str(error).rstrip('.')}.", f"Settings are {', '.join(_names())}.") from None
    return choices


def options_in(message: str, file: str = "") -> list[str]:
    """Return the alternatives that a message advises, as options.

    Args:
        message: the message.
        file: the file to which the options are restricted; empty for all files.

    >>> options_in('Set `header: [a, b]` and `skip-rows: 1`, or `delimiter: ";"`', "a.csv")
    ["--set 'a.csv:header=[a, b]' --set a.csv:skip-rows=1", "--set 'a.csv:delimiter=;'"]
    """
    return [*dict.fromkeys(filter(None, (_options(found[0], file) for found in _ADVICE.finditer(message))))]


def with_options(message: str, file: str = "") -> str:
    """Return a message with options in the place of the settings that it advises.

    >>> with_options("Set `convert-texts: true`, or keep the texts with `columns: {zip: text}`")
    "Use --set convert-texts=true or keep the texts with --set 'columns={zip: text}'"
    """
    # A comma behind an option would be copied with it.
    text = re.sub(f"({_ADVICE.pattern}),?", lambda found: _options(found[1], file) or found[0], message.rstrip("."))
    return re.sub(r"\b([Ss])et --set ", lambda found: f"{'U' if found[1] == 'S' else 'u'}se --set ", text)


def _options(advice: str, file: str) -> str:
    options = []
    for name, text in re.findall(_SETTING, advice):
        if name not in _names():
            return ""  # the text of a row
        try:
            value = _parse_yaml(text)
        except ValueError:
            return ""
        is_plain = isinstance(value, str) and value.isprintable() and _value(name.replace("-", "_"), value) == value
        if is_plain:
            plain = value
        elif value == "\t":
            plain = r"\t"
        else:
            plain = text
        options.append(join_command(["--set", f"{file}:" * bool(file and name not in _HARMLESS) + f"{name}={plain}"]))
    return " ".join(options)


def _list_readings(text: str) -> Iterator[re.Match[str]]:
    """Yield the ways to split a text into file, name and value. Both a file and a value may have a colon."""
    for name in re.finditer(r"(?:^|(?<=:))\s*([\w-]+)[\s.=]", text):
        files = re.escape(text[: max(0, name.start() - 1)])
        pattern = rf"(?P<files>{files}):?\s*(?P<name>[\w-]+)(?:\.(?P<column>[^=]+))?\s*=(?P<value>.*)"
        if found := re.fullmatch(pattern, text, re.DOTALL):
            yield found


def _names() -> list[str]:
    from app_framework.database.properties import FileProperties

    return [*(name.replace("_", "-") for name in FileProperties.model_fields), "columns"]


def _value(name: str, text: str) -> object:
    """Return the value of a setting, which may be written as in YAML."""
    if name in _LISTS and text.startswith("["):
        return _parse_yaml(text)
    if name in _LISTS and (name == "null_values" or text.lower() not in _FLAGS):
        return tuple(text.split(","))
    if name == "delimiter" and text in (r"\t", "tab"):
        return "\t"
    return _parse_yaml(text) if len(text) > 2 and text[0] == text[-1] and text[0] in "\"'" else text


def _read_columns(files: str, column: str | None, text: str) -> FileChoice:
    """Return the choice in ``columns.zip=text`` or ``columns={zip: {renamed-from: plz, trim: true}}``."""
    from app_framework._internal.tabular.datatype import DataType, UnknownTypeError
    from app_framework.inference.files.file_choices import FileChoice

    if column is None:
        declared = _parse_yaml(text)
    elif column.endswith((".renamed-from", ".trim")):
        name, _, key = column.rpartition(".")
        declared = {name: {key: _parse_yaml(text) if text.startswith("[") else text}}
    else:
        declared = {column: _parse_yaml(text) if text.startswith("{") else text}
    problem = f"columns: {text!r} has no types. Write columns.NAME=TYPE, such as columns.zip=text"
    if not isinstance(declared, dict):
        raise ValueError(problem)
    bodies = {name: body if isinstance(body, dict) else {"type": body} for name, body in declared.items()}
    for body in bodies.values():
        previous = body.get("renamed-from")
        values = [*body.values()]
        if previous and isinstance(previous, list):
            values.remove(previous)
            values += previous
        are_texts = all(value and isinstance(value, str) for value in values)
        if not body or not are_texts or body.keys() - {"type", "renamed-from", "trim"}:
            raise ValueError(f"{problem}, columns.NAME.renamed-from=OTHER or columns.NAME.trim=true")
        if body.get("trim", "true").lower() not in ("true", "false"):
            raise ValueError(f"columns: trim is true or false, not {body['trim']!r}")
    columns = {name: body["type"] for name, body in bodies.items() if "type" in body}
    try:
        for kind in columns.values():
            DataType.parse(kind)
    except UnknownTypeError as error:
        raise ValueError(f"columns: {error}") from None
    renamed = {name: body["renamed-from"] for name, body in bodies.items() if "renamed-from" in body}
    trimmed = {name: body["trim"].lower() == "true" for name, body in bodies.items() if "trim" in body}
    return FileChoice(files, columns=columns, renamed=renamed, trimmed=trimmed)


def _parse_yaml(text: str) -> Any:
    """Return a value of YAML in which every scalar is a text."""
    import yaml

    try:
        return yaml.load(text, yaml.BaseLoader)  # noqa: S506 - this loader makes only texts, lists and mappings
    except yaml.YAMLError:
        raise ValueError(f"{text!r} is not valid YAML") from None
