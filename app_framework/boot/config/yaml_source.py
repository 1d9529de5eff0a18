"""Reads YAML into values with line and column. Only this module imports `yaml`.

Scalars follow the core schema of YAML 1.2: ``on``, ``no``, ``012``, ``1:30``, ``2024-01-01`` and ``1_000`` are text.
Duplicate keys, unknown tags, documents that are not maps, and files beyond the limits are refused.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, replace
from functools import cached_property
from pathlib import Path
from types import MappingProxyType
from typing import Any

import yaml

from app_framework.boot.config.errors import ConfigProblem
from app_framework.boot.config.masking import MASK, is_secret_name, names_headers, scrub_line
from app_framework.boot.config.property_source import ConfigValue, dotted, empty
from app_framework.boot.config.scalars import plain_scalar
from app_framework.boot.origin import Origin

_Loader = getattr(yaml, "CSafeLoader", yaml.SafeLoader)

_CUT_VALUE = re.compile(r":\s+(?P<text>#(?:[#0]*[,.][#0,.]*%?|(?=.*[A-Fa-f])(?:[0-9A-Fa-f]{3}){1,2}))\s*$")
"""Matches a number format or a colour at the end of a line, but not a commented-out value such as ``port: #8080``."""


@dataclass(frozen=True, slots=True)
class YamlLimits:
    """Limits for one YAML text. The problem for an exceeded limit names it."""

    max_bytes: int = 8_000_000  # the size of the text
    max_depth: int = 64  # the depth of nested maps and lists
    max_values: int = 500_000  # the number of values after aliases are expanded


@dataclass(frozen=True, slots=True)
class YamlText:
    """The documents and errors of one text."""

    documents: tuple[ConfigValue, ...]  # the root map of each document, in order
    problems: tuple[ConfigProblem, ...]  # all errors. Reading stops at a syntax error.


def read_yaml(
    text: str,
    source: str,
    path: Path | None = None,
    limits: YamlLimits = YamlLimits(),
) -> YamlText:
    """Read every document of a text.

    Args:
        text: the YAML.
        source: the name of the text in messages, such as ``application.yml``.
        path: the absolute path of the file.
        limits: the limits that protect against texts made to exhaust memory.
    """
    if len(text.encode("utf-8", "surrogatepass")) > limits.max_bytes:
        return YamlText((), (_describe_too_large(source, path, limits),))
    documents: list[ConfigValue] = []
    reader = _Reader(text, source, path, limits)
    try:
        documents.extend(reader.documents())
    except _Refused as refused:
        reader.problems.append(refused.problem)
    return YamlText(tuple(documents), tuple(reader.problems))


def read_flow(text: str, origin: Origin) -> ConfigValue:
    """Read the value of one variable or argument: ``[a, b]``, ``{a: 1}``, ``8080``.

    Raises:
        ValueError: if the text is not YAML. The message has the reason.
    """
    reader = _Reader(text, origin.source, None, YamlLimits(), discreet=True)
    try:
        values = list(reader.values())
    except _Refused as refused:
        raise ValueError(refused.problem.message) from None
    if reader.problems:
        raise ValueError(reader.problems[0].message)
    return _replace_origin(values[0], origin) if values else ConfigValue(None, origin, origin, text)


class _Refused(Exception):  # noqa: N818  (never leaves this file)
    """Raised to stop reading a text."""

    def __init__(self, problem: ConfigProblem) -> None:
        self.problem = problem


@dataclass(frozen=True, slots=True)
class _Anchor:
    """A value with an anchor, and the number of values and levels of depth that each alias to it adds."""

    value: ConfigValue | None
    count: int = 0
    height: int = 0


