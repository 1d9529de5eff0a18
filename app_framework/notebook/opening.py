"""The function `open_cube`. It can be imported without the starter that it needs, so that it can name this starter."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING

from app_framework._internal.installation import STARTER, install_command
from app_framework.boot.starters import discover_starters
from app_framework.errors import UserError

if TYPE_CHECKING:
    from app_framework.notebook.opened_cube import OpenedCube


def open_cube(
    *files: object,
    keys: Mapping[str, str | Sequence[str]] | None = None,
    references: str | Sequence[str] = (),
    settings: str | Sequence[str] = (),
    skip: str | Sequence[str] = (),
    accept: str | Sequence[str] = (),
    **frames: object,
) -> OpenedCube:
    """Start a cube over data frames and files, and print the levels and measures that were inferred.

        cube = open_cube("books.csv", trades=trades)

    The result is the client's `Cube` with `define`, `pivot`, `save` and `close`. Opening the same main table again
    closes the earlier cube. Its node runs in this process and listens on 127.0.0.1 without a login, so other users of
    this machine can read and change the data.

    Args:
        *files: files, folders, patterns or addresses, as for `af open`. One of them can be a data frame, which becomes
            the table ``data``.
        keys: the columns that identify a row, by table. A unique named index of pandas is the key by default.
        references: joins, which replace the guesses between their tables, such as ``"trades.book -> books.code"``.
        settings: the notation of the files, as for `af open --set`, such as ``"decimal=,"``.
        skip: the names of files to leave out, such as a month that was downloaded twice.
        accept: the ids of questions and warnings whose facts are as they should be. The error names them.
        **frames: pandas or Polars data frames, or Arrow tables, by the names of their tables. Their rows are copied.

    Raises:
        UserError: if the starter `studio` is missing, the data cannot be opened, or a question about it is open.
    """
    if not any(configuration.id == "studio" for configuration in discover_starters().auto_configurations):
        raise UserError(f"open_cube needs the starter studio. Install it with: {install_command(f'{STARTER}studio')}")
    from app_framework.client.query_document import names
    from app_framework.notebook.inputs import Inputs
    from app_framework.notebook.opened_cube import OpenedCube

    if not isinstance(keys, Mapping | None):
        raise UserError(f'keys={keys!r} names no table. Write keys={{"trades": "id"}}.')
    columns = {table: names(key) for table, key in (keys or {}).items()}
    for name, answer in {"skip": skip, "accept": accept}.items():
        if not isinstance(answer, Sequence) or not all(isinstance(text, str) for text in answer):
            raise UserError(f"`{name}` takes a text or a list of texts. Give a data frame another name.")
    return OpenedCube(Inputs(files, frames, columns, names(references), names(settings), names(skip), names(accept)))
