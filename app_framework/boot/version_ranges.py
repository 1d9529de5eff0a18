"""Ranges of versions in requirements. The usual ones are compared without `packaging`, which is slow to import."""

from __future__ import annotations

import operator
import re
from collections.abc import Callable
from itertools import zip_longest

_REQUIREMENT = re.compile(r"\s*(?P<name>[\w.-]*\w)\s*(?:\[[^]]*\])?\s*\(?(?P<range>[^;)]*)")
"""Matches ``app-framework[olap] (>=0.1,<0.2) ; extra == 'x'`` in the metadata of a distribution."""

_CLAUSE = re.compile(r"\s*(>=|<=|<|>)\s*(\d+(?:\.\d+)*)\s*")
_RELEASE = re.compile(r"\d+(?:\.\d+)*")
_COMPARE: dict[str, Callable[[tuple[int, ...], tuple[int, ...]], bool]] = {
    ">=": operator.ge,
    "<=": operator.le,
    "<": operator.lt,
    ">": operator.gt,
}


def read_requirement(requirement: str) -> tuple[str, str]:
    """Return the name of a required distribution and the range of its versions, without extras and markers.

    >>> read_requirement("duckdb[all] (>=2,<3) ; python_version > '3.10'"), read_requirement("orjson")
    (('duckdb', '>=2,<3'), ('orjson', ''))
    """
    found = _REQUIREMENT.match(requirement)
    return (found["name"], found["range"].strip()) if found else (requirement, "")


def is_in_range(version: str, range_: str) -> bool:
    """Return whether a version is in a range. An empty range contains every version.

    >>> is_in_range("0.1.3", ">=0.1,<0.2"), is_in_range("0.2.0", ">=0.1,<0.2"), is_in_range("1.10", ">1.9")
    (True, False, True)
    """
    clauses = [_CLAUSE.fullmatch(clause) for clause in range_.split(",")] if range_ else []
    if not _RELEASE.fullmatch(version) or None in clauses:
        from packaging.specifiers import SpecifierSet

        return SpecifierSet(range_).contains(version, prereleases=True)
    return all(_COMPARE[clause[1]](*_aligned(version, clause[2])) for clause in clauses if clause)


def is_compatible(installed: str, range_: str) -> bool:
    """Return whether a starter works with the installed version: it was made for it, or for an earlier minor version.

    >>> is_compatible("0.2.0", ">=0.1,<0.2"), is_compatible("0.2.0", ">=0.3"), is_compatible("2.0.0", ">=1.4,<2")
    (True, False, False)
    """
    major, minor, *_ = (int(part) for part in _RELEASE.match(installed)[0].split("."))  # type: ignore[index]
    return any(is_in_range(version, range_) for version in (installed, *(f"{major}.{n}.0" for n in range(minor))))


def _aligned(one: str, other: str) -> tuple[tuple[int, ...], tuple[int, ...]]:
    """Return two releases with the same number of parts: 1.0 becomes 1.0.0."""
    pairs = list(zip_longest(map(int, one.split(".")), map(int, other.split(".")), fillvalue=0))
    return tuple(pair[0] for pair in pairs), tuple(pair[1] for pair in pairs)
