"""Adds the other spellings of keys to the JSON Schema: dotted, in snake_case and in camelCase.

Each is a pattern that refers to the nested key, so editors check and describe it, but only suggest the nested one.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import Any
from urllib.parse import quote

Schema = dict[str, Any]  # Any: the values of a JSON Schema are JSON


def add_spellings(root: Schema) -> None:
    """Let each section of a schema accept the keys that `shape.Canonical` accepts there."""
    _Speller(root).spell(root, "#")


class _Speller:
    def __init__(self, root: Schema) -> None:
        self._definitions: Schema = root["definitions"]
        self._keys: dict[str, dict[str, str]] = {}

    def spell(self, schema: Schema, pointer: str) -> dict[str, str]:
        """Add the patterns to a schema and its parts. Return the pointers of all keys below it, by their patterns."""
        found: dict[str, str] = {}
        for member, place in self._list_members(schema, pointer):
            if place not in self._keys:
                self._keys[place] = {}  # a model may contain itself
                self._keys[place] = self._spell_member(member, place)
            found |= self._keys[place]
        return found

    def _spell_member(self, schema: Schema, pointer: str) -> dict[str, str]:
        if self._is_model(schema.get("items")):
            self.spell(schema["items"], f"{pointer}/items")
        keys: dict[str, str] = {}
        children = [
            (_write_pattern(name), child, f"{pointer}/properties/{quote(name.replace('~', '~0').replace('/', '~1'))}")
            for name, child in schema.get("properties", {}).items()
        ]
        if self._is_model(values := schema.get("additionalProperties")):
            children.append(("[^.]+", values, f"{pointer}/additionalProperties"))
        elif values and not children:  # such keys are names, also if they have dots
            return {".+": f"{pointer}/additionalProperties"}
        for pattern, child, place in children:
            keys[pattern] = place
            keys |= {rf"{pattern}\.{below}": target for below, target in self.spell(child, place).items()}
        for pattern, place in keys.items():
            if pattern != "[^.]+" and pattern not in schema.get("properties", ()):
                schema.setdefault("patternProperties", {})[f"^{pattern}$"] = {"$ref": place}
        return keys

    def _is_model(self, schema: object) -> bool:
        members = self._list_members(schema, "") if isinstance(schema, dict) else ()
        return any(place.startswith("#") and "properties" in member for member, place in members)

    def _list_members(self, schema: Schema, pointer: str) -> Iterator[tuple[Schema, str]]:
        """Yield the schemas behind references and unions, with their pointers."""
        if "$ref" in schema:
            yield from self._list_members(self._definitions[schema["$ref"].rpartition("/")[2]], schema["$ref"])
        elif union := next((keyword for keyword in ("anyOf", "allOf") if keyword in schema), None):
            for position, member in enumerate(schema[union]):
                yield from self._list_members(member, f"{pointer}/{union}/{position}")
        else:
            yield schema, pointer


def _write_pattern(key: str) -> str:
    """Return the pattern for the spellings of one key.

    >>> _write_pattern("show-details")
    'show([-_]d|D)etails'
    """
    first, *words = key.split("-")
    rest = (f"([-_]{re.escape(word[:1])}|{re.escape(word[:1].upper())}){re.escape(word[1:])}" for word in words)
    return re.escape(first) + "".join(rest)
