"""The columns by which a user may filter a deletion. Its number of rows would reveal the values of a closed column."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from typing import TYPE_CHECKING

from app_framework.database.errors import WriteRefusedError
from app_framework.olap.access.restricted_model import readable_model
from app_framework.olap.model.hidden_columns import list_unused_columns
from app_framework.security.cube_rules import WHOLE
from app_framework.security.principal import Principal, Role

if TYPE_CHECKING:
    from app_framework.olap.manager import Manager

_ROWS_PATH = "/database/tables/{}/rows"


def check_deletion(
    managers: Sequence[Manager],
    principal: Principal | None,
    may: Callable[[str, str], bool],
    table: str,
    columns: Iterable[str],
) -> None:
    """Refuse filters by columns that a user can read neither in the table nor through a cube.

    Args:
        managers: the managers of the node.
        principal: the user.
        may: returns whether the access rules allow the user a request, by its method and path.
        table: the table.
        columns: the filtered columns. One that does not exist is refused like a closed one.
    """
    whole = [manager.unrestricted() for manager in managers]
    if not may("GET", _ROWS_PATH.format(table)):
        reason = explain_closed(table)
    elif any(_hides_names(manager, principal, table) for manager in whole):
        reason = "security.cube-rules hide some of its columns from you"
    else:
        return
    shown = {column for manager in whole for column in _list_shown(manager, principal, may, table)}
    check_filtered_columns(table, columns, shown, reason)


def explain_closed(table: str) -> str:
    """Return the reason for a refusal if an access rule closes a table."""
    return f"you have no right to GET {_ROWS_PATH.format(table)}"


def check_filtered_columns(table: str, columns: Iterable[str], shown: Collection[str], reason: str) -> None:
    """Refuse a deletion that filters by a column which is not shown."""
    for column in columns:
        if column not in shown:
            text = (
                f"You cannot filter table {table!r} by {str(column)[:100]!r}, because {reason}. Filter by the columns "
                f"that your cubes show: {', '.join(sorted(shown)) or 'none'}."
            )
            raise WriteRefusedError(text, "FORBIDDEN")


def _hides_names(manager: Manager, principal: Principal | None, table: str) -> bool:
    if not (rules := manager.rules) or (principal is not None and principal.may(Role.ADMIN)):
        return False
    hiding = (cube for cube in rules.by_cube if (part := rules.part(cube, principal)) and part.hide)
    return any(
        table in manager.tables_behind(cube)
        or any(source.list_used_columns(cube, table) is not None for source in manager.sources)
        for cube in hiding
    )


def _list_shown(
    manager: Manager, principal: Principal | None, may: Callable[[str, str], bool], table: str
) -> Iterator[str]:
    for name in manager.cubes:
        part = manager.rules.part(name, principal) if manager.rules else WHOLE
        if part is None or not may("POST", f"/cubes/{name}/query"):
            continue
        if (cube := manager.find_local(name)) is not None:
            model = readable_model(cube.model, part) if part.hide else cube.model
            closed = list_unused_columns(model, {table})
            visible = {level.full_name for level in model.levels}
            hidden = {
                key for level in cube.model.levels if level.full_name not in visible for key in level.expression.names
            }
            for join in model.joins.joins.values():
                if join.table.name == table and not join.flat:
                    yield from (column for column in join.table.columns if (join.path, column) not in closed | hidden)
        elif not part.hide:  # only its data cubes know the columns of hidden names
            for source in manager.sources:
                yield from source.list_used_columns(name, table) or ()
