"""Lets the engine read large files of JSON Lines directly, which is several times faster than converting them.

The engine does not keep the digits of numbers, and ignores names that it does not expect. So the first lines propose
a shape, and a regular expression finds the lines that differ from it. Those extend the shape. A file that the engine
might read differently from `json_rows.py` is converted like any other. A list of objects is copied as lines first.
"""

# ruff: noqa: S608 - names are quoted, texts are literals

from __future__ import annotations

import json
import re
from collections.abc import Collection, Iterable, Iterator, Sequence
from dataclasses import dataclass, field, replace
from graphlib import CycleError, TopologicalSorter
from itertools import islice, pairwise
from pathlib import Path

from app_framework._internal.tabular.errors import DatabaseError
from app_framework._internal.tabular.quoting import literal, literal_or_null, quote
from app_framework._internal.tabular.sessions import Session
from app_framework.files.encoding import UTF_8, TextForm
from app_framework.files.parsing.csv_layout import column_name
from app_framework.files.parsing.flattening import SAMPLE_OBJECTS, Flattener, KeyPath
from app_framework.files.parsing.json_list import copy_as_lines
from app_framework.files.parsing.json_rows import JsonNumber
from app_framework.files.parsing.text_file import FILE_NUMBER, ROW, TextFile, literal_path, select_by_file
from app_framework.files.source_file import SourceFile

BYTES_MIN = 1 << 18
"""The size below which converting a file takes less time than checking it."""
LINE_CHARS_MAX = 1 << 20
PATTERN_CHARS_MAX = 200_000
MISFITS_MAX = 1_000
ROUNDS_MAX = 6

_HEX = "[0-9a-fA-F]"
_ESCAPE = rf'["\\/bfnrt]|u(?:[0-9a-ce-fA-CE-F]{_HEX}|[dD][0-7]|[dD][89abAB]{_HEX}{{2}}\\u[dD][c-fC-F]){_HEX}{{2}}'
_SCALARS = {
    "text": rf'"(?:[^"\\\x00-\x1f]|\\(?:{_ESCAPE}))*"',
    "boolean": "true|false",
    "number": "0|-?[1-9][0-9]{0,14}",
    "big": "-?[1-9][0-9]{15,17}",
    "fraction": r"-?(?:0|[1-9][0-9]{0,8})\.[0-9]{1,6}",
    "long": r"-?(?:0|[1-9][0-9]{0,14})(?:\.[0-9]+(?:e[-+][0-9]{2})?|e[-+][0-9]{2})",
}
_FRACTION = re.compile(_SCALARS["fraction"])
_SPACE = r"[ \t]*"
_COMMA = f"{_SPACE},{_SPACE}"
_LONG_NUMBERS = r"[ \t:,\[-]([0-9.]{17,}(?:e[-+][0-9]+)?)"


class _IrregularError(Exception):
    """Raised for a line that the engine might read differently."""


@dataclass(frozen=True, slots=True)
class JsonLinesFile(TextFile):
    """A file with an object on each line."""

    structure: tuple[tuple[str, str], ...] = ()  # the names in its objects, with their types for the engine
    places: tuple[KeyPath, ...] = ()  # the place of each column in the objects

    def rows(
        self,
        nulls: Sequence[str],
        *,
        numbered: bool = False,
        with_blank: bool = False,
        beside: Sequence[Path] = (),
        file_numbers: Sequence[int] = (),
    ) -> str:
        """Return a query for the rows as texts, as `TextFile.rows` does. Every object is a row."""
        del nulls, with_blank
        paths = ", ".join(literal_path(path) for path in (self.path, *beside))
        declared = ", ".join(f"{literal(name)}: {literal(kind)}" for name, kind in self.structure)
        read = f"read_json([{paths}], format = 'newline_delimited', records = true, columns = {{{declared}}}"
        chosen = [f"row_number() OVER () AS {quote(ROW)}"] if numbered else []
        chosen += [
            f'"#line".{".".join(map(quote, place))} AS {quote(name)}'
            for place, name in zip(self.places, self.names, strict=True)
        ]
        chosen += [f"{literal_or_null(value)} AS {quote(name)}" for name, value in self.folder.items()]
        if file_numbers:
            chosen.append(f"{select_by_file(file_numbers)} AS {quote(FILE_NUMBER)}")
        return f'SELECT {", ".join(chosen)} FROM {read}, hive_partitioning = false) AS "#line"'


