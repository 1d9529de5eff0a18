"""The cube that `open_cube` returns, and the nodes of such cubes that are open in this process."""

from __future__ import annotations

import concurrent.futures.thread  # noqa: F401 - its exit hook has to be older than ours, so that it runs later
import os
import threading
import warnings
import weakref
from collections.abc import Mapping
from functools import wraps
from html import escape
from pathlib import Path
from typing import TYPE_CHECKING, Any, NoReturn, Self, override

from app_framework.client import Cube
from app_framework.client.query_document import Names, Where, json_value, names
from app_framework.errors import UserError
from app_framework.inference.saved_application import ApplicationExistsError
from app_framework.notebook.frames import convert_rows
from app_framework.notebook.inputs import Inputs
from app_framework.notebook.node import NotebookNode
from app_framework.notebook.pivot import CELLS_MAX, Pivot, tabulate, write_layout
from app_framework.olap.http.section import cube_url

_open: dict[NotebookNode, weakref.ref[OpenedCube]] = {}


class OpenedCube(Cube):
    """The client's `Cube`, with a model that can be changed, shown and saved. `open_cube` returns it.

    Attributes:
        url: the address of its node.
    """

    def __init__(self, inputs: Inputs) -> None:
        self._node = node = NotebookNode(inputs)
        super().__init__(node.client, node.model.application.cube.name)
        self.url = node.url
        self._summary = node.summary
        earlier = dict(_open)
        _open[node] = weakref.ref(self)
        # A notebook keeps the outputs of its cells, so it cannot be left to the garbage collector to close a cube.
        for other, reference in earlier.items():
            if (cube := reference()) is None:
                _close_node(other)
            elif other.identity == node.identity:
                cube._close("was closed when its table was opened again. To keep both, give data frames other names")  # noqa: SLF001
        print(node.summary)  # noqa: T201 - the names that the next cell needs

    def define(self, /, **fields: str | Mapping[str, Any]) -> None:
        """Add or replace measures and levels, all or none of them. Open pivot tables follow.

            cube.define(revenue="sum(price * units)", side={"expression": "sign(units)"})

        Args:
            **fields: a formula, a measure as in `application.yml`, or a level with an ``expression`` over columns and
                other levels.

        Raises:
            UserError: if a definition has an error, or would break another one.
        """
        for name, field in fields.items():
            if not isinstance(field, str | Mapping):
                raise UserError(f'{name}={field!r} is not a definition. Write a formula, such as {name}="sum(amount)".')
        bodies = {name: {"formula": body} if isinstance(body, str) else body for name, body in fields.items()}
        self._node.run(self._node.model.define(json_value(bodies), self._node.manager))

    if not TYPE_CHECKING:  # this keeps the signature of the client

        @wraps(Cube.insert)
        def insert(self, table: str, rows: Any, **named: Any) -> Any:
            """Insert rows. A data frame is converted like the one that was opened."""
            if table in self._node.frames and hasattr(rows, "__arrow_c_stream__"):
                rows = convert_rows(table, rows, self._node.cube.database.tables[table].columns)
            return super().insert(table, rows, **named)

    def pivot(
        self,
        measures: Names = (),
        levels: Names = (),
        columns: Names = (),
        *,
        where: Where | None = None,
        branch: str | None = None,
        height: int | None = None,
    ) -> Pivot:
        """Return the Studio's pivot table, for the last line of a cell.

        Where the browser cannot reach the node, as in a saved notebook, it shows the current numbers as a plain table.

        Args:
            measures: the values; by default those with which the Studio begins.
            levels: the levels of the rows.
            columns: the levels of the columns.
            where: filters, as for `query`.
            branch: the branch to show instead of master.
            height: the height in pixels. By default, the frame grows until it shows 15 rows.

        Raises:
            ProblemError: if the cube refuses the query.
        """
        page = cube_url(self.name)
        values = names(measures)
        down = names(levels)
        across = names(columns)
        if not values:
            first = self._node.client.get_json(f"{page}?format=json")["first"]
            values = first["values"]
            down = down if down or across else first["rows"]
        answer = self.query(values, [*down, *across], where=where, branch=branch, limit=CELLS_MAX + 1)
        model = self._node.cube.model  # the page knows neither full names nor aliases
        short = {name: level.name for name in (*down, *across, *(where or ())) for level in model.find_levels(name)}
        layout = write_layout(
            {
                "rows": [short.get(name, name) for name in down],
                "columns": [short.get(name, name) for name in across],
                "values": [*map(model.resolve_measure, values)],
                "where": {short.get(name, name): json_value(value) for name, value in (where or {}).items()},
                "branch": branch,
            }
        )
        framed = f"{self.url}{page}?{self._node.pages.frame_query}#{layout}"
        height = None if height is None else int(height)
        return Pivot(f"{self.url}{page}#{layout}", framed, height, tabulate(answer, len(down), len(across)))

    def save(self, folder: str | os.PathLike[str], *, overwrite: bool = False) -> Path:
        """Write an application that `af run` starts in a folder, and return its `application.yml`.

        It has the model, and the current rows of the data frames and of all tables that were written to. Other files
        stay where they are. Branches are not saved, and a warning names them.

        Raises:
            UserError: if one of the files exists, and `overwrite` is false.
        """
        model = self._node.model
        remarks: list[str] = []
        try:
            file = model.save(
                model.application,
                Path(folder).expanduser(),
                overwrite=overwrite,
                views=self._node.views,
                warn=remarks.append,
            )
        except ApplicationExistsError as error:
            error.add_note("Choose another folder, or pass overwrite=True.")
            raise
        for remark in remarks:
            warnings.warn(remark, stacklevel=2)
        return file

    def close(self) -> None:
        """Stop the node, and discard everything that was not saved. The end of the process does this, too."""
        self._close("is closed. Call open_cube again")

    @override
    def _repr_html_(self) -> str:
        return f'{super()._repr_html_()}<pre style="white-space: pre-wrap">{escape(self._summary)}</pre>'

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def _close(self, reason: str) -> None:
        node = self._node
        closed: Any = _Closed(self.url, f"The cube {self.name!r} {reason}.")
        self._node = self._access = self._twin = closed
        _close_node(node)


class _Closed:
    """Takes the place of a closed node, which frees its memory. Another node may get its port, so nothing is sent."""

    def __init__(self, place: str, message: str) -> None:
        self.place = place
        self._message = message

    def link_studio(self, _: str) -> str:
        return ""

    def __getattr__(self, name: str) -> NoReturn:
        raise AttributeError(name) if name.startswith("__") else UserError(self._message)


def _close_node(node: NotebookNode) -> None:
    if _open.pop(node, None) is not None:
        node.close()


def _close_all() -> None:
    for node in [*_open]:
        _close_node(node)


# Unlike `atexit`, this runs while thread pools still accept the work of a stop.
threading._register_atexit(_close_all)  # type: ignore[attr-defined]