class _Reader:
    """Builds values from parser events, so that limits on depth and aliases apply while reading."""

    def __init__(
        self, text: str, source: str, path: Path | None, limits: YamlLimits, *, discreet: bool = False
    ) -> None:
        self.problems: list[ConfigProblem] = []
        self._text = text
        self._source = source
        self._path = path
        self._limits = limits
        self._discreet = discreet  # messages must not quote the text, because it may be a secret
        self._count = 0
        self._deepest = 0
        self._anchors: dict[str, _Anchor] = {}
        self._keys: list[str | int] = []
        self._loader = _Loader(text)

    def documents(self) -> Iterator[ConfigValue]:
        """Yield the root map of each document."""
        for value in self.values():
            if isinstance(value.value, dict):
                yield value
            elif value.value is None:
                yield empty(value.origin)
            else:
                kind = "list" if isinstance(value.value, list) else "single value"
                self._problem(
                    "not-a-map",
                    f"a document holds keys, not a {kind}",
                    value.origin,
                    "Write 'key: value' lines at the beginning of a line.",
                )

    def values(self) -> Iterator[ConfigValue]:
        """Yield the value of each document."""
        while True:
            event = self._next()
            if isinstance(event, yaml.StreamEndEvent):
                return
            if isinstance(event, yaml.DocumentStartEvent):
                self._anchors = {}
                self._keys = []
                yield self._value(self._next(), None)

    def _next(self) -> yaml.Event:
        try:
            event: yaml.Event = self._loader.get_event()
        except yaml.YAMLError as error:
            raise self._syntax(error) from None
        return event

    def _value(self, event: yaml.Event, key_origin: Origin | None) -> ConfigValue:
        """Read the value that begins with `event`. The limit on depth also limits the recursion."""
        origin = self._at(event)
        if isinstance(event, yaml.AliasEvent):
            return self._alias(event, origin, key_origin or origin)
        self._grow(1, origin)
        anchor: str | None = getattr(event, "anchor", None)
        if anchor is None:
            return self._fresh(event, origin, key_origin or origin)
        self._anchors[anchor] = _Anchor(None)
        before, deepest, self._deepest = self._count, self._deepest, len(self._keys)
        value = self._fresh(event, origin, key_origin or origin)
        self._anchors[anchor] = _Anchor(value, self._count - before + 1, self._deepest - len(self._keys))
        self._deepest = max(deepest, self._deepest)
        return value

    def _fresh(self, event: yaml.Event, origin: Origin, key_origin: Origin) -> ConfigValue:
        if isinstance(event, yaml.ScalarEvent):
            return self._scalar(event, origin, key_origin)
        tag: str | None = getattr(event, "tag", None)
        if tag not in (None, "!", f"{TAG}map", f"{TAG}seq"):
            self._unknown_tag(str(tag), origin)
        self._deepen(len(self._keys) + 1, origin)
        if isinstance(event, yaml.MappingStartEvent):
            return ConfigValue(self._mapping(), origin, key_origin)
        return ConfigValue(self._sequence(), origin, key_origin)

    def _mapping(self) -> dict[str, ConfigValue]:
        """Read keys and values. The map's own keys override those that ``<<`` merges."""
        own: dict[str, ConfigValue] = {}
        inherited: list[dict[str, ConfigValue]] = []
        while not isinstance(event := self._next(), yaml.MappingEndEvent):
            key_origin = self._at(event)
            key = self._key(event, key_origin)
            self._keys.append(key)
            value = self._value(self._next(), key_origin)
            self._keys.pop()
            if key == "<<" and isinstance(event, yaml.ScalarEvent) and not event.style:
                inherited.extend(self._bases(value))
            elif key in own:
                self._duplicate(key, own[key].key_origin, key_origin)
            else:
                own[key] = value
        base: dict[str, ConfigValue] = {}
        for base_map in reversed(inherited):
            base |= base_map
        return {**base, **own}

    def _sequence(self) -> list[ConfigValue]:
        items: list[ConfigValue] = []
        while not isinstance(event := self._next(), yaml.SequenceEndEvent):
            self._keys.append(len(items))
            items.append(self._value(event, None))
            self._keys.pop()
        return items

    def _key(self, event: yaml.Event, origin: Origin) -> str:
        """Return a key as written. Keys are always text, even ``1993`` and ``true``."""
        if isinstance(event, yaml.AliasEvent):
            target = self._alias(event, origin, origin)
            return target.text or str(target.value)
        if isinstance(event, yaml.ScalarEvent) and event.value:
            if event.anchor is not None:
                self._anchors[event.anchor] = _Anchor(self._scalar(event, origin, origin), 1)
            return str(event.value)
        raise self._refused(
            "bad-key",
            "a key must be a word, not empty, a list or a map",
            origin,
            "Quote the key if it is text that begins with '[', '{' or '?'.",
        )

    def _scalar(self, event: yaml.ScalarEvent, origin: Origin, key_origin: Origin) -> ConfigValue:
        text = event.value
        if not text and not event.style:
            self._refuse_cut_value(key_origin)
        if event.tag in (None, "!"):
            value = plain_scalar(text) if event.implicit[0] else text
            return ConfigValue(value, origin, key_origin, None if value is text else text)
        convert = CONVERTERS.get(event.tag.removeprefix(TAG))
        if convert is None:
            self._unknown_tag(event.tag, origin)
            return ConfigValue(text, origin, key_origin)
        try:
            return ConfigValue(convert(text), origin, key_origin, text)
        except ValueError, KeyError:
            self._problem(
                "bad-tag",
                f"the value is not a {event.tag.replace(TAG, '!!')}",
                origin,
                "Correct the value or remove its tag.",
            )
            return ConfigValue(text, origin, key_origin)

    @cached_property
    def _lines(self) -> list[str]:
        return self._text.splitlines()

    def _refuse_cut_value(self, key: Origin) -> None:
        """Refuse a value that YAML reads as a comment because it begins with ``#``, such as ``format: #,##0.00``."""
        number = key.line or 0
        line = self._lines[number - 1] if number <= len(self._lines) else ""  # an empty document may begin after them
        if cut := _CUT_VALUE.search(line):
            message = f"there is no value: {cut['text']} is a comment, because YAML begins one with ' #'"
            self._problem("cut-value", message, key, f'Write it in quotes: "{cut["text"]}".')

    def _alias(self, event: yaml.AliasEvent, origin: Origin, key_origin: Origin) -> ConfigValue:
        anchor = self._anchors.get(str(event.anchor))
        if anchor is None:
            name = "" if self._in_secret() else f" '*{event.anchor}'"
            raise self._refused(
                "unknown-alias",
                f"the alias{name} has no anchor above it",
                origin,
                "Define the anchor first, or quote text that begins with '*'.",
            )
        if anchor.value is None:
            raise self._refused(
                "alias-cycle",
                f"the alias '*{event.anchor}' contains itself",
                origin,
                "Remove the alias from inside its own anchor.",
            )
        self._grow(anchor.count, origin)
        self._deepen(len(self._keys) + anchor.height, origin)
        return replace(anchor.value, key_origin=key_origin)

    def _bases(self, value: ConfigValue) -> list[dict[str, ConfigValue]]:
        """Return the maps of a merge key, the highest precedence first."""
        maps = value.value if isinstance(value.value, list) else [value]
        bases = [item.value for item in maps if isinstance(item.value, dict)]
        if len(bases) != len(maps):
            self._problem(
                "bad-merge",
                "'<<' takes a map or a list of maps",
                value.origin,
                "Write '<<: *name' with the anchor of a map.",
            )
        return bases

    def _grow(self, count: int, origin: Origin) -> None:
        self._count += count
        if self._count > self._limits.max_values:
            bound = f"{self._limits.max_values:,} values"
            raise self._refused(
                "too-large",
                f"the text has more than {bound} once its aliases are expanded",
                origin,
                "Split the file, or use fewer aliases.",
            )

    def _deepen(self, depth: int, origin: Origin) -> None:
        self._deepest = max(self._deepest, depth)
        if depth > self._limits.max_depth:
            raise self._refused(
                "too-deep",
                f"the text is nested deeper than {self._limits.max_depth} levels",
                origin,
                "Use fewer levels.",
            )

    def _duplicate(self, key: str, first: Origin, second: Origin) -> None:
        message = f"key '{key}' is written twice; the first is at {first}"
        self._problem("duplicate-key", message, second, f"Keep one of the two '{key}'.")

    def _unknown_tag(self, tag: str, origin: Origin) -> None:
        name = "" if self._in_secret() else f" '{tag.replace(TAG, '!!')}'"
        self._problem(
            "unknown-tag",
            f"the tag{name} is not supported",
            origin,
            "Remove the tag, or quote text that begins with '!'.",
        )

    def _in_secret(self) -> bool:
        return self._discreet or any(isinstance(key, str) and is_secret_name(key) for key in self._keys)

    def _at(self, event: yaml.Event) -> Origin:
        mark = event.start_mark
        assert mark is not None
        return Origin(self._source, mark.line + 1, mark.column + 1, self._path)

    def _problem(self, code: str, message: str, origin: Origin, action: str) -> None:
        self.problems.append(ConfigProblem(code, message, origin, action=action, key=dotted(self._keys)))

    def _refused(self, code: str, message: str, origin: Origin, action: str) -> _Refused:
        return _Refused(ConfigProblem(code, message, origin, action=action, key=dotted(self._keys)))

    def _syntax(self, error: yaml.YAMLError) -> _Refused:
        message, line, column, action = explain_syntax(error, self._text)
        origin = Origin(self._source, line, column, self._path)
        shown = snippet(self._text, line, column)
        return _Refused(ConfigProblem("yaml-syntax", message, origin, action=action, snippet=shown))