@dataclass(slots=True)
class _Shape:
    """The values in one place of all objects."""

    kinds: set[str] = field(default_factory=set)  # keys of `_SCALARS`
    members: dict[str, _Shape] | None = None  # the values in objects, if there are any
    items: _Shape | None = None  # the values in lists, if there are any
    neighbours: set[tuple[str, str]] = field(default_factory=set)  # the names that follow each other in objects

    def learn(self, value: object) -> None:
        """Extend the shape by a value."""
        if isinstance(value, dict):
            self.members = {} if self.members is None else self.members
            self.neighbours.update(pairwise(value))
            for key, item in value.items():
                if key not in self.members:
                    self.members[key] = _Shape()
                self.members[key].learn(item)
        elif isinstance(value, list):
            self.items = self.items or _Shape()
            for item in value:
                self.items.learn(item)
        elif value is not None:
            self.kinds.add(_kind(value))

    def shapes(self) -> Iterator[_Shape]:
        """Yield this shape and all inside it."""
        yield self
        for child in (*(self.members or {}).values(), *([self.items] if self.items else [])):
            yield from child.shapes()

    def sort_names(self) -> list[str] | None:
        """Return the names in the order that all objects follow; None if there is no such order."""
        sorter = TopologicalSorter[str](dict.fromkeys(self.members or (), ()))
        for before, after in sorted(self.neighbours):
            sorter.add(after, before)
        try:
            return [*sorter.static_order()]
        except CycleError:
            return None

    def pattern(self, *, may_repeat_names: bool = False) -> str:
        """Return the regular expression of the values.

        The engine refuses a repeated name or takes its first value, and Python takes the last one. A fixed order
        of the names excludes that.
        """
        choices = ["null", *(_SCALARS[kind] for kind in sorted(self.kinds))]
        if self.members is not None:
            members = {
                key: f"(?:{_write_key_pattern(key)}){_SPACE}:{_SPACE}{member.pattern()}"
                for key, member in self.members.items()
            }
            if may_repeat_names:
                inside = _write_list_pattern("|".join(members.values()))
            elif (names := self.sort_names()) is not None:
                inside = _write_subset_pattern([members[name] for name in names])
            else:
                raise _IrregularError
            choices.append(rf"\{{{_SPACE}{inside}\}}")
        if self.items is not None:
            choices.append(rf"\[{_SPACE}{_write_list_pattern(self.items.pattern())}\]")
        pattern = f"(?:{'|'.join(choices)})"
        if len(pattern) > PATTERN_CHARS_MAX:
            raise _IrregularError
        return pattern

    def check(self, *, is_column: bool) -> None:
        """Check that the engine gives the same values as the conversion."""
        keys = [column_name(key).casefold() for key in self.members or ()]
        has_fractions = not self.kinds.isdisjoint({"fraction", "long"})
        forms = bool(self.kinds) + (self.members is not None) + (self.items is not None)
        loses_digits = (has_fractions and self.kinds & {"text", "boolean", "big"}) or (
            "big" in self.kinds and not is_column
        )
        if forms > 1 or loses_digits or "" in keys or len(set(keys)) < len(keys) or self.members == {}:
            raise _IrregularError


@dataclass(frozen=True, slots=True)
class JsonLines:
    """A file that the engine reads directly."""

    text: JsonLinesFile
    kinds: dict[str, frozenset[str]]  # as `write_objects` returns them
    types: dict[str, str]  # the types of the columns whose values need no further check


