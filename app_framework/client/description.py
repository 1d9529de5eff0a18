"""Descriptions of cubes for people: names that can be completed, tables for terminals, trees for notebooks."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from html import escape
from itertools import islice
from typing import Any

from app_framework.client.text import one_line, text_table
from app_framework.errors import did_you_mean, near_matches

Document = Mapping[str, Any]

NARROWEST = 60
"""The characters that three columns of text always need."""

NODES_SHOWN = 5
LISTED_MAX = 200
"""The maximum number of measures or levels that a tree or a table shows. Lists of names have all of them."""


@dataclass(frozen=True, slots=True)
class LevelDescription:
    """A level as queries can name it.

    Args:
        name: the shortest name that no other level has, such as ``month`` or ``Calendar.month``.
        dimension: the name of the dimension; with the name of the hierarchy if that differs.
        document: the description from the node.
    """

    name: str
    dimension: str
    document: Document


class MeasureNames(list[str]):
    """The names of the measures of a cube. Each is an attribute, too: ``cube.measures.flights``.

    Args:
        cube: the name of the cube.
        names: the names of its measures.
    """

    def __init__(self, cube: str = "", names: Iterable[str] = ()) -> None:
        super().__init__(names)
        # Attributes of the object come before the methods of lists, so a measure can be called `count`.
        self.__dict__.update({name: name for name in self}, _cube=cube)

    def __getattr__(self, name: str) -> str:
        """Report a measure that does not exist, with similar names."""
        if name.startswith("_"):
            raise AttributeError(name)
        raise AttributeError(_explain_unknown(self._cube, "measure", name, self))


class LevelTypes(dict[str, str]):
    """The types of the levels of a cube by full name; a short name is found, too. Aliases are listed as well.

    ``cube.levels.month`` is the name to use in a query.

    Levels that are called like a method of dictionaries, such as ``items``, are not attributes.

    Args:
        cube: the name of the cube.
        levels: its levels.
    """

    def __init__(self, cube: str = "", levels: Sequence[LevelDescription] = ()) -> None:
        self._cube = cube
        self._full_names = {level.name: str(level.document["full_name"]) for level in levels}
        super().__init__({str(level.document["full_name"]): str(level.document["type"]) for level in levels})
        for level in (level.document for level in levels):
            for alias in level.get("aliases", ()):
                self._full_names[alias] = level["full_name"].removesuffix(level["name"]) + alias
                self[self._full_names[alias]] = level["type"]

    def __missing__(self, name: str) -> str:
        if name in self._full_names:
            return self[self._full_names[name]]
        raise KeyError(_explain_unknown(self._cube, "level", name, self._full_names))

    def __getattr__(self, name: str) -> str:
        """Return the name of a level for a query."""
        if name.startswith("_"):
            raise AttributeError(name)
        if name in self._full_names:
            return name
        raise AttributeError(_explain_unknown(self._cube, "level", name, self._full_names))

    def __dir__(self) -> list[str]:
        return [*super().__dir__(), *self._full_names]


def levels_of(cube: Document) -> list[LevelDescription]:
    """Return the levels of a cube, in the order of the model."""
    found = [
        (dimension["name"], hierarchy["name"], level)
        for dimension in cube["dimensions"]
        for hierarchy in dimension["hierarchies"]
        for level in hierarchy["levels"]
    ]
    uses = Counter(name for parts in found for name in _names(*parts))
    return [
        LevelDescription(
            next((name for name in _names(*parts) if uses[name] == 1), str(parts[2]["full_name"])),
            parts[0] if parts[0] == parts[1] else f"{parts[0]}.{parts[1]}",
            parts[2],
        )
        for parts in found
    ]


def cube_text(cube: Document, width: int | None = None) -> str:
    """Return the measures and levels of a cube as lines of text.

    Args:
        cube: the description from the node.
        width: the characters of a line.
    """
    groups = _group_fields(cube)
    rows = [part for parts in groups.values() for part in parts[:LISTED_MAX]]
    # Names and types have room at any width, so each row is one line.
    lines = iter(text_table(rows[0], rows[1:], width=width and max(width - 4, NARROWEST)).splitlines())
    text = [one_line(_title(cube))]
    for heading, parts in groups.items():
        text += [f"  {one_line(heading)}", *(f"    {line}" for line in islice(lines, min(len(parts), LISTED_MAX)))]
        if len(parts) > LISTED_MAX:
            text.append(f"    … {len(parts) - LISTED_MAX:,} more")
    times = [
        level for level in levels_of(cube) if level.document.get("calendar") and level.document.get("visible", True)
    ]
    # That a part of a date is a level of time goes without saying.
    if any(time.document["calendar"] in ("listed", "stored") for time in times):
        text.append(f"  Levels of time: {one_line(', '.join(time.name for time in times[:LISTED_MAX]))}")
    return "\n".join(text)


def cubes_text(cubes: Sequence[Document], width: int | None = None) -> str:
    """Return a table of cubes with the numbers of their measures and levels."""
    rows = [
        [cube["name"], str(len(cube["measures"])), str(len(levels_of(cube))), description_of(cube)] for cube in cubes
    ]
    return text_table(["CUBE", "MEASURES", "LEVELS", "DESCRIPTION"], rows, {1, 2}, width=width)


def cube_html(cube: Document, *, is_open: bool = True) -> str:
    """Return a cube as an HTML tree of its measures, dimensions and levels. All texts are escaped."""
    parts = [
        _branch(escape(heading), [_render_item(*part) for part in parts])
        for heading, parts in _group_fields(cube).items()
    ]
    return _branch(f"<b>{escape(_title(cube))}</b>", parts, is_open=is_open)


def cubes_html(title: str, cubes: Sequence[Document]) -> str:
    """Return several cubes as an HTML tree. All texts are escaped."""
    return _branch(escape(title), [cube_html(cube, is_open=False) for cube in cubes])


def cubes_in(catalogs: Document) -> list[Document]:
    """Return each cube of the catalogs once."""
    return [
        *{cube["name"]: cube for catalog in catalogs.get("catalogs", ()) for cube in catalog.get("cubes", ())}.values()
    ]


def _group_fields(cube: Document) -> dict[str, list[tuple[str, str, str]]]:
    """Return the visible measures, and the visible levels of each dimension, as name, type and description."""
    measures = [
        (measure["name"], measure["type"], description_of(measure))
        for measure in cube["measures"]
        if measure.get("visible", True)
    ]
    groups = {"Measures": measures}
    for level in levels_of(cube):
        if level.document.get("visible", True):
            part = level.name, str(level.document["type"]), description_of(level.document)
            groups.setdefault(f"Dimension {level.dimension}{_name_parts(cube, level)}", []).append(part)
    return groups


def _name_parts(cube: Document, level: LevelDescription) -> str:
    """Return the end of a heading that says which parts have a level; empty for a cube without `parts`."""
    if "parts" not in cube:
        return ""
    hierarchies = (hierarchy for dimension in cube["dimensions"] for hierarchy in dimension["hierarchies"])
    having = next(hierarchy for hierarchy in hierarchies if level.document in hierarchy["levels"]).get("applications")
    if not having:  # it comes from a measure
        return ""
    return ", in all parts" if len(having) == len(cube["parts"]) else f", in {', '.join(having)}"


def _names(dimension: str, hierarchy: str, level: Document) -> Iterator[str]:
    yield level["name"]
    yield f"{hierarchy}.{level['name']}"
    yield level["full_name"]


def _explain_unknown(cube: str, kind: str, name: str, known: Iterable[str]) -> str:
    hint = did_you_mean(near_matches(name, known))
    return f"cube {cube!r} has no {kind} {name!r}." + (f" {hint}?" if hint else "")


def _title(cube: Document) -> str:
    about = description_of(cube)
    return f"{cube['name']}: {about}" if about else str(cube["name"])


def description_of(part: Document) -> str:
    """Return caption and description, as far as they say more than the name, and for cubes over nodes their rows."""
    texts = (part.get("caption"), part.get("description"), _describe_rows(part))
    return ". ".join(dict.fromkeys(str(text) for text in texts if text and text != part["name"]))


def _describe_rows(part: Document) -> str:
    """Return whose rows a cube of a cluster counts, because two cubes often differ only in that."""
    if "parts" in part:
        return f"Parts: {', '.join(part['parts'])}"
    if part.get("kind") == "data cube":
        return "Rows of this node only"
    if part.get("kind") != "query cube":
        return ""
    cubes = [cube for application in part.get("applications", ()) for cube in application.get("data_cubes", ())]
    nodes = [*dict.fromkeys(str(cube["node"]) for cube in cubes)]
    more = f" and {len(nodes) - NODES_SHOWN:,} more" if len(nodes) > NODES_SHOWN else ""
    return f"Rows of {', '.join(nodes[:NODES_SHOWN])}{more}" if nodes else "Rows of other nodes"


def _branch(title: str, items: Sequence[str], *, is_open: bool = True) -> str:
    shown = "".join(f"<li>{item}</li>" for item in items[:LISTED_MAX])
    rest = f"<li>… {len(items) - LISTED_MAX:,} more</li>" if len(items) > LISTED_MAX else ""
    return f"<details{' open' if is_open else ''}><summary>{title}</summary><ul>{shown}{rest}</ul></details>"


def _render_item(name: str, kind: str, about: str) -> str:
    return f"<code>{escape(name)}</code> <small>{escape(kind)}</small>" + (f" {escape(about)}" if about else "")
