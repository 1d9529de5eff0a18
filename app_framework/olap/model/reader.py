"""Reading of cubes and catalogs from YAML into definitions. Errors are collected with their paths.

Consequences of an error are not reported: with `mesures:` the cube does not also lack its measures. Values with the
wrong shape are reported and left out.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import replace

from app_framework.database.engine.zone_rules import is_time_zone
from app_framework.database.errors import ModelProblem
from app_framework.errors import near_matches
from app_framework.olap.model.aggregation import AGGREGATIONS, FORMULA, Aggregation, Aggregations
from app_framework.olap.model.calendar import PARTS, STANDARD
from app_framework.olap.model.definition import (
    AggregatesDefinition,
    CatalogDefinition,
    ConfigurationPath,
    CubeDefinition,
    DimensionDefinition,
    ElementsDefinition,
    HierarchyDefinition,
    LevelDefinition,
    MeasureDefinition,
    ModelDefinition,
    OrderDefinition,
    TreeDefinition,
    WholeDefinition,
)
from app_framework.olap.model.language import EACH, FORMS, SIGNS, Form
from app_framework.olap.model.tree import DEPTH_MAX

TEXTS = ("caption", "description")
"""The keys that every part of a model may have."""


class ShapeReader:
    """Reads mappings, texts and flags.

    Attributes:
        problems: all problems so far. Readers of one model share the list.
    """

    def __init__(self, problems: list[ModelProblem]) -> None:
        self.problems = problems

    def entries(self, entries: Mapping[str, object], key: str, path: ConfigurationPath) -> dict[str, object]:
        """Return the entries of the mapping under a key, or none if the key is absent."""
        value = entries.get(key)
        if value is None:
            return {}
        if not isinstance(value, Mapping):
            self.add((*path, key), "INVALID_SHAPE", f"`{key}` maps names to their definitions.")
            return {}
        return {str(name): body for name, body in value.items()}

    def mapping(self, value: object, path: ConfigurationPath, what: str, known: Sequence[str]) -> dict[str, object]:
        """Return the entries of a mapping with known keys."""
        if not isinstance(value, Mapping):
            self.add(path, "INVALID_SHAPE", f"{what} is a mapping with the keys {', '.join(known)}.")
            return {}
        self.refuse_keys(value, known, path, what)
        return {str(key): body for key, body in value.items() if key in known}

    def refuse_keys(self, value: Iterable[object], known: Sequence[str], path: ConfigurationPath, what: str) -> None:
        """Report every unknown key."""
        for key in value:
            if key not in known:
                is_section = key in ("data-cube", "query-cube")  # other products set these on the cube
                near = (f"distribution.{key}s",) if is_section else _suggest_keys(str(key), known)
                self.add((*path, str(key)), "UNKNOWN_KEY", f"{what} has no key {str(key)!r}.", near, of_key=True)

    def text(self, entries: Mapping[str, object], key: str, path: ConfigurationPath) -> str | None:
        """Return the text under a key, None if there is none."""
        value = entries.get(key)
        if value is None or isinstance(value, str):
            return value
        self.add((*path, key), "INVALID_SHAPE", f"`{key}` is a text.")
        return None

    def flag(self, entries: Mapping[str, object], key: str, path: ConfigurationPath, *, default: bool = False) -> bool:
        """Return the boolean under a key."""
        value = entries.get(key, default)
        if isinstance(value, bool):
            return value
        self.add((*path, key), "INVALID_SHAPE", f"`{key}` is true or false.")
        return default

    def add(
        self,
        path: ConfigurationPath,
        code: str,
        message: str,
        near: tuple[str, ...] = (),
        *,
        of_key: bool = False,
        word: str = "",
    ) -> None:
        """Add a problem."""
        self.problems.append(ModelProblem(path, code, message, near, of_key, word))


def lacks(document: object, key: str) -> bool:
    """Return whether a mapping lacks a required key. A misspelling of the key counts as the key."""
    if not isinstance(document, Mapping) or document.get(key) not in (None, "", {}, []):
        return False
    return not any(near_matches(str(other), (key,)) for other in document if other != key)


def has_parts(cube: object) -> bool:
    """Return whether the document of a cube has `parts`."""
    return isinstance(cube, Mapping) and "parts" in cube


def declares_parts(schemas: object) -> bool:
    """Return whether the section ``schemas`` has a cube with `parts`, without reading all of it."""
    documents = schemas.values() if isinstance(schemas, Mapping) else ()
    listed = (document.get("cubes") for document in documents if isinstance(document, Mapping))
    return any(has_parts(cube) for cubes in listed if isinstance(cubes, Mapping) for cube in cubes.values())


CUBE_KEYS = (
    "auto", "dimensions", "measures", "aggregates", "calendars", "aliases", "time-zone", "trends", *TEXTS,
)  # fmt: skip


def read_model(
    schemas: Mapping[str, object], catalogs: Mapping[str, object], aggregations: Aggregations = AGGREGATIONS
) -> ModelDefinition:
    """Return the cubes and catalogs that the sections ``schemas`` and ``catalogs`` declare."""
    reader = ModelReader(aggregations)
    cubes = [
        cube
        for name, document in schemas.items()
        for cube in reader.schema(str(name), document, ("schemas", str(name)))
    ]
    named = [reader.catalog(str(name), document, ("catalogs", str(name))) for name, document in catalogs.items()]
    return ModelDefinition(tuple(cubes), tuple(filter(None, named)), tuple(reader.problems), tuple(reader.wholes))


class ModelReader(ShapeReader):
    """Reads parts of a model. Parts with the wrong shape are left out and reported as problems.

    Attributes:
        wholes: the cubes with `parts` so far.
    """

    def __init__(self, aggregations: Aggregations = AGGREGATIONS) -> None:
        super().__init__([])
        self.wholes: list[WholeDefinition] = []
        self._measures = MeasureReader(self.problems, aggregations)
        self._dimensions = DimensionReader(self.problems)

    def schema(self, name: str, document: object, path: ConfigurationPath) -> list[CubeDefinition]:
        """Return the cubes of a schema, with the parts in the place of a cube that has some."""
        entries = self.mapping(document, path, "a schema", ("base", "cubes", *TEXTS))
        base = self.text(entries, "base", path)
        cubes = entries.get("cubes") or {}
        has_only_wholes = isinstance(cubes, Mapping) and cubes and all(map(has_parts, cubes.values()))
        if lacks(document, "base") and not has_only_wholes:
            self.add(path, "BASE_REQUIRED", f"schema {name!r} needs `base`, the table its cubes count.", of_key=True)
        elif base and has_only_wholes:
            text = f"no cube of schema {name!r} counts this table, because each part has its own `base`. Remove it."
            self.add((*path, "base"), "CONFLICTING_KEYS", text, of_key=True)
        if not isinstance(cubes, Mapping):
            self.add((*path, "cubes"), "INVALID_SHAPE", "`cubes` maps names to cubes.")
            return []
        for cube in cubes:
            if "/" in str(cube):
                text = f"a cube cannot be called {str(cube)!r}: its name is a part of URLs, without `/`."
                self.add((*path, "cubes", str(cube)), "INVALID_NAME", text, of_key=True)
        read: list[CubeDefinition] = []
        for cube_name, body in cubes.items():
            place = (*path, "cubes", str(cube_name))
            if has_parts(body):
                from app_framework.olap.model.parts_reader import PartsReader  # few models have any

                whole, parts = PartsReader(self.problems, self.cube).read(str(cube_name), body, place, name)
                self.wholes.append(whole)
                read += parts
            elif (cube := self.cube(str(cube_name), body, base or "", place, (*path, "base"), name)) and base:
                read.append(cube)
        return read

    def cube(
        self,
        name: str,
        document: object,
        base: str,
        path: ConfigurationPath,
        base_path: ConfigurationPath,
        schema: str | None = None,
    ) -> CubeDefinition | None:
        """Return a cube, None if the document is neither a mapping nor `auto`."""
        if document == "auto":
            document = {"auto": True}
        if not isinstance(document, Mapping):
            text = f"a cube is `auto`, or a mapping with the keys {', '.join(CUBE_KEYS)}."
            self.add(path, "INVALID_SHAPE", text)
            return None
        entries = self.mapping(document, path, "a cube", CUBE_KEYS)
        dimensions = self.entries(entries, "dimensions", path)
        measures = self.entries(entries, "measures", path)
        auto = self.flag(entries, "auto", path)
        if lacks(document, "measures") and not auto:
            text = f"cube {name!r} has no measures. Write some, or `auto: true` to derive them from the columns."
            self.add(path, "MEASURE_REQUIRED", text, of_key=True)
        read = {key: self._measures.measure(key, value, (*path, "measures", key)) for key, value in measures.items()}
        return CubeDefinition(
            name,
            base,
            tuple(
                self._dimensions.dimension(key, value, (*path, "dimensions", key)) for key, value in dimensions.items()
            ),
            tuple(measure for measure in read.values() if measure is not None),
            path,
            base_path,
            schema,
            self.text(entries, "caption", path),
            self.text(entries, "description", path),
            frozenset(name for name, measure in read.items() if measure is None),
            auto,
            self._aggregates(entries, (*path, "aggregates")),
            self._read_calendars(entries, (*path, "calendars")),
            tuple(self._read_aliases(entries, path).items()),
            self._read_time_zone(entries, path),
            self.flag(entries, "trends", path, default=True),
        )

    def _read_aliases(self, entries: Mapping[str, object], path: ConfigurationPath) -> dict[str, tuple[str, ...]]:
        aliases = {}
        for alias, value in self.entries(entries, "aliases", path).items():
            names = tuple(value) if isinstance(value, list | tuple) else (value,)
            if names and all(isinstance(name, str) for name in names):
                aliases[alias] = names
            else:
                text = "an alias has the name of a level or a measure, or a list with one of each."
                self.add((*path, "aliases", alias), "INVALID_SHAPE", text)
        return aliases

    def _read_time_zone(self, entries: Mapping[str, object], path: ConfigurationPath) -> str:
        zone = self.text(entries, "time-zone", path)
        if zone is None or is_time_zone(zone):
            return zone or ""
        text = f"there is no time zone {zone!r}; write one such as Europe/Vienna."
        self.add((*path, "time-zone"), "INVALID_SHAPE", text)
        return ""

    def _read_calendars(self, entries: Mapping[str, object], path: ConfigurationPath) -> tuple[str, ...] | None:
        value = entries.get("calendars")
        if isinstance(value, list | tuple) and all(isinstance(name, str) for name in value):
            return tuple(value)
        if value is not None:
            self.add(path, "INVALID_SHAPE", "`calendars` is a list of tables: `[days]`, or `[]` for none.")
        return None

    def _aggregates(self, entries: Mapping[str, object], path: ConfigurationPath) -> AggregatesDefinition:
        value = entries.get("aggregates", "auto")
        if value in ("auto", "none"):
            return AggregatesDefinition(path, automatic=value == "auto")
        lists = value if isinstance(value, list | tuple) else ()
        levels = tuple(tuple(names) for names in lists if isinstance(names, list | tuple) and names)
        if (
            not lists
            or len(levels) < len(lists)
            or not all(isinstance(name, str) for names in levels for name in names)
        ):
            text = "`aggregates` is `auto`, `none`, or a list of lists of levels: `[[month, shop], [item]]`."
            self.add(path, "INVALID_SHAPE", text)
            return AggregatesDefinition(path)
        return AggregatesDefinition(path, automatic=False, levels=levels)

    def catalog(self, name: str, document: object, path: ConfigurationPath) -> CatalogDefinition | None:
        """Return a catalog."""
        entries = self.mapping(document, path, "a catalog", ("cubes",))
        cubes = entries.get("cubes", "all")
        if cubes == "all":
            return CatalogDefinition(name, None, path)
        if isinstance(cubes, Sequence) and not isinstance(cubes, str) and all(isinstance(c, str) for c in cubes):
            return CatalogDefinition(name, tuple(cubes), path)
        self.add((*path, "cubes"), "INVALID_SHAPE", "`cubes` is `all` or a list of cube names.")
        return None


_COLUMN = re.compile(r'(?:[^\W\d]\w*|"[^"]+")(?:\.(?:[^\W\d]\w*|"[^"]+"))*')
_SHOWN = ("format", "visible", *TEXTS)
_TREE_NEEDS = {
    "tree": "the reference to its table",
    "parent": "the column with the key of the parent",
    "levels": "the number of its levels, or their names",
}


class DimensionReader(ShapeReader):
    """Reads dimensions. Parts with the wrong shape are left out and reported as problems."""

    def dimension(self, name: str, document: object, path: ConfigurationPath) -> DimensionDefinition:
        """Read a dimension. A list of levels is short for one hierarchy with the name of the dimension."""
        if isinstance(document, Mapping) and "hierarchies" in document:
            entries = self.mapping(document, path, "a dimension with `hierarchies`", ("hierarchies", *TEXTS))
            found = self.entries(entries, "hierarchies", path)
            if not found and not entries["hierarchies"]:
                self.add(path, "LEVELS_REQUIRED", f"dimension {name!r} has no hierarchies.", of_key=True)
            hierarchies = tuple(
                self._hierarchy(key, value, name, (*path, "hierarchies", key)) for key, value in found.items()
            )
            texts = self.text(entries, "caption", path), self.text(entries, "description", path)
            return DimensionDefinition(name, hierarchies, path, *texts)
        if isinstance(document, Mapping) and "elements" in document:
            return DimensionDefinition(name, (), path, elements=self._read_elements(document, path))
        if isinstance(document, Mapping) and document.keys().isdisjoint(("levels", "date", "tree", "parent")):
            self.refuse_keys(
                document, ("hierarchies", "levels", "date", "tree", "through", "elements", *TEXTS), path, "a dimension"
            )
            if all(lacks(document, key) for key in ("levels", "hierarchies", "date", "tree", "elements")):
                text = f"dimension {name!r} needs `levels`, `date` or `hierarchies`."
                self.add(path, "LEVELS_REQUIRED", text, of_key=True)
            return DimensionDefinition(name, (), path)
        hierarchy = self._hierarchy(name, document, name, path)
        return DimensionDefinition(name, (hierarchy,), path, hierarchy.caption, hierarchy.description)

    def _read_elements(self, document: Mapping[object, object], path: ConfigurationPath) -> ElementsDefinition | None:
        entries = self.mapping(document, path, "a dimension with `elements`", ("elements", "folder", "visible", *TEXTS))
        of = document["elements"]
        if not isinstance(of, str) or not of.strip():
            self.add((*path, "elements"), "INVALID_SHAPE", "`elements` names a measure that is an array.")
            return None
        caption, description, folder = (self.text(entries, key, path) for key in (*TEXTS, "folder"))
        return ElementsDefinition(of, caption, description, folder, self.flag(entries, "visible", path, default=True))

    def _hierarchy(self, name: str, document: object, dimension: str, path: ConfigurationPath) -> HierarchyDefinition:
        if not isinstance(document, Mapping):
            if document is None or document == []:
                text = f"hierarchy {dimension}.{name} needs levels: a list of columns, `levels`, or `date`."
                self.add(path, "LEVELS_REQUIRED", text, of_key=True)
                return HierarchyDefinition(name, (), path)
            return HierarchyDefinition(name, self._levels(document, path), path)
        if "tree" in document or "parent" in document:
            return self._tree(name, document, path)
        known = ("levels", "date", "through", "slicing", "default", "folder", "visible", *TEXTS)
        entries = self.mapping(document, path, "a hierarchy", known)
        if lacks(document, "levels") and lacks(document, "date"):
            text = f"hierarchy {dimension}.{name} needs `levels` or `date`."
            self.add(path, "LEVELS_REQUIRED", text, of_key=True)
        slicing = self.flag(entries, "slicing", path)
        if "default" in entries and not slicing:
            self.add((*path, "default"), "NOT_SLICING", "only a slicing hierarchy has a default member.", of_key=True)
        date = self.read_date(entries, path)
        levels = self._levels_of(entries, date, path)
        through = self.text(entries, "through", path)
        if through is not None and not self._check_bridge(entries, levels, path):
            levels = ()
        return HierarchyDefinition(
            name,
            levels,
            path,
            slicing,
            entries.get("default"),
            self.text(entries, "caption", path),
            self.text(entries, "description", path),
            self.text(entries, "folder", path),
            self.flag(entries, "visible", path, default=True),
            date,
            through=through,
            has_many=through is not None,
        )

    def _check_bridge(
        self, entries: Mapping[str, object], levels: Sequence[LevelDefinition], path: ConfigurationPath
    ) -> bool:
        """Return whether a hierarchy with `through` has only levels that are columns, and report it otherwise."""
        if conflicting := [key for key in ("date", "slicing") if entries.get(key)]:
            text = f"a row has several members of a hierarchy with `through`, so it cannot have `{conflicting[0]}`."
            self.add((*path, conflicting[0]), "INVALID_BRIDGE", text, of_key=True)
            return False
        if any(level.of or level.part or not _COLUMN.fullmatch(level.text) for level in levels):
            text = "a level with `through` is a column of that table, or of one that it refers to: `levels: [tag]`."
            self.add((*path, "levels"), "INVALID_BRIDGE", text)
            return False
        for order in (level.order for level in levels if level.order and level.order.by):
            self.add(order.path, "INVALID_BRIDGE", "a level with `through` has no sort key. List its first members.")
            return False
        return True

    def read_date(self, entries: Mapping[str, object], path: ConfigurationPath) -> str | None:
        """Return the column or expression under `date`, None if there is none."""
        return self.text(entries, "date", path)

    def _tree(self, name: str, document: Mapping[object, object], path: ConfigurationPath) -> HierarchyDefinition:
        """Read a hierarchy whose levels are the depths of a table in which each row names its parent."""
        known = len(self.problems)
        entries = self.mapping(
            document, path, "a tree", (*_TREE_NEEDS, "key", "name", "sign", "order", "folder", *_SHOWN[1:])
        )
        for needed, meaning in _TREE_NEEDS.items():
            if lacks(document, needed):
                self.add(path, "INVALID_TREE", f"tree {name!r} needs `{needed}`: {meaning}.", of_key=True)
        texts = (self.text(entries, option, path) for option in ("tree", "key", "parent", "name", "sign"))
        reference, key, parent, members, sign = texts
        order = self._order(entries["order"], (*path, "order")) if "order" in entries else None
        if order is not None and order.members:
            self.add(order.path, "INVALID_SHAPE", "siblings are sorted with `{by: column}` or `{descending: true}`.")
        caption = self.text(entries, "caption", path)
        named = self._name_depths(name, caption or name, entries.get("levels"), (*path, "levels"))
        levels = tuple(
            LevelDefinition(level, f"{members or 'key'} of {reference} at depth {depth}", (*path, "levels"), shown)
            for depth, (level, shown) in enumerate(named, 1)
        )
        is_right = len(self.problems) == known
        return HierarchyDefinition(
            name,
            levels if is_right else (),
            path,
            caption=caption,
            description=self.text(entries, "description", path),
            folder=self.text(entries, "folder", path),
            visible=self.flag(entries, "visible", path, default=True),
            tree=TreeDefinition(reference or "", parent or "", members, sign, order, key) if is_right else None,
        )

    def _name_depths(
        self, tree: str, caption: str, levels: object, path: ConfigurationPath
    ) -> list[tuple[str, str | None]]:
        """Return the names and captions of the levels of a tree, given their number or their names."""
        if isinstance(levels, int) and not isinstance(levels, bool) and 0 < levels <= DEPTH_MAX:
            stem = "_".join(tree.lower().split())
            return [(f"{stem}_{depth}", f"{caption} {depth}") for depth in range(1, levels + 1)]
        names = levels if isinstance(levels, list | tuple) else ()
        if not 0 < len(names) <= DEPTH_MAX or not all(isinstance(name, str) for name in names):
            if levels not in (None, "", {}, []):
                text = f"`levels` of a tree is a number from 1 to {DEPTH_MAX}, or a list with a name for each level."
                self.add(path, "INVALID_SHAPE", text)
        elif len({tree, *names}) <= len(names):
            self.add(path, "DUPLICATE_LEVEL", f"tree {tree!r} and each of its levels need a name of their own.")
        return [(str(name), None) for name in names]

    def _levels_of(
        self, entries: Mapping[str, object], date: str | None, path: ConfigurationPath
    ) -> tuple[LevelDefinition, ...]:
        """Read the levels of a hierarchy. A date hierarchy without levels gets those of its date."""
        levels = entries.get("levels")
        if date is None:
            return () if "date" in entries or levels is None else self._levels(levels, (*path, "levels"))
        if levels is None:
            return tuple(PARTS[name].level(name, date, (*path, "date")) for name in STANDARD)
        return self._levels(levels, (*path, "levels"), date)

    def _levels(
        self, document: object, path: ConfigurationPath, date: str | None = None
    ) -> tuple[LevelDefinition, ...]:
        if isinstance(document, str):
            document = [document]
        if isinstance(document, Mapping):
            read = [self._level(str(name), body, (*path, str(name)), date) for name, body in document.items()]
        elif isinstance(document, Sequence):
            read = [self._listed_level(item, (*path, position), date) for position, item in enumerate(document)]
        else:
            self.add(path, "INVALID_SHAPE", "levels are a list of columns, or map names to expressions.")
            return ()
        return tuple(level for level in read if level is not None)

    def _listed_level(self, item: object, path: ConfigurationPath, date: str | None) -> LevelDefinition | None:
        if isinstance(item, Mapping) and len(item) == 1:
            ((name, body),) = item.items()
            return self._level(str(name), body, (*path, str(name)), date)
        if not isinstance(item, str) or not item.strip():
            self.add(path, "INVALID_SHAPE", "a level is a column, or `name: expression`.")
            return None
        if date is not None:
            return self._part(item.strip(), item.strip(), date, path)
        if not _COLUMN.fullmatch(item.strip()):
            self.add(
                path, "NAME_REQUIRED", f"a level by an expression needs a name: write `name: {item}` or {{name: …}}."
            )
            return None
        name = re.findall(r'"[^"]+"|\w+', item)[-1].strip('"')
        return LevelDefinition(name, item.strip(), path)

    def _level(self, name: str, body: object, path: ConfigurationPath, date: str | None) -> LevelDefinition | None:
        if isinstance(body, str):
            return LevelDefinition(name, body, path) if date is None else self._part(name, body, date, path)
        if isinstance(body, Mapping) and ("per" in body or "of" in body):
            return self._measured(name, body, path)
        sources = ("column", "expression", "part")
        entries = self.mapping(body, path, "a level", (*sources, "order", *_SHOWN))
        written = [key for key in sources if key in entries]
        if date is None and written == ["column", "part"]:
            return self._read_stored_part(name, entries, path)
        if len(written) != 1:
            if written or (isinstance(body, Mapping) and all(lacks(body, key) for key in sources)):
                choice = "`column` and `expression`" if date is None else "`part`, `column` and `expression`"
                self.add(path, "INVALID_SHAPE", f"level {name!r} needs one of {choice}.", of_key=True)
            return None
        text = self.text(entries, written[0], path)
        place = (*path, written[0])
        if text is None:
            return None
        part = written[0] == "part"
        level = self._part(name, text, date, place) if part else LevelDefinition(name, text, place)
        return level and self._shown(level, entries, path)

    def _read_stored_part(
        self, name: str, entries: Mapping[str, object], path: ConfigurationPath
    ) -> LevelDefinition | None:
        """Read a level whose column has a part of a date, such as a column of years."""
        column = self.text(entries, "column", path)
        part = self.text(entries, "part", path)
        if column is None or part is None:
            return None
        if part not in STANDARD:
            self.add((*path, "part"), "UNKNOWN_PART", f"the `part` of a column is one of: {', '.join(STANDARD)}.")
            return None
        return self._shown(LevelDefinition(name, column, (*path, "column"), part=part), entries, path)

    def _measured(self, name: str, body: object, path: ConfigurationPath) -> LevelDefinition | None:
        """Read a level whose members are the values of a measure."""
        entries = self.mapping(body, path, "a level from a measure", ("per", "of", "order", *_SHOWN))
        of = self.text(entries, "of", path)
        per = entries.get("per")
        levels = [per] if isinstance(per, str) else per
        if not of or not isinstance(levels, list | tuple) or not levels or not all(isinstance(n, str) for n in levels):
            text = f"level {name!r} from a measure needs both: `{{per: [customer], of: orders}}`."
            self.add(path, "INVALID_SHAPE", text, of_key=True)
            return None
        text = f"{of} per {', '.join(levels)}"
        return self._shown(LevelDefinition(name, text, path, of=of, per=tuple(levels)), entries, path)

    def _shown(self, level: LevelDefinition, entries: Mapping[str, object], path: ConfigurationPath) -> LevelDefinition:
        """Return a level with its order and the texts that people see."""
        order = self._order(entries["order"], (*path, "order")) if "order" in entries else None
        return replace(
            level,
            caption=self.text(entries, "caption", path) or level.caption,
            description=self.text(entries, "description", path),
            format=self.text(entries, "format", path),
            visible=self.flag(entries, "visible", path, default=True),
            order=order or level.order,
        )

    def _order(self, document: object, path: ConfigurationPath) -> OrderDefinition | None:
        """Read the order of members: a list of the first members, a sort key, or a direction."""
        if isinstance(document, Sequence) and not isinstance(document, str):
            return self._listed_order(document, path)
        if not isinstance(document, Mapping):
            text = "`order` is a list of members, `{by: column or expression}` or `{descending: true}`."
            self.add(path, "INVALID_SHAPE", text)
            return None
        entries = self.mapping(document, path, "an order", ("by", "descending"))
        by = self.text(entries, "by", path)
        return OrderDefinition(path, (), by, self.flag(entries, "descending", path))

    def _listed_order(self, members: Sequence[object], path: ConfigurationPath) -> OrderDefinition:
        for position, member in enumerate(members):
            if member is None:
                self.add((*path, position), "INVALID_MEMBER", "a missing member is always last; leave it out.")
            elif isinstance(member, Mapping | list):
                self.add((*path, position), "INVALID_MEMBER", "a member is a plain value.")
            elif member in members[:position]:
                self.add((*path, position), "DUPLICATE_MEMBER", f"{member!r} is listed twice.")
        return OrderDefinition(path, tuple(m for m in members if m is not None and not isinstance(m, Mapping | list)))

    def _part(self, name: str, word: str, date: str | None, path: ConfigurationPath) -> LevelDefinition | None:
        """Return the level for a part of a date, such as its month."""
        if date is None:
            text = "only a hierarchy with `date` has levels that are parts of it."
            self.add(path, "DATE_REQUIRED", text, of_key=True)
            return None
        part = PARTS.get(word)
        if part is None:
            near = near_matches(word, PARTS)
            known = "" if near else f"; there are: {', '.join(PARTS)}"
            self.add(path, "UNKNOWN_PART", f"a date has no part {word!r}{known}.", near, word=word)
            return None
        return part.level(name, date, path)


SHOWN = ("format", "folder", "visible", "better", *TEXTS)
"""The keys that every measure may have beside its computation."""
BETTER = ("higher", "lower")

_Options = dict[str, object]


class MeasureReader(ShapeReader):
    """Reads measures. Those with errors are left out, and their problems are kept."""

    def __init__(self, problems: list[ModelProblem], aggregations: Aggregations) -> None:
        super().__init__(problems)
        self._aggregations = aggregations

    def measure(self, name: str, document: object, path: ConfigurationPath) -> MeasureDefinition | None:
        """Return a measure, None if its shape is wrong."""
        if not isinstance(document, Mapping):
            self.add(path, "INVALID_SHAPE", f"measure {name!r} is written `{{sum: column}}` or `{{formula: …}}`.")
            return None
        if "mean" not in self._aggregations and "avg" not in document:  # the word of pandas and Polars
            document = {"avg" if key == "mean" else key: value for key, value in document.items()}
            document |= {"aggregate": "avg"} if document.get("aggregate") == "mean" else {}
        kind = self._kind(name, document, path)
        if kind is None:
            return None
        read = self._calculated(name, document, FORMS[kind], path) if kind in FORMS else None
        if kind not in FORMS:
            read = self._aggregated(name, document, kind, path)
        if read is None:
            return None
        argument, options = read
        each = str(options.pop(EACH, ""))
        return MeasureDefinition(
            name,
            kind,
            argument,
            (*path, kind),
            self.text(document, "caption", path),
            self.text(document, "format", path),
            self.text(document, "description", path),
            self.text(document, "folder", path),
            self.flag(document, "visible", path, default=True),
            options,
            document[kind] if callable(document[kind]) else None,
            each,
            better=self._read_better(document, path),
        )

    def _read_better(self, document: Mapping[str, object], path: ConfigurationPath) -> str | None:
        better = document.get("better")
        if better is None or better in BETTER:
            return None if better is None else str(better)
        self.add((*path, "better"), "INVALID_SHAPE", f"`better` is `higher` or `lower`, not {better!r}.")
        return None

    def _kind(self, name: str, document: Mapping[object, object], path: ConfigurationPath) -> str | None:
        """Return the key of a measure that selects its computation. There must be exactly one."""
        kinds = [*self._aggregations, FORMULA, *FORMS]
        written = [str(key) for key in document if key in kinds]
        # A key may also be an option of another one: `closing` has `per`.
        options = {option.name for key in written if key in FORMS for option in FORMS[key].options}
        written = [key for key in written if key not in options] or written
        if len(written) == 1:
            return written[0]
        if written:
            text = f"measure {name!r} computes one thing, not {' and '.join(written)}."
            self.add(path, "INVALID_SHAPE", text, of_key=True)
            return None
        options = {option for aggregation in self._aggregations.values() for option in aggregation.options}
        options |= {SIGNS, EACH, *(option.name for form in FORMS.values() for option in form.options)}
        extra = [str(key) for key in document if key not in (*SHOWN, *options)]
        if not extra:
            text = f"measure {name!r} does not say what it computes: {', '.join(kinds)}."
            self.add(path, "AGGREGATION_REQUIRED", text, of_key=True)
        for key in extra:
            near = near_matches(key, [*kinds, *SHOWN])
            self.add((*path, key), "UNKNOWN_AGGREGATION", f"there is no aggregation {key!r}.", near, of_key=True)
        return None

    def _calculated(
        self, name: str, document: Mapping[object, object], form: Form, path: ConfigurationPath
    ) -> tuple[str, _Options] | None:
        """Return the measure that a calculation reads and its options, None if some are missing or wrong."""
        known = [option.name for option in form.options]
        entries = self.mapping(document, path, "a measure", (form.key, *known, *SHOWN))
        misspelt = {near for key in document if key not in entries for near in near_matches(str(key), known)}
        earlier = len(self.problems)
        given: _Options = {}
        for key, shape, required in [
            (form.key, form.argument, True),
            *((option.name, option.shape, option.required and option.unless not in entries) for option in form.options),
        ]:
            value = entries.get(key)
            if value is not None and shape.accepts(value):
                given[key] = value
            elif value is not None:
                self.add((*path, key), "INVALID_SHAPE", f"`{key}` is {shape.words}.")
            elif required and key not in misspelt:
                self.add(path, "OPTION_REQUIRED", f"measure {name!r} needs `{key}`: {shape.words}.", of_key=True)
        if len(self.problems) > earlier or misspelt:
            return None
        argument = given.pop(form.measure)
        return _guess_import_path(argument) if callable(argument) else str(argument), given

    def _aggregated(
        self, name: str, document: Mapping[object, object], kind: str, path: ConfigurationPath
    ) -> tuple[str, _Options] | None:
        """Return the aggregated or computed expression, and its options."""
        aggregation = self._aggregations.get(kind)
        options = aggregation.options if aggregation else ()
        further = (*([SIGNS] * (kind == "sum")), *([EACH] if aggregation else []))
        entries = self.mapping(document, path, "a measure", (kind, *options, *further, *SHOWN))
        argument = self._argument(entries.get(kind), kind, aggregation, path)
        given = self._options(name, entries, aggregation, path) if aggregation else {}
        if argument is None or given is None:
            return None
        signs = self.text(entries, SIGNS, path)
        if signs is not None:
            given = {SIGNS: signs}
        if each := self.text(entries, EACH, path):
            given[EACH] = each
        return argument, given

    def _argument(
        self, written: object, kind: str, aggregation: Aggregation | None, path: ConfigurationPath
    ) -> str | None:
        """Return the aggregated expression. A list becomes a product, if the aggregation accepts lists."""
        least = aggregation.factors if aggregation else 1
        factors = written if least > 1 and isinstance(written, list) else [written]
        if len(factors) < least:
            text = f"`{kind}` takes a list of {least} columns or expressions or more, which are multiplied."
            self.add((*path, kind), "INVALID_SHAPE", text)
            return None
        texts = [str(factor) for factor in factors if _is_text(factor)]
        if len(texts) < len(factors):
            self.add((*path, kind), "INVALID_SHAPE", f"`{kind}` takes a column or an expression as text.")
            return None
        return aggregation.expression(texts) if aggregation else texts[0]

    def _options(
        self, name: str, entries: Mapping[str, object], aggregation: Aggregation, path: ConfigurationPath
    ) -> _Options | None:
        """Return the options of an aggregation, None if some are missing or wrong."""
        given: _Options = {}
        for key in aggregation.columns:
            value = entries.get(key)
            if _is_text(value):
                given[key] = str(value)
            elif value is None:
                text = f"measure {name!r} needs `{key}`: the column or expression that says which row is meant."
                self.add(path, "OPTION_REQUIRED", text, of_key=True)
            else:
                self.add((*path, key), "INVALID_SHAPE", f"`{key}` takes a column or an expression as text.")
        for key in aggregation.fractions:
            value = entries.get(key)
            if isinstance(value, int | float) and not isinstance(value, bool) and 0 <= value <= 1:
                given[key] = float(value)
            elif value is None:
                text = f"measure {name!r} needs `{key}`, a number from 0 to 1, such as 0.9."
                self.add(path, "OPTION_REQUIRED", text, of_key=True)
            else:
                self.add((*path, key), "INVALID_SHAPE", f"`{key}` is a number from 0 to 1.")
        return given if len(given) == len(aggregation.options) else None


def _guess_import_path(function: Callable[..., object]) -> str:
    """Return the import path that a function seems to have, even if it cannot be imported from there."""
    name = getattr(function, "__qualname__", type(function).__qualname__)
    return f"{getattr(function, '__module__', None) or type(function).__module__}:{name}"


def _is_text(value: object) -> bool:
    """Return whether a value from YAML can be an expression. Numbers such as ``1`` can."""
    return isinstance(value, str | int | float) and not isinstance(value, bool)


def _suggest_keys(key: str, known: Sequence[str]) -> tuple[str, ...]:
    from app_framework._internal.foreign_names import DATA_KEYS, find_advice  # only errors need it

    meant = find_advice(DATA_KEYS, key)
    return (meant,) if meant else near_matches(key, known)