def json_lines(
    cursor: Session, source: SourceFile, form: TextForm, copy: Path, *, flatten: bool, texts: Collection[str]
) -> JsonLines | None:
    """Return a file as the engine reads it, or None if it has to be converted.

    Args:
        cursor: the cursor of the engine.
        source: the file.
        form: its encoding.
        copy: a new file for the objects of a list.
        flatten: whether the values of nested objects become columns.
        texts: the columns that are declared as texts, in lower case. Their numbers keep all digits.
    """
    if not form.encoding.startswith(UTF_8) or source.path.stat().st_size < BYTES_MIN:
        return None
    if copy_as_lines(source.path, copy):
        lines = _check_lines(cursor, replace(source, path=copy), TextForm(UTF_8, "\n"), flatten, texts)
        if lines is not None:
            return lines
    copy.unlink(missing_ok=True)
    return _check_lines(cursor, source, form, flatten, texts) if form.encoding == UTF_8 and form.line_end else None


def _check_lines(
    cursor: Session, source: SourceFile, form: TextForm, flatten: bool, texts: Collection[str]
) -> JsonLines | None:
    try:
        with source.path.open(encoding=UTF_8) as file:
            first = [*_read_objects(islice(iter(lambda: file.readline(LINE_CHARS_MAX), ""), SAMPLE_OBJECTS))]
        if len(first) < 2:  # a single object may have the rows inside
            return None
        shape = _Shape()
        flattener = Flattener(first) if flatten else None
        places = dict[KeyPath, None]()
        objects = first
        tried = ""
        for _ in range(ROUNDS_MAX):
            for item in objects:
                shape.learn(item)
                places.update(dict.fromkeys(_places(item, (), flattener)))
            if tried and len(objects) < MISFITS_MAX:
                return _describe_lines(source, form, shape, places, flattener, texts)
            if tried == (tried := _write_misfit_query(source.path, form, shape)):
                break
            objects = [*_read_objects(str(line) for (line,) in cursor.rows(tried))]
    except _IrregularError, ValueError, RecursionError, DatabaseError:
        return None
    return None


def _read_objects(lines: Iterable[str]) -> Iterator[dict[str, object]]:
    decoder = json.JSONDecoder(
        parse_float=JsonNumber, parse_int=_parse_integer, parse_constant=_refuse, object_pairs_hook=_build_object
    )
    for line in lines:
        if line.strip(" \t\r\n"):
            item = decoder.decode(line)
            if not isinstance(item, dict):
                raise _IrregularError
            yield item


def _build_object(pairs: Sequence[tuple[str, object]]) -> dict[str, object]:
    if len(item := dict(pairs)) < len(pairs):
        raise _IrregularError
    return item


def _parse_integer(text: str) -> int:
    return int(text) if len(text.lstrip("-")) <= 18 else _refuse(text)


def _refuse(_: str) -> int:
    raise _IrregularError


def _kind(value: object) -> str:
    if isinstance(value, JsonNumber):
        if _FRACTION.fullmatch(value):
            return "fraction"
        digits, _, power = value.lower().lstrip("-").partition("e")
        if len(power.lstrip("+-")) > 2 or (len(digits) > 16 and repr(float(value)) != value):
            raise _IrregularError  # a double does not have its digits
        return "long"
    if isinstance(value, bool):
        return "boolean"
    if isinstance(value, int):
        return "number" if abs(value) < 10**15 else "big"
    str(value).encode()  # fails for half of a surrogate pair
    return "text"


def _places(item: dict[str, object], path: KeyPath, flattener: Flattener | None) -> Iterator[KeyPath]:
    """Yield the places of the values in an object that are columns."""
    for key, value in item.items():
        if flattener is not None and isinstance(value, dict) and flattener.opens((*path, key)):
            yield from _places(value, (*path, key), flattener)
        else:
            yield (*path, key)


