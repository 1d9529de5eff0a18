"""The routes below `/studio/cubes/{cube}/scenarios`. They write only to branches.

A scenario is created, approved and dropped through the public routes of branches. These add what a page cannot compose
from others: the keys of tables, a delete with an insert in one commit, and the rows that an approval would change.
"""

from __future__ import annotations

import asyncio
from decimal import Decimal
from typing import Annotated, Any, ClassVar

from fastapi import APIRouter, Query
from pydantic import Field
from starlette.requests import Request
from starlette.responses import Response

from app_framework.database.errors import WriteRefusedError
from app_framework.errors import UserError
from app_framework.olap import Manager
from app_framework.olap.http.section import CUBES_PAGE
from app_framework.security.changes import DataChange
from app_framework.studio.scenarios.edits import Edit, refuse_stale
from app_framework.studio.scenarios.percentage import ScaledRows
from app_framework.studio.scenarios.rows import TextRow, describe_table
from app_framework.studio.scenarios.scenario import Cell, Scenario, count_rows, require_tables
from app_framework.studio.scenarios.tables import PlanningTable
from app_framework.web.access import AccessCheck, access_of, note_write
from app_framework.web.autowired import Autowired
from app_framework.web.content.encoding import loads_exact
from app_framework.web.content.request_body import JsonBody, RequestBody
from app_framework.web.pages import json_page
from app_framework.web.serving.disconnect import while_connected

SCENARIOS = CUBES_PAGE + "/{cube}/scenarios"
SHOWN_MAX = 1_000
"""The most rows that the editor shows, and that one request edits."""
_CELL_FIELDS = ("cube", "measure", "coordinates", "where", "any", "define", "time-zone")


class Selection(RequestBody):
    """The rows behind a cell, or all rows of a table."""

    parse = staticmethod(loads_exact)

    table: str
    cell: dict[str, Any] | None = None

    def check_cell(self) -> Cell | None:
        """Return the cell. The node chooses its branch, its version and its columns."""
        if self.cell is not None and self.cell.keys() - {*_CELL_FIELDS}:
            raise WriteRefusedError(f"A cell has only these fields: {', '.join(_CELL_FIELDS)}.")
        return self.cell


class Percentage(RequestBody):
    """A change of one column in all selected rows."""

    column: str
    percent: str = Field(pattern=r"^[+-]?[0-9]{1,6}(\.[0-9]{1,12})?$")


class Page(Selection):
    """A request for the first rows."""

    is_read: ClassVar[bool] = True

    limit: int = Field(ge=1, le=SHOWN_MAX)


class Preview(Selection):
    """A request for the outcome of a percentage."""

    is_read: ClassVar[bool] = True

    percentage: Percentage


class EditedRow(RequestBody):
    """The texts of all columns of a row, before and after its edit."""

    before: list[str | None] | None = None
    after: list[str | None] | None = None


class Change(Selection):
    """Edited rows, the steps that settle a conflict, or a percentage with the totals that its preview has shown."""

    token: str
    rows: list[EditedRow] = Field([], max_length=SHOWN_MAX)
    # Successive edits of one row, one commit each. The first overwrites the planned row, so no page may stop after it.
    steps: list[EditedRow] = Field([], max_length=3)
    percentage: Percentage | None = None
    preview: dict[str, Any] | None = None


