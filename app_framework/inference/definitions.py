"""Measures and levels that Python code adds to an inferred cube, or puts in the place of inferred ones."""

from __future__ import annotations

import re
from collections.abc import Mapping
from copy import deepcopy
from typing import Any

from app_framework._internal.tabular.quoting import quote
from app_framework.inference.corrections import CorrectionError, list_hierarchies
from app_framework.inference.model import InferredCube
from app_framework.olap.builder.row_formulas import split_formulas
from app_framework.olap.model.language import FORMS

REASON = "defined in Python"
EXPRESSION_CHARS_MAX = 100_000

Definitions = Mapping[str, Mapping[str, Any]]
_TOKEN = re.compile(r"""'[^']*'|(?i:\bAS\s+\w+|\bINTERVAL\s+\S+\s+\w+)|(?:"[^"]*"|[\w.])+(?:\s*\()?""")
"""Texts, types, units, paths and calls are matched as a whole, so that no part of them is taken for a level."""


def define_fields(inferred: InferredCube, definitions: Definitions) -> InferredCube:
    """Return a cube with some definitions. Those with an `expression` are levels, as in a query.

    Raises:
        CorrectionError: one would replace a part of a date or a tree.
    """
    cube = deepcopy(inferred)
    known = {level.name: level.text for level in inferred.definition.levels}
    sums = {
        alias: name
        for alias, names in inferred.aliases.items()
        for name in names
        if "sum" in inferred.measures.get(name, ()) and alias not in definitions
    }
    defined = {name: str(body["expression"]) for name, body in definitions.items() if "expression" in body}
    for name, part in split_formulas(definitions).items():
        if name != part.owner and (name in known or name in inferred.measures):
            raise CorrectionError(f"The formula of {part.owner!r} needs the name {name!r}. Call it something else.")
        body = dict(part.declaration)
        levels = _find_levels(cube, name) if name in known else None
        _release_aliases(cube, name, is_level=name in defined)
        if name in defined:
            cube.measures.pop(name, None)
            levels = _add_dimension(cube, name) if levels is None else levels
            levels[name] = body | {"expression": _expand_levels((name,), defined, known)}
        else:
            if levels is not None:
                del levels[name]
            cube.measures[name] = body if part.aggregate else _expand_sums(body, sums)
            cube.reasons["measures", name] = REASON
    _drop_empty_dimensions(cube)
    return cube


def _release_aliases(cube: InferredCube, name: str, *, is_level: bool) -> None:
    """Drop the aliases that a definition displaces, and those of a field of the other kind that it replaces."""
    is_measure = not is_level
    for alias, names in cube.aliases.items():
        if alias == name:  # a query defines an alias of a measure, so no level can have its name either
            names[:] = [field_name for field_name in names if is_measure and field_name not in cube.measures]
        elif alias.casefold() == name.casefold():
            names[:] = [field_name for field_name in names if field_name not in cube.measures]
        elif name in names and (name in cube.measures) != is_measure:
            names.remove(name)


def _expand_sums(body: dict[str, Any], sums: Mapping[str, str]) -> dict[str, Any]:
    """Return a measure that reads sums by their names instead of their aliases.

    Averages are not replaced: `price * units` would look right, and be wrong.

    >>> _expand_sums({"formula": '"Net sales" / 2'}, {"Net sales": "Net_sales"})
    {'formula': '"Net_sales" / 2'}
    """

    def expand(token: re.Match[str]) -> str:
        return quote(sums[name]) if (name := token[0].strip('"')) in sums else token[0]

    if isinstance(body.get("formula"), str):
        return body | {"formula": _TOKEN.sub(expand, body["formula"])}
    keys = (form.measure for key, form in FORMS.items() if key in body)
    return body | {key: sums[body[key]] for key in keys if str(body.get(key)) in sums}


def _find_levels(cube: InferredCube, name: str) -> dict[str, Any]:
    """Return the levels of the hierarchy that has a level."""
    for dimension in cube.dimensions.values():
        for hierarchy in list_hierarchies(dimension).values():
            if not hierarchy.keys() & {"date", "tree"} and name in hierarchy["levels"]:
                levels: dict[str, Any] = hierarchy["levels"]
                return levels
    raise CorrectionError(f"{name!r} is a part of a date or a tree, and cannot be replaced. Choose another name.")


def _add_dimension(cube: InferredCube, name: str) -> dict[str, Any]:
    """Add a dimension, and return its levels."""
    while name.casefold() in map(str.casefold, cube.dimensions):
        name += "_"
    levels: dict[str, Any] = {}
    cube.dimensions[name] = {"levels": levels}
    cube.reasons["dimensions", name] = REASON
    return levels


def _expand_levels(chain: tuple[str, ...], defined: Mapping[str, str], inferred: Mapping[str, str]) -> str:
    """Return the expression of the last level of a chain over columns, because a model's levels read no other levels.

    Within its own definition, a name keeps its earlier meaning.

    >>> _expand_levels(("decade",), {"decade": "year // 10 || ' year'"}, {"year": "year(day)"})
    "(year(day)) // 10 || ' year'"
    """

    def expand(token: re.Match[str]) -> str:
        name = token[0].strip('"')
        if name in defined and name not in chain:
            return f"({_expand_levels((*chain, name), defined, inferred)})"
        return f"({inferred[name]})" if inferred.get(name) and inferred[name].strip('"') != name else token[0]

    text = _TOKEN.sub(expand, defined[chain[-1]])
    if len(text) > EXPRESSION_CHARS_MAX:
        raise CorrectionError(
            f"With the levels that it reads, {chain[0]!r} exceeds {EXPRESSION_CHARS_MAX:,} characters."
        )
    return text


def _drop_empty_dimensions(cube: InferredCube) -> None:
    for name, dimension in [*cube.dimensions.items()]:
        remaining = {key: hierarchy for key, hierarchy in list_hierarchies(dimension).items() if hierarchy["levels"]}
        if not remaining:
            del cube.dimensions[name]
        elif "hierarchies" in dimension:
            dimension["hierarchies"] = remaining
