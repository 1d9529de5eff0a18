"""The keys of a cube model, read from the JSON Schema that editors get."""

from __future__ import annotations

from collections.abc import Iterator

from app_framework.olap.model.aggregation import AGGREGATIONS, FORMULA
from app_framework.olap.model.language import FORMS
from app_framework.olap.properties import OlapProperties
from docs.bodies import Schema

Row = tuple[str, ...]
Section = tuple[str, str, Row, list[Row]]
"""A heading, an introduction, the heads of a table, and its rows."""

_HEADS = ("key", "value", "description")
_TYPES = {"string": "text", "array": "list", "object": "map"}


def list_model_sections() -> Iterator[Section]:
    """Yield a section for each kind of object in a model."""
    root = OlapProperties.model_json_schema()["properties"]
    schema = root["schemas"]["additionalProperties"]
    catalog = root["catalogs"]["additionalProperties"]
    (cube,) = _list_forms(_read_entry(schema, "cubes"))
    part = _read_entry(cube, "parts")
    hierarchy, tree, dimension, elements = _list_forms(_read_entry(cube, "dimensions"))
    level, measured = _list_forms(hierarchy["properties"]["levels"]["anyOf"][-1]["additionalProperties"])
    (order,) = _list_forms(level["properties"]["order"])
    part_keys = ", ".join(f"`{key}`" for key in part["properties"])
    objects = [
        ("Schema", "`schemas.<name>`. Each schema has one base table.", schema),
        ("Catalog", "`catalogs.<name>`. Without any, one catalog has all cubes.", catalog),
        ("Cube", f"`schemas.<name>.cubes.<name>`, or `auto`. Each of `parts` takes {part_keys}.", cube),
        ("Dimension", "`dimensions.<name>` of a cube. With one hierarchy, write that hierarchy instead.", dimension),
        ("Hierarchy", "A dimension, or one of its `hierarchies`. A list stands for its `levels`.", hierarchy),
        ("Tree", "A hierarchy in which each row of a table names its parent.", tree),
        ("Elements", "A dimension over the positions of an array.", elements),
        ("Level", "One of `levels`. A text names a column, or a part of the hierarchy's `date`.", level),
        ("Level from a measure", "A level whose members are computed by a measure.", measured),
        ("Order", "The `order` of a level or a tree.", order),
    ]
    for heading, intro, each in objects:
        yield heading, intro, _HEADS, [_describe_key(each, key) for key in each["properties"]]
    yield from _list_measure_sections(_read_entry(cube, "measures"))


def _list_measure_sections(measure: Schema) -> Iterator[Section]:
    keys = measure["properties"]
    aggregations = [
        (*_describe_key(measure, name), ", ".join(f"`{key}`" for key in (*each.columns, *each.fractions)))
        for name, each in AGGREGATIONS.items()
    ]
    intro = "`measures.<name>` of a cube has one aggregation, which reads rows, or one calculation."
    yield "Aggregations", intro, (*_HEADS, "also needs"), aggregations

    calculations = [(*_describe_key(measure, FORMULA), "")]
    for name, form in FORMS.items():
        options = [
            f"**`{each.name}`**" if each.required and not each.unless else f"`{each.name}`" for each in form.options
        ]
        calculations.append((f"`{name}`", form.argument.words, keys[name]["description"], ", ".join(options)))
    yield (
        "Calculations",
        "A calculation reads other measures. Bold options are required.",
        (*_HEADS, "options"),
        calculations,
    )

    others = [_describe_key(measure, key) for key in keys if key not in {*AGGREGATIONS, *FORMS, FORMULA}]
    yield "Options of measures", "These keys stand beside an aggregation or a calculation.", _HEADS, others


def _read_entry(owner: Schema, key: str) -> Schema:
    """Return the schema of the entries of a map by name."""
    entry: Schema = owner["properties"][key]["additionalProperties"]
    return entry


def _list_forms(schema: Schema) -> list[Schema]:
    """Return the alternatives that have keys."""
    return [each for each in schema["anyOf"] if "properties" in each]


def _describe_key(owner: Schema, key: str) -> Row:
    schema = owner["properties"][key]
    value = " or ".join(dict.fromkeys(_list_values(schema))) or "anything"
    if key in owner.get("required", ()):
        value += ", required"
    return f"`{key}`", value, schema["description"]


def _list_values(schema: Schema) -> Iterator[str]:
    for each in schema.get("anyOf", ()):
        yield from _list_values(each)
    if "const" in schema:
        yield f"`{schema['const']}`"
    if "enum" in schema:
        yield ", ".join(f"`{each}`" for each in schema["enum"])
    types = schema.get("type", [])
    for name in [types] if isinstance(types, str) else types:
        yield _TYPES.get(name, name)