def _describe_too_large(source: str, path: Path | None, limits: YamlLimits) -> ConfigProblem:
    message = f"the text is larger than {limits.max_bytes:,} bytes"
    return ConfigProblem("too-large", message, Origin(source, path=path), action="Split the file.")


def _replace_origin(value: ConfigValue, origin: Origin) -> ConfigValue:
    """Return a value in which everything has the given origin, because lines within a variable do not help users."""
    inner = value.value
    if isinstance(inner, dict):
        inner = {key: _replace_origin(child, origin) for key, child in inner.items()}
    elif isinstance(inner, list):
        inner = [_replace_origin(child, origin) for child in inner]
    return ConfigValue(inner, origin, origin, value.text)


TAG = "tag:yaml.org,2002:"
"""The prefix of the standard tags."""

CONVERTERS: Mapping[str, Callable[[str], str | int | float | bool | None]] = MappingProxyType(
    {
        "str": str,
        "int": lambda text: int(text, 0),
        "float": float,
        "bool": lambda text: {"true": True, "false": False}[text.lower()],
        "null": lambda text: None,
    }
)
"""The conversion of a scalar's text for each tag."""


_QUOTE = "Quote the text, or put the nested key on its own line, indented by two spaces."
_INDENT = "Give the keys of one map the same indentation."

