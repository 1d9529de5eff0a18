"""The previous names of columns, as `renamed-from` declares them: one name or several for each column."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence

RenamedColumns = Mapping[str, str | Sequence[str]]
"""The previous names of each column, by its new name."""


def list_previous_names(renamed: RenamedColumns, column: str) -> list[str]:
    """Return the previous names of a column."""
    names = renamed.get(column, ())
    return [names] if isinstance(names, str) else [*names]


def list_renames(renamed: RenamedColumns) -> list[tuple[str, str]]:
    """Return pairs of a new and a previous name."""
    return [(new, old) for new in renamed for old in list_previous_names(renamed, new)]


def collect_renames(renames: Iterable[tuple[str, str]]) -> dict[str, str | list[str]]:
    """Return pairs of a new and a previous name as a configuration declares them.

    >>> collect_renames([("net", "amount"), ("day", "date"), ("net", "sum"), ("net", "Amount")])
    {'net': ['amount', 'sum'], 'day': 'date'}
    """
    previous: dict[str, dict[str, str]] = {}
    for new, old in renames:
        previous.setdefault(new, {}).setdefault(old.casefold(), old)
    return {new: [*names.values()] if len(names) > 1 else min(names.values()) for new, names in previous.items()}


def declare_renames(renames: Iterable[tuple[str, str]]) -> dict[str, dict[str, object]]:
    """Return the section `columns` for pairs of a new and a previous name."""
    return {new: {"renamed-from": previous} for new, previous in collect_renames(renames).items()}


def find_new_names(columns: Iterable[str], renamed: RenamedColumns) -> dict[str, str]:
    """Return the new names of the columns that a file has only under previous ones. Two columns never become one.

    >>> find_new_names(["Sum", "amount"], {"net": ["amount", "sum"]})
    {'amount': 'net'}
    """
    own = {name.casefold(): name for name in columns}
    names: dict[str, str] = {}
    for new, old in list_renames(renamed):
        if old.casefold() in own and new.casefold() not in own and new not in names.values():
            names[own[old.casefold()]] = new
    return names
