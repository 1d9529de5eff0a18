"""The arguments of tools: their JSON schemas, and the check of what a model sends."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any

from app_framework.errors import UserError, did_you_mean, near_matches

KINDS: Mapping[str, tuple[type, str]] = {
    "string": (str, "a text"),
    "array": (list, "a list of texts"),
    "object": (dict, "an object"),
    "integer": (int, "an integer"),
}


class ArgumentsError(UserError):
    """Raised when the arguments of a tool are wrong."""

    code = "INVALID_REQUEST"


def tool(name: str, text: str, properties: Mapping[str, Any], required: Sequence[str] = ()) -> Mapping[str, Any]:
    """Return the description of a tool that only reads."""
    schema = {"type": "object", "properties": properties, "required": list(required), "additionalProperties": False}
    return {"name": name, "description": text, "inputSchema": schema, "annotations": {"readOnlyHint": True}}


def checked(schema: Mapping[str, Any], arguments: Mapping[str, Any]) -> Mapping[str, Any]:
    """Return the arguments if they fit a schema.

    >>> schema = tool("t", "", {"limit": {"type": "integer", "minimum": 1, "maximum": 9}})["inputSchema"]
    >>> checked(schema, {"limit": 3})
    {'limit': 3}

    Raises:
        ArgumentsError: an argument is unknown, missing, or has the wrong type.
    """
    known = schema["properties"]
    for name, value in arguments.items():
        if name not in known:
            near = did_you_mean(near_matches(name, known))
            raise ArgumentsError(f"there is no argument {name!r}, but {', '.join(known)}. {near}".rstrip())
        kind, text = KINDS[known[name]["type"]]
        is_list_of_texts = not isinstance(value, list) or all(isinstance(item, str) for item in value)
        if not isinstance(value, kind) or isinstance(value, bool) or not is_list_of_texts:
            raise ArgumentsError(f"`{name}` is {text}.")
        if value not in known[name].get("enum", [value]):
            raise ArgumentsError(f"`{name}` is {' or '.join(known[name]['enum'])}.")
        if isinstance(value, int) and not known[name]["minimum"] <= value <= known[name]["maximum"]:
            raise ArgumentsError(f"`{name}` is from {known[name]['minimum']} to {known[name]['maximum']}.")
    if missing := [name for name in schema["required"] if name not in arguments]:
        raise ArgumentsError(f"`{'`, `'.join(missing)}` must be given.")
    return arguments
