"""Queries and results of cubes in the API documentation. This module is loaded with the first request for it.

Queries are described by the classes that parse them: `app_framework.olap.CubeQuery` has the fields, their defaults, and
a sentence for each.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import MISSING, fields
from inspect import getdoc
from typing import Annotated, Any, Literal, NotRequired, TypedDict, get_type_hints

from pydantic import BaseModel, ConfigDict, Field, create_model

from app_framework import olap
from app_framework.olap.http import query_address
from app_framework.web.api_docs.openapi import TEXT, Problem, about
from app_framework.web.api_docs.query_schemas import (
    JSON_FORM,
    LIST_FORM,
    SHORT_FORM,
    Filters,
    Scalar,
    describe_parameters,
)

# -- queries -----------------------------------------------------------------------------------------------------------


class Sort(TypedDict):
    """One sort of the rows."""

    by: Annotated[str, about("A level or a measure of the query.")]
    descending: NotRequired[bool]


class Top(TypedDict):
    """The first detail rows of each combination of members, in the order of the result."""

    count: int
    per: list[str]


def _build_body_model(query: type, example: Mapping[str, Any], **types: Any) -> type[BaseModel]:
    """Return the model of the JSON from which a query is parsed.

    Args:
        query: a dataclass whose docstring describes its fields.
        example: the JSON of a query.
        **types: the types of fields that a query also accepts as values.
    """
    # Under `python -OO` there are no docstrings, and so no descriptions.
    text, _, arguments = (getdoc(query) or "").partition("Args:\n")
    descriptions = dict(re.findall(r"^    (\w+): (.+(?:\n {8}.+)*)", arguments, re.MULTILINE))
    hints = get_type_hints(query) | types
    made: dict[str, Any] = {}
    for field in fields(query):
        if field.init:
            default = field.default_factory() if field.default_factory is not MISSING else field.default
            description = " ".join(descriptions.get(field.name, "").split()).replace("``", "`").replace("None", "null")
            made[field.name] = (
                hints[field.name],
                Field(
                    ... if default is MISSING else default,
                    alias=field.name.replace("_", "-"),
                    description=description[:1].upper() + description[1:],
                ),
            )
    return create_model(
        query.__name__,
        __config__=ConfigDict(extra="forbid", json_schema_extra={"examples": [dict(example)]}),
        __doc__=text.partition("\n")[0],
        **made,
    )


CubeQuery = _build_body_model(
    olap.CubeQuery,
    {"measures": ["lines"], "levels": ["year"], "where": {"year": [1993, 1994]}},
    where=Filters,
    any=list[Filters],
    having=Filters,
    define=dict[str, dict[str, Any]],
    order=list[Sort],
    top=Top | None,
)
Drillthrough = _build_body_model(
    olap.Drillthrough,
    {"coordinates": {"year": 1993}, "limit": 100},
    coordinates=dict[str, Scalar],
    where=Filters,
    any=list[Filters],
    order=list[Sort],
)
Drillthrough = create_model(
    "Drillthrough",
    __base__=Drillthrough,
    __doc__=Drillthrough.__doc__,
    measure=(str | None, Field(None, description="Only the rows that pass the filters of this measure.")),
)
ProvenQuery = create_model(
    "ProvenQuery",
    __base__=CubeQuery,
    __doc__="A query with the cell of one number.",
    coordinates=(dict[str, Scalar], Field({}, description="The cell; an answer with a single one needs none.")),
)
BatchQuery = create_model(
    "BatchQuery", __base__=CubeQuery, __doc__="A query with its cube.", cube=(str, Field(description="The cube."))
)
BatchQueries = list[BatchQuery]  # type: ignore[valid-type]


def _add_captions(model: type[BaseModel]) -> type[BaseModel]:
    """Return the model of a request that can also be a download."""
    captions: Any = Field({}, description="Only for CSV and workbooks: the header's text for some columns.")
    return create_model(model.__name__, __base__=model, __doc__=model.__doc__, captions=(dict[str, str], captions))


CubeQuery = _add_captions(CubeQuery)
Drillthrough = _add_captions(Drillthrough)


CUBE_PARAMETERS = [
    *describe_parameters(
        CubeQuery,
        dict.fromkeys(query_address.LISTS, LIST_FORM)
        | dict.fromkeys(query_address.OBJECTS, JSON_FORM)
        | {name: SHORT_FORM.format(name) for name in query_address.FILTERS}
        | {"order": f"{LIST_FORM} A hyphen before a name is for descending."},
    ),
    {
        "name": query_address.FORMAT,
        "in": "query",
        "schema": TEXT,
        "description": "`json`, `csv`, `spreadsheet-csv`, `arrow` or `xlsx`. Without it, `Accept` decides.",
    },
]

# -- results -----------------------------------------------------------------------------------------------------------


class Column(TypedDict):
    """A column of a result."""

    name: str
    type: str


class CellColumn(Column):
    """A level or measure of a result."""

    role: Literal["level", "measure"]
    format: NotRequired[Annotated[str | None, about("Of every measure, and of levels that have one.")]]


class MissingNode(TypedDict):
    """A node whose data the result lacks, or cannot vouch for."""

    node: str
    members: Annotated[dict[str, list[Scalar]], about("The members whose rows this concerns, by level.")]
    reason: NotRequired[
        Annotated[
            Literal["misplaced", "refused", "differs", "behind", "left-out", "lost", "missed", "dropped"],
            about("Absent if the node does not respond."),
        ]
    ]
    moving: NotRequired[Annotated[bool, about("Of `misplaced`: the owner has these rows too, as during a move.")]]
    table: NotRequired[Annotated[str, about("Of `differs`, `behind`, `left-out` and `dropped`.")]]
    since: NotRequired[Annotated[str, about("Of `behind`: a time in ISO 8601.")]]
    source: NotRequired[Annotated[str, about("Of `left-out`: the collection or keyed table, in words.")]]
    count: NotRequired[Annotated[int, about("Of `left-out`: the number of documents or entries.")]]
    conflicts: NotRequired[Annotated[int, about("Of `left-out`: how many are in conflict. The others do not fit.")]]


class CellSet(TypedDict):
    """The result of a query. A value is a list for an array measure."""

    cube: str
    columns: list[CellColumn]
    rows: list[list[Scalar | list[float | None]]]
    grouping: Annotated[list[int], about("One number for each row; bit i is set where level i is rolled up.")]
    versions: Annotated[dict[str, int], about("The data version of each node that was read.")]
    partial: bool
    missing: NotRequired[Annotated[list[MissingNode], about("Of a partial answer.")]]
    periods: NotRequired[
        Annotated[
            list[dict[str, str]],
            about(
                "For each relative period: its `field`, its words in `relative`, and the days `as-of`, `from`, `to`."
            ),
        ]
    ]
    hints: NotRequired[
        Annotated[list[str], about("Sentences that keep a reader from misreading it, such as that it omits members.")]
    ]
    hintCodes: NotRequired[
        Annotated[list[dict[str, Any]], about("The `code` and the `parameters` of each hint, for translations.")]
    ]
    leftOut: NotRequired[
        Annotated[
            dict[str, int],
            about("For each table, the number of documents or entries that `missing` reports as left out."),
        ]
    ]
    elapsed_ms: float


class RowSet(TypedDict):
    """Rows of the base table."""

    cube: str
    columns: list[Column]
    count: Annotated[int, about("Number of rows that the cell counts, without the limit.")]
    partial: NotRequired[bool]
    missing: NotRequired[Annotated[list[MissingNode], about("Of a partial answer.")]]
    notices: NotRequired[Annotated[list[str], about("Of SQL: which measures are null in single rows.")]]
    versions: dict[str, int]
    rows: list[list[Scalar | list[float | None]]]


class Described(TypedDict):
    """A named part of a cube."""

    name: Annotated[str, about("Name in queries.")]
    caption: Annotated[str, about("Name for people; `name` unless the model sets it.")]
    description: str | None


class Shown(Described):
    """A part that browsers show."""

    visible: Annotated[bool, about("Whether browsers offer it. Queries can always use it.")]


class Level(Shown):
    """A step of a hierarchy."""

    full_name: Annotated[str, about("Dimension, hierarchy and level, which is never ambiguous.")]
    format: Annotated[str | None, about("Format for people, such as `%d.%m.%Y`.")]
    type: Annotated[str, about("`string`, `int64`, `decimal(38,2)`, `date`, `timestamp[UTC]`, …")]
    order: Annotated[str | None, about("Order of its members, if it is not that of the values: `by month`.")]
    expression: Annotated[str, about("The column or expression that it is made of.")]
    aliases: NotRequired[Annotated[list[str], about("Further names that queries may use.")]]
    calendar: NotRequired[Annotated[str, about("Of a level of time: where its members in the calendar come from.")]]
    many: NotRequired[Annotated[bool, about("Whether a fact may have several members, so that cells do not add up.")]]
    elements: NotRequired[Annotated[bool, about("Whether the members are positions, beside which arrays are numbers.")]]
    applications: NotRequired[
        Annotated[list[str], about("Of a query cube: those that have it, if fewer than its hierarchy.")]
    ]


class Hierarchy(Shown):
    """Levels from coarse to fine."""

    folder: Annotated[str | None, about("Folder in browsers; `/` separates nested folders.")]
    slicing: Annotated[bool, about("Whether its members are never added up.")]
    default: Annotated[Any, about("The member that queries read if they do not name a slicing hierarchy.")]
    levels: list[Level]
    tree: NotRequired[
        Annotated[bool, about("Whether its levels are the depths of a tree. Filters then name any node.")]
    ]
    applications: NotRequired[Annotated[list[str], about("Of a query cube: the applications that have it.")]]


class Dimension(Described):
    """A named group of hierarchies."""

    hierarchies: list[Hierarchy]


class Partial(TypedDict):
    """The way in which the results of several nodes become one."""

    form: Literal["mergeable", "detail-shipping", "sketch", "derived"]
    parts: NotRequired[Annotated[list[str], about("The values that a node sends.")]]


Exceptions = TypedDict("Exceptions", {"except": Annotated[list[str], about("The full names of the other levels.")]})
"""Cells may be added along most levels."""


class Measure(Shown):
    """A number that a cube computes."""

    folder: Annotated[str | None, about("Folder in browsers; `/` separates nested folders.")]
    format: Annotated[str | None, about("Format for people, such as `#,##0.00`.")]
    better: NotRequired[Annotated[Literal["higher", "lower"], about("The direction in which a change is good.")]]
    type: str
    kind: Annotated[str, about("`sum`, `count`, …, `formula`.")]
    expression: Annotated[str, about("The column, expression or formula that it is made of.")]
    partial: Partial
    adds_up: Annotated[bool | Exceptions, about("Whether its cells may be added along each level of the cube.")]
    aliases: NotRequired[Annotated[list[str], about("Further names that queries may use.")]]
    applications: NotRequired[Annotated[list[str], about("Of a query cube: the applications that have it.")]]


class AggregationTraits(TypedDict):
    """The traits of the aggregations that formulas can call, or that are the `kind` of a measure."""

    additive: Annotated[list[str], about("Those whose total is the sum of the cells.")]
    changed_by_repetition: Annotated[list[str], about("Those whose result may change if a join repeats a row.")]
    in_row_formulas: Annotated[dict[str, str], about("The aggregation of each function that a formula can call.")]


class Cube(Described):
    """The model of a cube."""

    kind: Literal["cube", "data cube", "query cube"]
    schema: Annotated[str | None, about("The schema that declares it.")]
    base: Annotated[str | None, about("The table whose rows it counts; null for a query cube.")]
    model: Annotated[str, about("Fingerprint of the model, which changes with it.")]
    dimensions: list[Dimension]
    measures: list[Measure]
    aggregations: NotRequired[AggregationTraits]
    idempotent: NotRequired[Annotated[bool, about("True if every write through it honours `Idempotency-Key`.")]]
    time_zone: NotRequired[Annotated[str, about("Time zone of queries that name none, if it is not UTC.")]]
    application: NotRequired[Annotated[str, about("Of a data cube.")]]
    state: NotRequired[Annotated[str, about("Of a data cube: `joined` or `stopped`.")]]
    placement: NotRequired[Annotated[dict[str, Any], about("Over a placed table: the nodes with each part.")]]
    applications: NotRequired[
        Annotated[
            list[dict[str, Any]],
            about("Of a query cube: each application with its distributing levels and data cubes."),
        ]
    ]


class CubeDescription(Cube):
    """The model of a cube, with its catalogs."""

    catalogs: list[str]


class Catalog(TypedDict):
    """A named group of cubes."""

    name: str
    cubes: list[Cube]


class Catalogs(TypedDict):
    """All cubes."""

    manager: str
    catalogs: list[Catalog]


BatchAnswers = list[CellSet | Problem]


class Members(TypedDict):
    """Members of a level, in their order."""

    cube: str
    level: str
    members: list[Scalar]
    partial: NotRequired[bool]
    missing: NotRequired[Annotated[list[MissingNode], about("Of a partial answer.")]]
