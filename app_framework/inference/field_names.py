"""The names of inferred levels and measures: plain words that are unique, also without regard to case."""

from __future__ import annotations

import re
from collections.abc import Iterable
from itertools import chain, count

from app_framework.olap.builder.cube_builder import RESERVED

NAME_CHARS_MAX = 60


class FieldNames:
    """Chooses names. The name of a column is reserved for that column.

    Attributes:
        moved: the numbered names that earlier releases gave to columns, each with the name that the field has now.

    >>> names = FieldNames(["sales"])
    >>> names.choose("sales", suffix="rows"), names.name_column("sales"), names.moved
    ('sales_rows', 'sales', {'sales_2': 'sales'})
    """

    def __init__(self, columns: Iterable[str], taken: Iterable[str] = ()) -> None:
        self._columns = {name.casefold() for name in columns}
        self._taken = {RESERVED, *map(str.casefold, taken)}
        self._reserved: set[str] = set()  # the names of columns that other fields have asked for
        self.moved: dict[str, str] = {}

    def reserve(self, alias: str) -> None:
        """Keep later fields from getting a name."""
        self._taken.add(alias.casefold())

    def name_column(self, column: str) -> str:
        """Return the name of the field with the values or the sum of a column."""
        return self.choose(column, owner=column)

    def choose(self, text: str, *, owner: str = "", suffix: str = "inferred") -> str:
        """Return a free name like a text. It gets a suffix if it is that of another column than `owner`."""
        plain = re.sub(r"\W+", "_", text).strip("_")[:NAME_CHARS_MAX] or "column"
        names = chain([plain], (f"{plain}_{number}" for number in count(2)))
        name = next(candidate for candidate in names if candidate.casefold() not in self._taken)
        self._taken.add(name.casefold())
        if plain == owner and plain.casefold() in self._reserved:
            self._reserved.remove(plain.casefold())
            if name.casefold() not in self._columns:
                self.moved[name] = plain
            return plain
        if name.casefold() in self._columns and name != owner:
            self._reserved.add(name.casefold())
            return self.choose(f"{name}_{suffix}")
        return name


def choose_heading(text: str, taken: Iterable[str]) -> str:
    """Return a name for a dimension or a hierarchy that no other has."""
    folded = {*map(str.casefold, taken)}
    return next(
        candidate
        for candidate in chain([text], (f"{text} {n}" for n in count(2)))
        if candidate.casefold() not in folded
    )
