"""A configuration source: a tree of values, each with its key and its origin."""

from __future__ import annotations

import base64
import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from datetime import timedelta
from decimal import Decimal
from enum import Enum
from pathlib import PurePath

from pydantic import Secret, SecretBytes, SecretStr

from app_framework._internal.text.durations import format_duration
from app_framework.boot.origin import Origin

KeyPath = tuple[str | int, ...]
"""The exact path of a value: keys and list positions, outermost first."""


class Binary(str):
    """Bytes that are not text. As a string, they are written in Base64."""

    __slots__ = ()


def text_of_bytes(data: bytes) -> str:
    """Return bytes as a value of the configuration: their text, or `Binary` if they are not UTF-8."""
    try:
        return data.decode()
    except UnicodeDecodeError:
        return Binary(base64.b64encode(data).decode())


@dataclass(frozen=True, slots=True, repr=False)
class ConfigValue:
    """A value of a source: a scalar, a list of values or a map of values."""

    value: str | int | float | bool | list[ConfigValue] | dict[str, ConfigValue] | None  # the scalar, list or map
    origin: Origin  # the place where the value starts
    key_origin: Origin  # the place where its key (or list item) starts
    # The original text of a number or a boolean, for fields that expect text (``version: 1.10``).
    text: str | None = None

    def __repr__(self) -> str:
        return f"<ConfigValue {self.origin}>"  # without the value, which may be secret

    @property
    def children(self) -> dict[str, ConfigValue]:
        """The values by key if this is a map, otherwise an empty dict."""
        return self.value if isinstance(self.value, dict) else {}

    def at(self, step: str | int) -> ConfigValue | None:
        """Return the value at a key or list position, or None."""
        if isinstance(self.value, dict):
            return self.value.get(str(step))
        if isinstance(self.value, list) and isinstance(step, int) and 0 <= step < len(self.value):
            return self.value[step]
        return None

    def find(self, path: Sequence[str | int]) -> ConfigValue | None:
        """Return the value at an exact path, or None."""
        found: ConfigValue | None = self
        for step in path:
            if found is None:
                return None
            found = found.at(step)
        return found

    def plain(self) -> object:
        """Return the value as ordinary Python scalars, lists and dicts."""
        if isinstance(self.value, dict):
            return {key: child.plain() for key, child in self.value.items()}
        if isinstance(self.value, list):
            return [child.plain() for child in self.value]
        return self.value

    def leaves(self, path: KeyPath = ()) -> Iterator[tuple[KeyPath, ConfigValue]]:
        """Yield every scalar, empty list and empty map within this value, with its path, in the order written."""
        if isinstance(self.value, dict) and self.value:
            for key, child in self.value.items():
                yield from child.leaves((*path, key))
        elif isinstance(self.value, list) and self.value:
            for index, child in enumerate(self.value):
                yield from child.leaves((*path, index))
        else:
            yield path, self


@dataclass(frozen=True, slots=True, repr=False)
class PropertySource:
    """One source of settings: a document of a file, the environment variables, or the command line."""

    name: str  # a readable name, such as ``application.yml`` or ``command line``
    root: ConfigValue  # its values

    def entries(self) -> Iterator[tuple[str, object, Origin]]:
        """Yield each setting as dotted key (``servers[0]``), value as written, and origin.

        Values are not masked. Pass them to `Environment.mask` before showing them.
        """
        for path, leaf in self.root.leaves():
            if path:
                yield dotted(path), leaf.plain(), leaf.origin

    def __repr__(self) -> str:
        return f"<PropertySource {self.name!r} {sum(1 for _ in self.entries())} settings>"


def merged(low: ConfigValue, high: ConfigValue) -> ConfigValue:
    """Return `low` overridden by `high`: maps merge by key, lists and scalars are replaced completely."""
    if not (isinstance(low.value, dict) and isinstance(high.value, dict)):
        return high
    combined = dict(low.value)
    for key, child in high.value.items():
        below = combined.get(key)
        combined[key] = child if below is None else merged(below, child)
    # If a variable adds one key to a section, messages still refer to the file that contains the section.
    place = low if low.origin.line is not None and high.origin.line is None else high
    return ConfigValue(combined, place.origin, place.key_origin)


def empty(origin: Origin) -> ConfigValue:
    """Return an empty map."""
    return ConfigValue({}, origin, origin)


def from_python(value: object, origin: Origin) -> ConfigValue:
    """Return a Python value as a tree in which every value has the same origin.

    Raises:
        TypeError: if the value contains an object that a configuration file cannot express.
    """
    if isinstance(value, Secret | SecretStr | SecretBytes):
        value = value.get_secret_value()
    if isinstance(value, Mapping):
        children = {str(key): from_python(child, origin) for key, child in value.items()}
        return ConfigValue(children, origin, origin)
    if isinstance(value, (list, tuple, set, frozenset)):
        return ConfigValue([from_python(child, origin) for child in value], origin, origin)
    if isinstance(value, Decimal):
        number = int(value) if value.as_tuple().exponent == 0 else float(value)
        return ConfigValue(number, origin, origin, str(value))
    return ConfigValue(_convert_scalar(value), origin, origin)