def add_scenario_routes(router: APIRouter) -> None:
    """Add the routes."""
    turn = asyncio.Lock()  # of two requests with the same token, the second one must find another

    @router.get(SCENARIOS)
    async def list_scenarios(cube: str, request: Request, manager: Autowired[Manager]) -> Response:
        """Return the scenarios, the tables of a cube, and what the user may do with them."""
        access = access_of(request)
        tables = require_tables(manager, cube, access)
        database = next(iter(tables.values())).database
        if (log := database.log) is not None:
            await log.refresh_branches()
        editable = [name for name, table in tables.items() if not table.obstacle]
        counts = dict(zip(editable, await count_rows(database, editable), strict=True))
        scenarios = [
            {
                "name": name,
                "follows": branch.follows,
                "may_change": any(_allows(access, DataChange("insert", name, [table])) for table in editable),
                "may_drop": _allows(access, DataChange("delete-branch", name)),
            }
            for name, branch in database.branches.items()
            if access.sees_branch(name)
        ]
        return json_page(
            {
                "may_create": access.may("POST", "/database/branches"),
                "is_durable": database.path != ":memory:" or log is not None,
                "scenarios": scenarios,
                "tables": [_describe(table, counts.get(name)) for name, table in tables.items()],
            }
        )

    @router.post(SCENARIOS + "/{name}/rows")
    async def list_rows(
        cube: str, name: str, page: JsonBody[Page], request: Request, manager: Autowired[Manager]
    ) -> Response:
        """Return the first selected rows as texts, with the token that a change of them needs."""
        scenario = Scenario(manager, cube, name, access_of(request))
        token = scenario.token
        reading = scenario.read_rows(scenario.find_table(page.table), page.check_cell(), page.limit)
        rows, count = await while_connected(request, reading)
        return json_page({"token": token, "rows": rows, "count": count})

    @router.post(SCENARIOS + "/{name}/preview")
    async def preview_percentage(
        cube: str, name: str, body: JsonBody[Preview], request: Request, manager: Autowired[Manager]
    ) -> Response:
        """Return how many rows a percentage would change, and the total of its column before and after."""
        scenario = Scenario(manager, cube, name, access_of(request))
        token = scenario.token
        scaled = await while_connected(request, _scale(scenario, body, body.percentage))
        return json_page({"token": token, "preview": _summarize(scaled)})

    @router.post(SCENARIOS + "/{name}/changes")
    async def change_rows(
        cube: str, name: str, body: JsonBody[Change], request: Request, manager: Autowired[Manager]
    ) -> Response:
        """Change rows of a scenario in one commit or in `steps`, unless it was written to since the token was read."""
        scenario = Scenario(manager, cube, name, access_of(request))
        table = scenario.find_table(body.table)
        async with turn:
            if body.token != scenario.token:
                raise refuse_stale("The scenario has changed since these rows were read")
            edits = await _list_edits(scenario, table, body)
            batches = [[edit] for edit in edits] if body.steps else [edits]
            for batch in batches:
                commit = await scenario.commit(table, batch)
        note_write(request, branch=name, table=body.table, rows=len(edits), version=commit.version)
        return json_page({"token": scenario.token, "rows": len(edits)})

    @router.get(SCENARIOS + "/{name}/review")
    async def review_scenario(
        cube: str,
        name: str,
        request: Request,
        manager: Autowired[Manager],
        table: str | None = None,
        offset: Annotated[int, Query(ge=0)] = 0,
    ) -> Response:
        """Return the changed rows of a scenario, with the token that approves exactly these."""
        scenario = Scenario(manager, cube, name, access_of(request))
        return json_page(await while_connected(request, scenario.review(table, offset)))


async def _list_edits(scenario: Scenario, table: PlanningTable, body: Change) -> list[Edit]:
    if body.steps and (body.rows or not all(step.before or step.after for step in body.steps)):
        raise WriteRefusedError("Each of the `steps` changes a row, and they replace `rows`.")
    rows = body.rows or body.steps
    if body.percentage is not None and not rows:
        scaled = await _scale(scenario, body, body.percentage)
        if body.preview != _summarize(scaled):
            raise refuse_stale("These rows have changed since the preview")
        edits = scaled.edits
    elif body.percentage is None and body.cell is None and body.preview is None:
        edits = [Edit(_check_row(table, row.before), _check_row(table, row.after)) for row in rows]
    else:
        raise WriteRefusedError("A change has either `rows`, or a `percentage` with its `cell` and `preview`.")
    if not any(edit.before or edit.after for edit in edits):
        raise WriteRefusedError("This would change no row.")
    return edits


async def _scale(scenario: Scenario, selection: Selection, percentage: Percentage) -> ScaledRows:
    table = scenario.find_table(selection.table)
    return await scenario.scale(table, selection.check_cell(), percentage.column, Decimal(percentage.percent))


def _summarize(scaled: ScaledRows) -> dict[str, object]:
    return {"rows": len(scaled.edits), "before": scaled.before, "after": scaled.after, "rounded": scaled.rounded}


def _check_row(table: PlanningTable, texts: list[str | None] | None) -> TextRow | None:
    if texts is not None and len(texts) != (count := len(table.schema.columns)):
        raise WriteRefusedError(f"A row of table {table.schema.name!r} has {count} values, not {len(texts)}.")
    return None if texts is None else tuple(texts)


def _describe(table: PlanningTable, count: int | None) -> dict[str, object]:
    traits = {"facts_of": table.facts_of, "is_looked_up": table.is_looked_up, "obstacle": table.obstacle}
    return {**describe_table(table.schema), **traits, "count": count}


def _allows(access: AccessCheck, change: DataChange) -> bool:
    try:
        access.check_change(change)
    except UserError:
        return False
    return True
