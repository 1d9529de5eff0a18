"""Filters, and queries in an address, as the API documentation describes them for any kind of data."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Annotated, Any, TypeAliasType, TypedDict

from pydantic import BaseModel

from app_framework.web.api_docs.openapi import TEXT, about

Scalar = str | float | bool | None
Not = TypedDict("Not", {"not": Any})
"""All members but these."""
Range = TypedDict(
    "Range",
    {
        "from": Annotated[Scalar, about("The first member.")],
        "above": Annotated[Scalar, about("Instead of `from`: a bound that is left out itself.")],
        "to": Annotated[Scalar, about("The last member.")],
        "below": Annotated[Scalar, about("Instead of `to`: a bound that is left out itself.")],
    },
    total=False,
)


class Prefix(TypedDict):
    """Members that begin with a text."""

    prefix: str


class Contains(TypedDict):
    """Texts that contain this one, ignoring case."""

    contains: str


class Relative(TypedDict):
    """Days counted from today: `last 7 days`, `this month`, `last complete week`, `year to date`."""

    relative: str


class MemberPath(TypedDict):
    """Members below others: one list for each, from coarse to fine."""

    path: list[list[Scalar]]


class HasMembers(TypedDict, total=False):
    """For a level with `through`: facts by all the members that they have."""

    all: Annotated[list[Scalar], about("The members that a fact must have.")]
    none: Annotated[list[Scalar], about("The members that it must not have.")]


Filter = TypeAliasType(
    "Filter", Scalar | list[Scalar] | Not | Range | Prefix | Contains | Relative | MemberPath | HasMembers
)
Filters = dict[str, Filter]
LIST_FORM = "In an address, names have commas between them."
JSON_FORM = "In an address, it is JSON."
SHORT_FORM = "In an address, it is JSON, or short: `{0}.NAME=VALUE`."


def describe_parameters(query: type[BaseModel], forms: Mapping[str, str]) -> list[dict[str, Any]]:
    """Return the parameters of an address with a query. `forms` say how values are written there."""
    return [
        {
            "name": (name := field.alias or key),
            "in": "query",
            "schema": TEXT,
            "description": f"{field.description} {forms.get(name, '')}".strip(),
        }
        for key, field in query.model_fields.items()
    ]