def _convert_scalar(value: object) -> str | int | float | bool | None:
    if isinstance(value, Enum):
        return _convert_scalar(value.value)
    if value is None or isinstance(value, (str, int, float)):
        return value
    if isinstance(value, bytes):
        return text_of_bytes(value)
    if isinstance(value, timedelta):
        return format_duration(value)
    if isinstance(value, PurePath):
        return str(value)
    raise TypeError(f"a {type(value).__name__} cannot be a configuration value")


def dotted(path: Sequence[str | int]) -> str:
    """Return the dotted form of a path. A key that contains a dot is put in brackets.

    >>> dotted(("nats", "servers", 0)), dotted(("logging", "level", "my.module"))
    ('nats.servers[0]', 'logging.level[my.module]')
    """
    text = ""
    for step in path:
        if isinstance(step, int) or any(character in step for character in ".[]") or not step:
            text += f"[{step}]"
        else:
            text += f".{step}" if text else step
    return text


def segments(key: str) -> tuple[str, ...]:
    """Return the parts of a dotted key. A part in brackets is not split.

    >>> segments("logging.level[my.module].x"), segments("servers[0]")
    (('logging', 'level', 'my.module', 'x'), ('servers', '0'))
    """
    parts = key.split(".")
    if "[" not in key and "" not in parts:
        return tuple(parts)
    parts = []
    rest = key
    while rest:
        if rest.startswith("[") and "]" in rest:
            part, _, rest = rest[1:].partition("]")
            rest = rest.removeprefix(".")
        else:
            end = min((at for at in (rest.find("."), rest.find("[")) if at > 0), default=len(rest))
            part = rest[:end]
            rest = rest[end:].removeprefix(".")
        parts.append(part)
    return tuple(parts)


_NO_WORD = re.compile(r"[^A-Za-z0-9]")


def squashed(name: str) -> str:
    """Return the common form of all spellings that a name can have in an environment variable.

    >>> squashed("join-timeout"), squashed("Date.Calendar")
    ('JOINTIMEOUT', 'DATECALENDAR')
    """
    return _NO_WORD.sub("", name).upper()


def by_variable(names: Iterable[str]) -> dict[str, list[str]]:
    """Return the names grouped by their common form in environment variables."""
    found: dict[str, list[str]] = {}
    for name in names:
        found.setdefault(squashed(name), []).append(name)
    return found


def spells(tokens: Sequence[str], name: str) -> bool:
    """Return whether parts of a variable spell a name. Underscores between the words of the name are optional.

    >>> spells(["JOIN", "TIMEOUT"], "join-timeout"), spells(["JOINTIMEOUT"], "join-timeout")
    (True, True)
    >>> spells(["JOI", "NTIMEOUT"], "join-timeout")
    False
    """
    words = [word.upper() for word in _NO_WORD.split(name) if word]
    for token in tokens:
        spelled = ""
        while words and len(spelled) < len(token):
            spelled += words.pop(0)
        if spelled != token or not token:
            return False
    return not words


def variable_name(path: tuple[str | int, ...], prefix: str) -> str:
    """Return the environment variable that sets a property.

    >>> variable_name(("nats", "connect-timeout"), "APP_"), variable_name(("nats", "servers", 0), "APP_")
    ('APP_NATS_CONNECT_TIMEOUT', 'APP_NATS_SERVERS_0')
    """
    return prefix + "_".join(_NO_WORD.sub("_", str(step)).upper() for step in path)


def edit_distance(one: str, other: str, limit: int) -> int:
    """Return how many letters to add, drop, change or swap to turn one word into the other, at most `limit` + 1.

    >>> edit_distance("PROT", "PORT", 2), edit_distance("HOME", "PORT", 1)
    (1, 2)
    """
    if abs(len(one) - len(other)) > limit:
        return limit + 1
    before: list[int] = []
    row = list(range(len(other) + 1))
    for i, letter in enumerate(one, 1):
        above, row = row, [i]
        for j, facing in enumerate(other, 1):
            cost = min(above[j] + 1, row[j - 1] + 1, above[j - 1] + (letter != facing))
            if i > 1 and j > 1 and letter == other[j - 2] and one[i - 2] == facing:
                cost = min(cost, before[j - 2] + 1)
            row.append(cost)
        before = above
        if min(row) > limit:
            return limit + 1
    return min(row[-1], limit + 1)
