"""The table of functions and operators in `postgres/signatures.txt`, and PostgreSQL's choice among its rows."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import cache, lru_cache

from app_framework.sql_endpoint.relations import FOLDER
from app_framework.sql_endpoint.typing.sql_types import (
    FLOATS,
    INTEGERS,
    TEXT,
    UNKNOWN,
    UNTYPED,
    SqlType,
    common_type,
    converts,
)

OPERATORS = {"concatenate": "||", "bitor": "|"}
"""The names in the table of the operators whose sign separates names there."""

_ROW = re.compile(r"(?P<names>[^(]+)\((?P<parameters>[^)]*)\) (?P<result>\S+)(?: = (?P<template>.+))?")
_VARIABLES = {"I": INTEGERS, "F": FLOATS, "M": ("timestamp", "timestamptz")}
_PREFERRED = ("float8", "text", "timestamptz", "interval", "bool")


@dataclass(frozen=True, slots=True)
class Signature:
    """A row of the table, for one name and one choice of types."""

    name: str
    kind: str  # scalar, set, aggregate, ordered or window
    parameters: tuple[str, ...]
    result: str
    template: str  # "" if DuckDB has the same function

    def parameters_for(self, count: int) -> tuple[str, ...] | None:
        """Return the parameter for each of a number of arguments, None if it takes another number."""
        if self.parameters[-1:] != ("...",):
            return self.parameters if len(self.parameters) == count else None
        missing = count - len(self.parameters) + 1
        return None if missing < 0 else (*self.parameters[:-1], *self.parameters[-2:-1] * missing)


@cache
def signatures() -> Mapping[str, Sequence[Signature]]:
    """Return the rows by the names of their functions."""
    found: dict[str, list[Signature]] = {}
    kind = ""
    for line in (FOLDER / "signatures.txt").read_text(encoding="utf-8").splitlines():
        if line.startswith("["):
            kind = line.strip("[]")
        elif line and not line.startswith("#"):
            for signature in _read_row(line, kind):
                found.setdefault(signature.name, []).append(signature)
    return found


def _read_row(line: str, kind: str) -> Iterator[Signature]:
    row = _ROW.fullmatch(line)
    assert row is not None, line
    words = [*filter(None, row["parameters"].split(", ")), row["result"]]
    variable = next((word for word in words if word in _VARIABLES), "")
    for name in row["names"].split("|"):
        for choice in _VARIABLES.get(variable, ("",)):
            *parameters, result = (choice if word == variable else word for word in words)
            yield Signature(OPERATORS.get(name, name), kind, tuple(parameters), result, row["template"] or "")


def text_template(family: str) -> str:
    """Return the SQL that writes `$1`, a value of a type, as PostgreSQL does."""
    rows = (signature.template for signature in signatures()["::text"] if signature.parameters == (family,))
    return next(rows, "CAST($1 AS VARCHAR)")


def kind_of(name: str) -> str:
    """Return the section of the table in which a function is, "" if it is in none."""
    rows = signatures().get(name)
    return rows[0].kind if rows else ""


@dataclass(frozen=True, slots=True)
class ChosenSignature:
    """The row for a call."""

    signature: Signature
    parameters: tuple[str, ...]  # one for each argument
    common: SqlType  # the type that T stands for


@lru_cache(1024)
def choose_signature(name: str, given: tuple[SqlType, ...], word: str | None = None) -> ChosenSignature | None:
    """Return the row that PostgreSQL would choose for some arguments, None if none takes them.

    Args:
        name: the function or operator.
        given: the types of the arguments.
        word: the constant for a parameter that lists constants; None to accept each.
    """
    known = [given_type for given_type in given if given_type not in (UNKNOWN, UNTYPED)]
    # Beside an operator, a string is first taken for a value of the other side's type.
    assumed = known[0].family if len(given) == 2 and len(known) == 1 and not name[0].isalpha() else ""
    best: tuple[tuple[int, ...], ChosenSignature] | None = None
    for signature in signatures().get(name, ()):
        parameters = signature.parameters_for(len(given))
        if parameters is None or (common := _find_common_type(parameters, given)) is None:
            continue
        arrays = [given_type for parameter, given_type in zip(parameters, given, strict=True) if parameter == "T[]"]
        if name == "||" and arrays and not any(array.element for array in arrays):
            continue  # a string beside || is no array
        fits = [
            _classify_fit(parameter, given_type, common, word)
            for parameter, given_type in zip(parameters, given, strict=True)
        ]
        if None not in fits:
            score = (parameters == (assumed, assumed), *(fits.count(fit) for fit in _FITS))
            if best is None or score > best[0]:
                best = score, ChosenSignature(signature, parameters, common)
    return best[1] if best else None


def _find_common_type(parameters: Sequence[str], given: Sequence[SqlType]) -> SqlType | None:
    """Return the type that T stands for, None if the arguments have none."""
    found = []
    for parameter, given_type in zip(parameters, given, strict=True):
        if parameter == "T" or (parameter == "T[]" and given_type in (UNKNOWN, UNTYPED)):
            found.append(given_type)
        elif parameter == "T[]":
            if given_type.element is None:
                return None
            found.append(given_type.element)
    common = common_type(found)
    return TEXT if common == UNKNOWN else common


_FITS = ("exact", "preferred", "as text", "as preferred")
"""The ways in which an argument can fit a parameter, the best first."""


def _classify_fit(parameter: str, given: SqlType, common: SqlType, word: str | None) -> str | None:
    """Return one of `_FITS`, "" if an argument fits in another way, and None if it does not fit."""
    if parameter.startswith("'"):
        return "" if word is None or word in parameter.strip("'").split("|") else None
    if parameter in ("any", "string"):
        return None if parameter == "string" and given.element else ""
    wanted = {"T": common.family, "T[]": "array", "exact": "numeric"}.get(parameter, parameter)
    if given in (UNKNOWN, UNTYPED):
        if parameter == "text":
            return "as text"
        if parameter in _PREFERRED:
            return "as preferred"
        return ""
    if wanted in (given.family, given.name):
        return "exact"
    if not converts(given.family, wanted):
        return None
    return "preferred" if wanted in _PREFERRED else ""
