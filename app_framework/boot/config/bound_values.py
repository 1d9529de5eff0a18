"""Reads the values of a bound object for display, so that commands and the actuator show what is injected."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass, fields, is_dataclass
from datetime import timedelta
from decimal import Decimal
from pathlib import PurePath
from typing import Any

from pydantic import BaseModel, RootModel, Secret, SecretBytes, SecretStr
from pydantic_core import to_jsonable_python

from app_framework._internal.text.durations import format_duration, parse_duration
from app_framework.boot.config.masking import MASK
from app_framework.boot.config.properties import ConfigProperties, kebab, parse_size, prefix_of
from app_framework.boot.config.property_source import ConfigValue, KeyPath, segments, text_of_bytes
from app_framework.boot.config.shape import Shape, key_of

ABSENT = object()
"""The result of `pick_value` for a path without a value."""


@dataclass(frozen=True, slots=True)
class BoundValue:
    """One value of a bound object."""

    path: KeyPath
    value: object  # as plain data; secrets that only their name or their place reveals are not masked yet
    is_configured: bool  # whether a source sets it


@dataclass(frozen=True, slots=True)
class BoundValues:
    """Lists the values of bound objects."""

    shape: Shape  # that of the whole configuration
    declared: Mapping[KeyPath, object]  # the defaults as they are written in the classes

    def walk(self, path: KeyPath, value: object, configured: ConfigValue | None) -> Iterator[BoundValue]:
        """Yield the innermost values. A list or a map is one value, unless each of its items is configured."""
        if isinstance(value, RootModel):
            value = value.root
        parts = _list_parts(value, configured)
        if not parts:
            written = self.declared.get(path) if configured is None else configured.plain()
            is_equal = _is_notation(written, value, self.shape.at(path))
            yield BoundValue(path, written if is_equal else plain_output(value), configured is not None)
        for step, part in parts.items():
            yield from self.walk((*path, step), part, configured.at(step) if configured else None)


def _list_parts(value: object, configured: ConfigValue | None) -> Mapping[str, object] | Mapping[int, object]:
    """Return the parts of a value that have their own origins."""
    written = None if configured is None else configured.value
    if (section := read_fields(value)) is not None:
        return section if configured is None or isinstance(written, dict) else {}
    if isinstance(value, Mapping) and isinstance(written, dict):
        entries = {_write_key(key): entry for key, entry in value.items()}
        return entries if entries.keys() == written.keys() else {}
    if isinstance(value, list | tuple) and isinstance(written, list) and len(value) == len(written):
        return dict(enumerate(value))
    return {}


def _is_notation(written: object, value: object, shape: Shape | None) -> bool:
    """Return whether a written duration, size, number or path stands for a value. It is easier to recognize."""
    if isinstance(value, Iterator):
        return isinstance(written, list)
    if isinstance(written, bool) or not isinstance(written, str | int | float):
        return False
    with suppress(ValueError, ArithmeticError):
        if isinstance(value, timedelta):
            return parse_duration(written) == value
        if isinstance(value, Decimal) and not isinstance(written, str):
            return str(written) == str(value)
        if type(value) is int and isinstance(written, str):
            return not written.strip().isdecimal() and parse_size(written) == value
    if shape is not None and shape.located and isinstance(value, str | PurePath):
        return PurePath(value).parts[-len(PurePath(str(written)).parts) :] == PurePath(str(written)).parts
    return False


def read_fields(value: object) -> dict[str, object] | None:
    """Return the values of a model or a dataclass by their keys; None for anything else."""
    if isinstance(value, BaseModel):
        declared = {key_of(name, info): getattr(value, name) for name, info in type(value).model_fields.items()}
        return declared | (value.model_extra or {})
    if is_dataclass(value) and not isinstance(value, type):
        return {kebab(field.name): getattr(value, field.name) for field in fields(value) if hasattr(value, field.name)}
    return None


def plain_output(value: object) -> object:
    """Return a value of a model as plain data for people. It works for every value, and shows no secrets."""
    if isinstance(value, Secret | SecretStr | SecretBytes):
        return MASK
    if isinstance(value, RootModel):
        return plain_output(value.root)
    if (section := read_fields(value)) is not None:
        value = section
    if isinstance(value, Mapping):
        return {_write_key(key): plain_output(inner) for key, inner in value.items()}
    if isinstance(value, set | frozenset):
        return sorted(map(plain_output, value), key=str)
    if isinstance(value, list | tuple):
        return [plain_output(inner) for inner in value]
    if isinstance(value, timedelta):
        return format_duration(value)
    if isinstance(value, bytes | bytearray):
        return str(text_of_bytes(bytes(value)))
    if isinstance(value, Iterator):  # reading it would leave nothing for the application
        return "<iterator>"
    if type(value) is float:  # JSON has no infinity
        return value
    try:
        return to_jsonable_python(value, fallback=lambda other: f"<{type(other).__name__}>")
    except ValueError:  # such as an enum of bytes
        return f"<{type(value).__name__}>"


def _write_key(key: object) -> str:
    plain = plain_output(key)
    return str(plain).lower() if isinstance(plain, bool) else str(plain)


def path_of(model: type[ConfigProperties]) -> KeyPath:
    """Return the path of a model's section."""
    return segments(prefix_of(model)) if prefix_of(model) else ()


def list_declared_defaults(model: type[ConfigProperties]) -> Iterator[tuple[KeyPath, object]]:
    """Yield every key of a model that has a default, with the default as declared."""
    prefix = path_of(model)
    for name, info in model.model_fields.items():
        if not info.is_required() and not info.default_factory_takes_validated_data:
            yield from _list_default((*prefix, key_of(name, info)), info.get_default(call_default_factory=True))


def _list_default(path: KeyPath, default: object) -> Iterator[tuple[KeyPath, object]]:
    if not (section := read_fields(default)) or isinstance(default, RootModel):
        yield path, plain_output(default)
        return
    if isinstance(default, BaseModel):  # its class has them as written, such as "10MB"
        for name, info in type(default).model_fields.items():
            if name not in default.model_fields_set and info.default_factory is None and not info.is_required():
                section[key_of(name, info)] = info.default
    for key, value in section.items():
        yield from _list_default((*path, key), value)


def pick_value(values: Mapping[KeyPath, object], path: KeyPath) -> object:
    """Return the value at a path, which may be within one of the values, or consist of several."""
    parts: dict[str | int, object] = {}
    for known, value in values.items():
        if path[: len(known)] == known:
            return _descend(value, path[len(known) :])
        if known[: len(path)] == path:
            *above, last = known[len(path) :]
            inner: Any = parts
            for step in above:
                inner = inner.setdefault(step, {})
            inner[last] = value
    return _restore_lists(parts) if parts else ABSENT


def _descend(value: object, steps: KeyPath) -> object:
    for step in steps:
        parts = dict(enumerate(value)) if isinstance(value, list) else value
        if not isinstance(parts, dict) or step not in parts:
            return ABSENT
        value = parts[step]
    return value


def _restore_lists(value: object) -> object:
    if not isinstance(value, dict) or not value:
        return value
    restored = {step: _restore_lists(part) for step, part in value.items()}
    return list(restored.values()) if all(isinstance(step, int) for step in restored) else restored
