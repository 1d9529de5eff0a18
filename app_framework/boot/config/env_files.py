"""Reads ``.env`` files. python-dotenv parses them; its own expansion would ignore single quotes."""

from __future__ import annotations

import io
import re
from collections import ChainMap
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from pathlib import Path

from app_framework.boot.config.errors import ConfigProblem
from app_framework.boot.origin import Origin
from app_framework.errors import near_matches

_BYTES_MAX = 1_000_000
_NAME = re.compile(r"[A-Za-z_][\w.-]*")
_BACKSLASH = re.compile(r"""\\(?:\\(?!')|"|'(?![^\S\n]*(?:\#(?!.*'[^\S\n]*$)|$)))?""", re.MULTILINE)
"""A backslash, with the backslash or quote that it escapes. One at the end of a path in single quotes escapes none."""
_MASK = str.maketrans("\\\"'", "\ud800\ud801\ud802")  # no text from UTF-8 has these
_UNMASK = {mask: character for character, mask in _MASK.items()}
_ESCAPE = re.compile(r"""\\([nrt\\"'$`])""")
_ESCAPED = {"n": "\n", "r": "\r", "t": "\t"}
_VARIABLE = re.compile(r"(?<!\\)\$\{(?P<name>[A-Z_][A-Z0-9_]*)(?::-(?P<default>[^}]*))?\}")


@dataclass(frozen=True, slots=True, repr=False)
class EnvFile:
    """The variables of one file."""

    name: str  # its path for messages
    values: dict[str, str] = field(default_factory=dict)  # the value of each variable
    origins: dict[str, Origin] = field(default_factory=dict)  # the line of each variable
    problems: list[ConfigProblem] = field(default_factory=list)  # the lines that cannot be read

    def add(self, text: str, path: Path, environ: Mapping[str, str]) -> None:
        """Add the variables of a text. The last of several lines for a variable counts."""
        from dotenv.parser import parse_stream

        known = ChainMap(dict(environ), self.values)
        # The library would decode backslashes in passwords and in paths of Windows, also between single quotes.
        masked = _BACKSLASH.sub(lambda found: found[0].translate(_MASK), text)
        for name, value, original, is_bad in parse_stream(io.StringIO(masked)):
            line = original.string.lstrip()
            number = original.line + original.string.removesuffix(line).count("\n")
            origin = Origin(self.name, number, path=path)
            if is_bad or (name is not None and not _NAME.fullmatch(name)):
                self.problems.append(_describe_unreadable_line(line.partition("\n")[0], origin))
            elif name is not None and value is not None:  # a name alone stands for the variable of the process
                first = line.partition("=")[2].lstrip()[:1]
                self.values[name] = _read_value(value.translate(_UNMASK), first, known)
                self.origins[name] = origin


def read_env_files(
    names: Iterable[str], named_at: Origin, directory: Path, environ: Mapping[str, str]
) -> list[EnvFile]:
    """Read ``.env`` files. Later ones take precedence. ``optional:`` in front of a name allows it to be missing.

    Args:
        names: the paths of the files, relative to `directory`.
        named_at: where the files were named.
        directory: the working folder.
        environ: the variables of the process, which take precedence and can be used in values.
    """
    files = []
    for name in names:
        path = directory / name.removeprefix("optional:")
        shown = path.relative_to(directory).as_posix() if path.is_relative_to(directory) else str(path)
        found = EnvFile(shown)
        if path.is_file() or not name.startswith("optional:"):
            _read(found, path, named_at, environ)
            files.append(found)
    return files


def _read(found: EnvFile, path: Path, named_at: Origin, environ: Mapping[str, str]) -> None:
    origin = Origin(found.name, path=path)
    try:
        if path.stat().st_size > _BYTES_MAX:
            found.problems.append(
                ConfigProblem("too-large", "the file is larger than 1 MB", origin, action="Shorten it.")
            )
            return
        found.add(path.read_text(encoding="utf-8-sig"), path, environ)
    except FileNotFoundError:
        near = near_matches(
            path.name, (sibling.name for sibling in path.parent.iterdir()) if path.parent.is_dir() else ()
        )
        action = f"Create {found.name}, correct its name, or write 'optional:{found.name}'."
        message = f"there is no file {found.name}"
        found.problems.append(ConfigProblem("missing-import", message, named_at, near, action))
    except UnicodeDecodeError:
        message = "the file is not UTF-8 text"
        found.problems.append(ConfigProblem("bad-file", message, origin, action="Save the file as UTF-8."))
    except OSError as error:
        message = f"the file cannot be read: {error.strerror}"
        action = "Specify a file that the process can read."
        found.problems.append(ConfigProblem("bad-file", message, origin, action=action))


def _read_value(text: str, first: str, known: Mapping[str, str]) -> str:
    """Return the value for a text without its quotes. `first` is the character with which it was written."""
    if first == "#":
        return ""
    if first == "'":
        return text.replace("\\'", "'")
    expanded = _expand_variables(text, known)
    return _ESCAPE.sub(lambda found: _ESCAPED.get(found[1], found[1]), expanded) if first == '"' else expanded


def _expand_variables(text: str, known: Mapping[str, str]) -> str:
    """Replace ``${NAME}`` and ``${NAME:-default}``. Other placeholders are left to the configuration."""

    def value(found: re.Match[str]) -> str:
        default = found["default"]
        return (known.get(found["name"]) or default) if default is not None else known.get(found["name"], found[0])

    return _VARIABLE.sub(value, text)


def _describe_unreadable_line(line: str, origin: Origin) -> ConfigProblem:
    """Return the problem for a line. It does not quote the line, which may contain a secret."""
    _, equals, value = line.partition("=")
    if equals and value.strip()[:1] in ("'", '"'):
        quote = value.strip()[0]
        message = f"nothing but a comment may follow the closing {quote}"
        action = "Close the quote, or escape quotes in it."
        if value.count(quote) == 1:
            message = f"the quote opened with {quote} is not closed"
    else:
        message = "the line is not a variable"
        action = "Write it as NAME=value, or begin it with # as a comment."
    return ConfigProblem("bad-variable", message, origin, action=action)
