"""Answers as the return types of routes, and as fields of pydantic models."""

from __future__ import annotations

from typing import Any

from app_framework._internal.text.json_values import DocumentAnswer, encode_answer


class JsonAnswer(DocumentAnswer):
    """Base of answers that pydantic writes as their document. Only pydantic calls these methods."""

    @classmethod
    def __get_pydantic_core_schema__(cls, source: object, handler: object) -> Any:
        from pydantic_core import core_schema

        write = core_schema.plain_serializer_function_ser_schema(encode_answer)
        return core_schema.is_instance_schema(cls, serialization=write)

    @classmethod
    def __get_pydantic_json_schema__(cls, schema: object, handler: object) -> dict[str, Any]:
        fields = {
            "cube": {"type": "string"},
            "columns": {"type": "array", "items": {"type": "object"}},
            "rows": {"type": "array", "items": {"type": "array", "items": {}}},
            "versions": {"type": "object", "additionalProperties": {"type": "integer"}},
            "partial": {"type": "boolean"},
        }
        return {"type": "object", "description": "The answer of a cube.", "properties": fields, "required": [*fields]}

    @property
    def __pydantic_serializer__(self) -> Any:
        """The serializer that pydantic looks for where the annotation is `Any`."""
        from pydantic_core import SchemaSerializer

        return SchemaSerializer(self.__get_pydantic_core_schema__(None, None))
