"""Finds the fields of a message whose values do not survive the way through JSON."""

from __future__ import annotations

import dataclasses
from collections import defaultdict, deque
from collections.abc import Iterable, Mapping
from contextlib import suppress
from datetime import datetime
from typing import Any, get_args, get_origin, get_type_hints

from pydantic import BaseModel, Secret, SecretBytes, SecretStr, TypeAdapter
from pydantic_core import SchemaValidator

_SECRETS = (Secret, SecretStr, SecretBytes)
_PLAIN = frozenset({str, int, bool, bytes, type(None)})


class RoundTrip:
    """Reads the JSON that a type writes, and compares the result with the original.

    Attributes:
        validator: that of the type, which also reads each field under its `serialization_alias`.
        json_names: the names in JSON, by class and field.
        written_fields: those that are not excluded, each with whether it has a default, by class.
    """

    def __init__(self, adapter: TypeAdapter[Any]) -> None:
        adapter.rebuild()
        self.validator = adapter.validator
        self.json_names: dict[tuple[type, str], str] = {}
        self.written_fields: dict[type, dict[str, bool]] = defaultdict(dict)
        self._excluded: dict[type, set[str]] = defaultdict(set)
        self._has_new_aliases = False
        schema = self._copy_schema(adapter.core_schema, dict)
        if self._has_new_aliases:
            with suppress(TypeError):  # an older pydantic cannot do this, so `publish` refuses such fields
                self.validator = SchemaValidator(schema, _use_prebuilt=False)

    def find_change(self, sent: Any, read: Any) -> list[str] | None:
        """Return the path to the first value that has changed, or None. Excluded fields do not count."""
        pairs: Iterable[tuple[object, object, object]]
        if isinstance(sent, BaseModel) or dataclasses.is_dataclass(sent):
            if type(sent) is not type(read) and _find_origin(sent) is not _find_origin(read):
                return []
            excluded = self._excluded.get(type(read), ())
            before = _read_fields(sent)
            after = _read_fields(read)
            pairs = [(name, value, after.get(name, ...)) for name, value in before.items() if name not in excluded]
        elif isinstance(sent, Mapping) and isinstance(read, Mapping):
            if (sent.keys() ^ read.keys()) - self._excluded[dict]:
                return []
            pairs = (("*", sent[key], read[key]) for key in sent if key in read)  # keys are data, and errors are logged
        elif any(isinstance(sent, kind) and isinstance(read, kind) for kind in (list, tuple, deque)):
            if len(sent) != len(read):
                return []
            pairs = zip(range(len(sent)), sent, read, strict=True)
        else:
            return None if _is_equal(sent, read) else []
        for name, one, other in pairs:
            if not (type(one) in _PLAIN and one == other) and (path := self.find_change(one, other)) is not None:
                return [str(name), *path]
        return None

    def _copy_schema(self, node: Any, owner: type, name: str = "") -> Any:
        if type(node) in (list, tuple):
            return type(node)(self._copy_schema(item, owner) for item in node)
        if type(node) is not dict:
            return node
        kind = node.get("type")
        if kind in ("model", "dataclass", "typed-dict"):
            owner = dict if kind == "typed-dict" else node.get("cls", owner)
        copy = {key: self._copy_schema(value, owner, key) for key, value in node.items()}
        if kind in ("model-field", "dataclass-field", "typed-dict-field"):
            self._read_field(copy, owner, node.get("name", name))
        return copy

    def _read_field(self, field: dict[str, Any], owner: type, name: str) -> None:
        if field.get("serialization_exclude") or field.get("serialization_exclude_if"):
            self._excluded[owner].add(name)
        written = self.json_names[owner, name] = field.get("serialization_alias", name)
        if not field.get("serialization_exclude"):
            self.written_fields[owner][written] = field["schema"]["type"] == "default"
        if written not in (name, read := field.get("validation_alias", name)):
            paths: list[Any]
            if isinstance(read, str):
                paths = [[read]]
            elif isinstance(read[0], list):
                paths = read
            else:
                paths = [read]
            field["validation_alias"] = [[written], *paths]
            self._has_new_aliases = True


def read_field_types(cls: type) -> dict[str, Any]:
    """Return the types of the fields of a class, as far as they can be resolved."""
    if hasattr(cls, "__pydantic_fields__"):
        return {name: field.annotation for name, field in cls.__pydantic_fields__.items()}
    try:
        return get_type_hints(cls)
    except NameError, TypeError:
        return {}


def contains_secret(hint: Any, seen: set[int]) -> bool:
    """Return whether a type has a secret at any depth. `seen` collects the ids of the classes and aliases."""
    origin = get_origin(hint) or hint
    inner = list(get_args(hint))
    if isinstance(origin, type) and issubclass(origin, _SECRETS):
        return True
    if id(origin) not in seen:
        seen.add(id(origin))
        inner += read_field_types(origin).values() if isinstance(origin, type) else ()
        inner += [getattr(origin, name) for name in ("__value__", "__supertype__") if hasattr(origin, name)]
    return any(contains_secret(argument, seen) for argument in inner)


def _find_origin(value: object) -> object:
    return getattr(value, "__pydantic_generic_metadata__", {}).get("origin") or type(value)


def _read_fields(value: Any) -> dict[str, Any]:
    if isinstance(value, BaseModel):
        values = vars(value)
        return {name: values.get(name) for name in value.__pydantic_fields__} | (value.__pydantic_extra__ or {})
    return {field.name: getattr(value, field.name, None) for field in dataclasses.fields(value)}


def _is_equal(sent: Any, read: Any) -> bool:
    try:
        if sent == read or (sent != sent and read != read):  # the latter is NaN
            return True
    except TypeError, ValueError, ArithmeticError:  # such as arrays, which compare element by element
        return repr(sent) == repr(read)
    if isinstance(sent, datetime) and isinstance(read, datetime):  # in a repeated hour, `==` is false across zones
        return sent.isoformat() == read.isoformat()
    has_no_equality = type(sent) is type(read) and sent.__eq__(read) is NotImplemented
    return has_no_equality and hasattr(sent, "__dict__") and vars(sent) == vars(read)