def _write_misfit_query(path: Path, form: TextForm, shape: _Shape) -> str:
    """Return the query for some lines that do not have a shape, or that have numbers with too many digits."""
    has_order = shape.sort_names() is not None
    pattern = shape.pattern(may_repeat_names=not has_order) + _SPACE
    fits = f"regexp_full_match(line, {literal(pattern)}) AND NOT starts_with(line, 'null')"
    if not has_order:
        fits = f"CASE WHEN {fits} THEN list_unique(json_keys(line)) = len(json_keys(line)) ELSE false END"
    if any("long" in nested.kinds for nested in shape.shapes()):
        is_exact = "NOT contains(n, '.') OR coalesce(CAST(TRY_CAST(n AS DOUBLE) AS VARCHAR) = n, false)"
        every = f"list_filter(regexp_extract_all(line, {literal(_LONG_NUMBERS)}, 1), lambda n: NOT ({is_exact})) = []"
        # Most lines are the same when the engine writes them again, which is faster to check.
        is_same = "replace(CAST(json(line) AS VARCHAR), ' ', '') = replace(replace(line, ' ', ''), chr(9), '')"
        fits = f"CASE WHEN NOT ({fits}) THEN false WHEN {is_same} THEN true ELSE {every} END"
    lines = TextFile("", path, ("line",), "\x01", "", form.line_end).rows(())
    return f"SELECT line FROM ({lines}) WHERE NOT ({fits}) LIMIT {MISFITS_MAX}"


def _describe_lines(
    source: SourceFile,
    form: TextForm,
    shape: _Shape,
    places: Iterable[KeyPath],
    flattener: Flattener | None,
    texts: Collection[str],
) -> JsonLines:
    def is_opened(path: KeyPath, member: _Shape) -> bool:
        return member.members is not None and (not path or (flattener is not None and flattener.opens(path)))

    found: dict[KeyPath, _Shape] = {}

    def structure(path: KeyPath, parent: _Shape) -> list[tuple[str, str]]:
        parent.check(is_column=False)
        members = []
        for key, member in (parent.members or {}).items():
            if is_opened((*path, key), member):
                inner = ", ".join(f"{quote(name)} {kind}" for name, kind in structure((*path, key), member))
                members.append((key, f"STRUCT({inner})"))
                continue
            for inside in member.shapes():
                inside.check(is_column=inside is member)
            found[*path, key] = member
            members.append((key, "VARCHAR"))
        return members

    declared = tuple(structure((), shape))
    columns = {flattener.name(place) if flattener else place[0]: place for place in places if place in found}
    kinds = {name: _kinds(found[place]) for name, place in columns.items()}
    has_digits = any(
        found_kinds & {"fraction", "nested"} and column_name(name).casefold() in texts
        for name, found_kinds in kinds.items()
    )
    if has_digits or len({name.casefold() for name in columns}) < len(found):
        raise _IrregularError
    text = JsonLinesFile(
        source.name,
        source.path,
        tuple(columns),
        quote="",
        line_end=form.line_end,
        folder=source.folder,
        structure=declared,
        places=tuple(columns.values()),
    )
    return JsonLines(text, kinds, {name: kind for name, place in columns.items() if (kind := _type(found[place]))})


def _kinds(shape: _Shape) -> frozenset[str]:
    if shape.members is not None or shape.items is not None:
        return frozenset({"nested"})
    kinds = {"big": ["number"], "fraction": ["number", "fraction"], "long": ["number", "fraction"]}
    return frozenset(kind for own_kind in shape.kinds for kind in kinds.get(own_kind, [own_kind]))


def _type(shape: _Shape) -> str:
    """Return the type of a column whose shape proves it, otherwise an empty text."""
    if shape.items is not None:
        return "varchar[]" if shape.items.kinds == {"text"} else ""
    types = {"number": "bigint", "fraction number": "double", "boolean": "boolean"}
    return types.get(" ".join(sorted(_kinds(shape))), "")


def _write_list_pattern(item: str) -> str:
    return f"(?:(?:{item})(?:{_COMMA}(?:{item}))*{_SPACE})?" if item else ""


def _write_subset_pattern(items: Sequence[str]) -> str:
    """Return the regular expression of any of some items, in their order and with commas between them."""
    if not items:
        return ""
    pattern = items[0]
    for item in items[1:]:
        pattern = f"(?:{pattern}(?:{_COMMA}{item})?|{item})"
    return f"(?:{pattern}{_SPACE})?"


def _write_key_pattern(key: str) -> str:
    """Return the regular expression of a name, with and without escaped accents."""
    texts = dict.fromkeys(json.dumps(key, ensure_ascii=escaped) for escaped in (True, False))
    return "|".join(re.sub(r"[\\.^$*+?()\[\]{}|]", r"\\\g<0>", text) for text in texts)
