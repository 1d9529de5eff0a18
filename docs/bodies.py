"""The fields of request bodies, read from the schemas of an OpenAPI document."""

from __future__ import annotations

import json
from collections.abc import Iterator, Mapping
from typing import Any

Schema = Mapping[str, Any]

BOUNDS = {
    "default": "Default `{}`.",
    "minimum": "At least {}.",
    "maximum": "At most {}.",
    "maxItems": "At most {} items.",
    "maxLength": "At most {} characters.",
}


class Schemas:
    """Describes schemas, and remembers the named ones that it has linked to."""

    def __init__(self, named: Mapping[str, Schema]) -> None:
        self._named = named
        self._linked: list[str] = []

    def resolve(self, schema: Schema) -> Schema:
        """Return a schema with the content of the one that it refers to."""
        own = {key: value for key, value in schema.items() if key != "$ref"}
        return {**self._named[_name(schema)], **own} if "$ref" in schema else schema

    def describe_type(self, schema: Schema) -> str:
        """Return the type of a value in words, with links to named types."""
        if "$ref" in schema:
            if (name := _name(schema)) not in self._linked:
                self._linked.append(name)
            return f"[{name}](#{name.lower()})"
        if choices := schema.get("anyOf") or schema.get("oneOf"):
            return " or ".join(dict.fromkeys(map(self.describe_type, choices)))
        if "enum" in schema or "const" in schema:
            return " or ".join(f"`{json.dumps(each)}`" for each in schema.get("enum") or [schema["const"]])
        for key, container in (("items", "array"), ("additionalProperties", "map")):
            if isinstance(inner := schema.get(key), Mapping) and inner:
                content = self.describe_type(inner)
                return f"{container} of ({content})" if " or " in content else f"{container} of {content}"
        kind = schema.get("type", "any")
        return kind if isinstance(kind, str) else " or ".join(kind)

    def list_fields(self, schema: Schema, prefix: str = "") -> Iterator[tuple[str, str, str]]:
        """Yield the name, type and description of each field, including those of nested objects without a name."""
        for name, field in schema.get("properties", {}).items():
            notes = ["Required."] if name in schema.get("required", ()) else []
            notes.append(self.resolve(field).get("description", "").partition("\n\n")[0])
            notes += [
                text.format(json.dumps(field[key]).removesuffix(".0"))
                for key, text in BOUNDS.items()
                if field.get(key) not in (None, "", [], {})
            ]
            yield f"`{prefix}{name}`", self.describe_type(field), " ".join(notes)
            yield from self.list_fields(field, f"{prefix}{name}.")

    def list_linked(self) -> Iterator[tuple[str, Schema]]:
        """Yield the named types that have a link, including those that get one during the iteration."""
        for name in self._linked:
            yield name, self._named[name]


def _name(reference: Schema) -> str:
    return str(reference["$ref"].rpartition("/")[2])