_SAYINGS: tuple[tuple[str, str, str], ...] = (
    ("mapping values are not allowed", "a ':' is not allowed here", _QUOTE),
    ("could not find expected ':'", "the line above is neither 'key: value' nor '- item'", _QUOTE),
    ("did not find expected key", "this line does not fit the map it is in", _INDENT),
    ("did not find expected '-' indicator", "this line does not fit the list it is in", _INDENT),
    (
        "did not find expected ',' or ']'",
        "the list that begins in line {line} is not closed",
        "Close the list with ']'.",
    ),
    ("did not find expected ',' or '}'", "the map that begins in line {line} is not closed", "Close the map with '}'."),
    ("exceeded maximum nesting depth", "the text is nested too deeply", "Use fewer levels."),
    ("did not find expected node content", "a value is missing", "Close the list or map, or quote the text."),
    ("found unexpected end of stream", "the quoted text that begins here is not closed", "Close the quote."),
    (
        "found unknown escape character",
        "unknown escape sequence in double quotes",
        "Use single quotes for text with backslashes.",
    ),
    ("found unexpected document indicator", "the quoted text is not closed before '---'", "Close the quote."),
    ("did not find expected <document start>", "a second document must begin with '---'", _INDENT),
    (
        "block sequence entries are not allowed",
        "a list item is not allowed here",
        "Put the list on the lines below its key.",
    ),
)


def explain_syntax(error: Any, text: str) -> tuple[str, int, int, str]:  # Any: yaml's errors have no common shape
    """Return message, line, column (from 1) and advice for an error of the YAML parser."""
    if getattr(error, "problem_mark", None) is None and hasattr(error, "position"):
        return _explain_control_character(error.position, text)
    problem = str(getattr(error, "problem", None) or "this is not YAML")
    mark = error.problem_mark or error.context_mark
    if "end of stream" in problem and error.context_mark:
        mark = error.context_mark
    message, action = _explain_problem(problem, text, mark.index)
    begin = error.context_mark or mark
    return message.replace("{line}", str(begin.line + 1)), mark.line + 1, mark.column + 1, action


def _explain_problem(problem: str, text: str, index: int) -> tuple[str, str]:
    if "cannot start any token" in problem:
        found = text[index : index + 1]
        if found == "\t":
            return "YAML cannot be indented with tabs", "Indent with spaces."
        return f"a value cannot begin with '{found}'", "Quote the text."
    for phrase, message, action in _SAYINGS:
        if phrase in problem:
            return message, action
    return problem, "Correct the YAML."


def _explain_control_character(position: int, text: str) -> tuple[str, int, int, str]:
    """Explain a control character. The parser refuses it without a line number."""
    before = text[:position]
    line = before.count("\n") + 1
    column = position - (before.rfind("\n") + 1) + 1
    return "a control character is not allowed", line, column, "Remove the character."


_KEY = re.compile(r"^[\s\-]*(?P<key>[^:#]+):(\s|$)")
_SHOWN_WIDTH = 120
_LINES_BEFORE = 1


def snippet(text: str, line: int, column: int) -> str:
    """Return line number `line` of `text` and the one before it, and a caret under `column` (both from 1)."""
    lines = text.splitlines() or [""]
    line = min(line, len(lines))
    width = len(str(line))
    numbers = range(max(1, line - _LINES_BEFORE), line + 1)
    rows = [f"{number:>{width}} | {_shown(lines, number)}" for number in numbers]
    caret = " " * min(column - 1, len(_shown(lines, line)))
    return "\n".join(f"  {row}".rstrip() for row in [*rows, f"{'':>{width}} | {caret}^"])


def _shown(lines: list[str], number: int) -> str:
    """Return a line as it may be shown. A line that continues a secret of an earlier line is masked completely."""
    line = lines[number - 1].replace("\t", " ")
    if any(is_secret_name(key) or names_headers(key) for key in _find_keys_above(lines, number)):
        return " " * _measure_indent(line) + MASK
    return scrub_line(line)[:_SHOWN_WIDTH]


def _find_keys_above(lines: list[str], number: int) -> list[str]:
    """Return the keys of the maps that contain a line, according to the indentation, the innermost first."""
    keys = []
    indent = _measure_indent(lines[number - 1])
    for line in reversed(lines[: number - 1]):
        if line.strip() and _measure_indent(line) < indent:
            indent = _measure_indent(line)
            if found := _KEY.match(line):
                keys.append(found["key"])
    return keys


def _measure_indent(line: str) -> int:
    return len(line) - len(line.lstrip(" \t"))
