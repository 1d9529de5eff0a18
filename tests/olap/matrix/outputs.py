"""The outputs in the matrix. Each sends a request to a `Subject`, and decodes the result as its users would."""

from __future__ import annotations

import asyncio
import csv
import io
import json
import warnings
from collections.abc import Callable
from contextlib import closing
from dataclasses import dataclass, replace
from functools import partial
from operator import itemgetter

import pyarrow as pa
from python_calamine import CalamineWorkbook

from app_framework.client import arrow_cells
from app_framework.client.errors import AnswerWarning
from app_framework.errors import UserError
from app_framework.mcp.tools import TOOLS
from app_framework.olap.completeness import list_result_warnings
from app_framework.olap.execution.arrow import cell_pieces
from app_framework.olap.http import routes
from tests.olap.matrix.questions import BY_COUNTRY, FIELDS, FILTERS, NOWHERE

NO_EFFECT = 1e-9
"""Smaller effects are errors of rounding, which depend on the order of the rows."""


@dataclass(frozen=True)
class Result:
    """A result. Parts that an output does not have are None."""

    columns: list[str] | None
    rows: list
    marks: object = None  # all that it says about missing data
    grouping: list[int] | None = None
    count: int | None = None  # of all rows of a cell
    hints: list[str] | None = None
    types: list[str] | None = None  # of the columns


@dataclass(frozen=True)
class Output:
    shape: str  # a key of `PLAIN`
    ask: Callable[..., Result]  # raises a `UserError` for a refusal
    lacks: frozenset[str] = frozenset()  # the fields that it has no words for


def read_document(document):
    if "code" in document:
        assert document["status"] < 500, document
        raise UserError(document["detail"])
    assert document.get("partial", False) == bool(document.get("missing"))
    if "members" in document:
        return Result(None, [[each] for each in document["members"]], document.get("missing"))
    columns = [each["name"] for each in document["columns"]]
    return Result(
        columns,
        document["rows"],
        document.get("missing"),
        document.get("grouping"),
        document.get("count"),
        hints=document.get("hints", document.get("notices", [])),
        types=[each["type"] for each in document["columns"]],
    )


def read_explanation(document):
    """Return a row for the totals, for each member with an effect, and for the rest of each level."""
    rows = [["", "", document["before"], document["after"], document["change"]]]
    for level in sorted(document["levels"], key=itemgetter("level")):
        members = [each for each in level["members"] if abs(each["effect"]) > NO_EFFECT]
        members.sort(key=lambda each: str(each["member"]))
        rows += [[level["level"], each["member"], each["before"], each["after"], each["effect"]] for each in members]
        rows.append([level["level"], "", None, None, round(float(level["rest"]["change"]), 9)])
    rows += [[level, "left out", None, None, None] for level in document["left_out"]]
    return Result(None, rows, document.get("missing"), hints=document.get("hints", []))


def split_grouping(columns, rows, marks, hints):
    if columns[-1:] != ["grouping"]:
        return Result(columns, rows, marks, hints=hints)
    return Result(columns[:-1], [row[:-1] for row in rows], marks, [int(row[-1]) for row in rows], hints=hints)


def read_table(table):
    metadata = table.schema.metadata or {}
    marks = json.loads(metadata.get(b"missing", "[]"))
    hints = json.loads(metadata.get(b"hints", "[]"))
    return split_grouping(table.column_names, [[*row.values()] for row in table.to_pylist()], marks, hints)


def read_arrow(content):
    return read_table(pa.ipc.open_stream(content).read_all())


def read_json_or_arrow(response):
    if response.headers["Content-Type"] != routes.ARROW:
        return read_document(response.json())
    document, cells = arrow_cells.read_stream(response.content)
    rows = [*zip(*map(cells.list_values, range(len(document["columns"]))), strict=True)]
    grouping = {"grouping": [*cells.list_grouping()]} if "grouping" in document else {}
    return read_document({**document, "rows": rows, **grouping})


def restore_nulls(rows):
    return [[None if each in ("", "N/A", "(all)") else each for each in row] for row in rows]


def read_csv(response):
    columns, *rows = csv.reader(io.StringIO(response.content.decode("utf-8-sig")))
    hints = json.loads(response.headers.get("X-Hints", response.headers.get("X-Notices", "[]")))
    return split_grouping(columns, restore_nulls(rows), response.headers.get("X-Missing"), hints)


def read_workbook(content):
    book = CalamineWorkbook.from_filelike(io.BytesIO(content))
    (columns, *rows), about = (book.get_sheet_by_index(at, load_merged_cells=False).to_python() for at in (0, 1))
    marks = about if book.sheet_names[0].startswith("PARTIAL") else None
    return Result(columns, restore_nulls(rows), marks, hints=[row[1] for row in about if row[0] == "hint"])


DECODERS = {
    routes.JSON: lambda response: read_document(response.json()),
    routes.JSON_TEXTS: lambda response: read_document(response.json()),
    routes.JSON_OR_ARROW: read_json_or_arrow,
    routes.ARROW: lambda response: read_arrow(response.content),
    routes.CSV: read_csv,
    routes.SPREADSHEET_CSV: read_csv,
    routes.XLSX: lambda response: read_workbook(response.content),
}


def send(subject, method, path, form=routes.JSON, **request):
    path = path.format(cube=subject.cube)
    response = subject.client.request(method, path, headers={"Accept": form, **subject.headers}, **request)
    if response.is_error:
        read_document(response.json())
    return response


def post(path, form, subject, request):
    return DECODERS[form](send(subject, "POST", path, form, json=request))


def get(path, subject, request):
    parameters = {name: each if isinstance(each, str) else json.dumps(each) for name, each in request.items() if each}
    return read_document(send(subject, "GET", path, params=parameters).json())


def post_change(subject, request):
    return read_explanation(send(subject, "POST", "/cubes/{cube}/explain-change", json=request).json())


def post_proof(subject, request):
    """Return the number of rows of a proof. The node responds with 500 if they contradict the result."""
    response = send(subject, "POST", "/cubes/{cube}/prove", "*/*", json=request)
    return Result(None, [], count=int(response.headers["X-Count"]))


def write_batch(request):
    """Return a batch in which another query can share the scan of the request."""
    return [request, {**request, "measures": request["measures"][:1]}]


def post_batch(subject, request):
    queries = [{"cube": subject.cube, **each} for each in write_batch(request)]
    return read_document(send(subject, "POST", "/cubes/query", json=queries).json()[0])


SQL_FIELDS = {"measures", "levels", "where", "any", "having", "order", "limit", "offset", "time-zone", "unavailable"}
LEVEL_ORDERS = {
    "size": "CASE size WHEN 'S' THEN 1 WHEN 'M' THEN 2 WHEN 'L' THEN 3 WHEN 'XL' THEN 4 END",
    "account_2": "account_2 = account_1, account_2",
}
"""SQL sorts by values, so the order of these levels is written out."""


def write_select(cube, request):
    def write_filters(filters):
        known = {str(each[:2]): each[2] for each in (*FILTERS, NOWHERE, BY_COUNTRY)}
        return [known.get(str(each), "\"{}\" = '{}'".format(*each)) for each in filters.items()]

    levels, where = request["levels"], write_filters(request.get("where", {}))
    if "any" in request:
        where.append(f"({' OR '.join(write_filters(each)[0] for each in request['any'])})")
    order = [f"{each['by']}{' DESC' * each['descending']} NULLS LAST" for each in request.get("order", ())]
    clauses = {
        "SELECT": ", ".join([*levels, *(f'MEASURE("{name}") AS "{name}"' for name in request["measures"])]),
        "FROM": cube,
        "WHERE": " AND ".join(where),
        "GROUP BY": ", ".join(levels),
        "HAVING": " AND ".join(
            f"MEASURE({name}) > {each['above']}" for name, each in request.get("having", {}).items()
        ),
        "ORDER BY": ", ".join([*order, *(LEVEL_ORDERS.get(name, name) for name in levels)]),
        "LIMIT": request.get("limit"),
        "OFFSET": request.get("offset"),
    }
    return " ".join(f"{word} {text}" for word, text in clauses.items() if text)


def post_sql(form, subject, request):
    body = {name: each for name, each in request.items() if name == "time-zone" or name not in SQL_FIELDS}
    body |= {"sql": write_select(subject.cube, request), "partial": "unavailable" in request}
    return replace(post("/sql", form, subject, body), count=None, types=None)


def as_arguments(request):
    return {name.replace("-", "_"): each for name, each in request.items()}


def call_tool(subject, name, arguments):
    parameters = {"name": name, "arguments": {"cube": subject.cube, **as_arguments(arguments)}}
    message = {"jsonrpc": "2.0", "id": 1, "method": "tools/call", "params": parameters}
    result = send(subject, "POST", "/mcp", json=message).json()["result"]
    if result.get("isError"):
        raise UserError(result["content"][0]["text"])
    return json.loads(result["content"][0]["text"])


def query_by_tool(subject, request):
    order = [f"{'-' * each['descending']}{each['by']}" for each in request.get("order", ())]
    found = call_tool(subject, "query_cube", {"limit": 1_000, **request, "order": order})
    return Result(found["columns"], found["rows"], found.get("warning"), hints=found.get("hints", []))


def explain_by_tool(subject, request):
    found = call_tool(subject, "explain_change", request)
    return replace(read_explanation(found), marks=found.get("warning"))


def find_by_tool(subject, request):
    found = call_tool(subject, "find_members", {**request, "text": ""})
    return Result(None, [[each] for each in found["members"]], found.get("warning"))


def read_cells(cells):
    if isinstance(cells, Exception):
        raise cells
    assert cells.partial == bool(cells.missing)
    names = [each.name for each in cells.columns]
    types = [each.type for each in cells.columns]
    return Result(names, [*cells.rows], cells.missing, [*cells.grouping], hints=[*cells.hints], types=types)


def read_stream(stream):
    with closing(stream):
        return read_arrow(b"".join(cell_pieces(stream)))


def read_row_set(rows):
    with rows:
        names = [each.name for each in rows.columns]
        types = [each.type for each in rows.columns]
        return Result(names, [*rows], rows.missing, count=rows.count, hints=[], types=types)


def read_cell_rows(rows):
    return Result([each.name for each in rows.columns], rows.rows, rows.missing, count=rows.cell_count)


async def call_manager(method, decode, subject, request):
    read = subject.manager.read_drillthrough if "drillthrough" in method else subject.manager.read
    call = partial(getattr(subject.manager, method), subject.cube, read(subject.cube, request))
    return decode(await (asyncio.to_thread(call) if method.endswith("_sync") else call()))


async def call_cube(method, decode, subject, request):
    return decode(await getattr(subject.cubes[subject.cube], method)(**as_arguments(request)))


async def query_all(subject, request):
    queries = [{"cube": subject.cube, **as_arguments(each)} for each in write_batch(request)]
    return read_cells((await subject.cubes.query_all(queries))[0])


async def follow(subject, request):
    async with subject.cubes[subject.cube].follow(**as_arguments(request)) as answers:
        return read_cells(await anext(answers))


async def list_by_manager(subject, request):
    members = await subject.manager.members(subject.cube, **request)
    return Result(None, [[each] for each in members], list_result_warnings(members))


async def list_by_cube(subject, request):
    with warnings.catch_warnings(record=True, action="always") as caught:
        members = await subject.cubes[subject.cube].members(**as_arguments(request))
    marks = [str(each.message) for each in caught if each.category is AnswerWarning]
    return Result(None, [[each] for each in members], marks)


def in_node(shape, ask, *arguments, lacks=()):
    return Output(shape, lambda subject, request: subject.run(ask(*arguments, subject, request)), frozenset(lacks))


def list_lacking(shape, tool):
    schema = next(each["inputSchema"] for each in TOOLS if each["name"] == tool)
    return frozenset(name for name in FIELDS[shape] if name.replace("-", "_") not in schema["properties"])


OUTPUTS = {
    **{
        f"POST /cubes/{{cube}}/query as {form}": Output("cells", partial(post, "/cubes/{cube}/query", form))
        for form in routes.FORMS
    },
    **{
        f"POST /cubes/{{cube}}/drillthrough as {form}": Output(
            "rows", partial(post, "/cubes/{cube}/drillthrough", form)
        )
        for form in routes.FORMS
    },
    **{
        f"POST /sql as {form}": Output("cells", partial(post_sql, form), frozenset(FIELDS["cells"]) - SQL_FIELDS)
        for form in routes.FORMS
    },
    "GET /cubes/{cube}/query": Output("cells", partial(get, "/cubes/{cube}/query")),
    "GET /cubes/{cube}/members": Output("members", partial(get, "/cubes/{cube}/members")),
    "POST /cubes/query": Output("cells", post_batch),
    "MCP query_cube": Output("cells", query_by_tool, list_lacking("cells", "query_cube")),
    "MCP find_members": Output("members", find_by_tool, list_lacking("members", "find_members")),
    "POST /cubes/{cube}/explain-change": Output("change", post_change),
    "MCP explain_change": Output("change", explain_by_tool, list_lacking("change", "explain_change")),
    "POST /cubes/{cube}/prove": Output("proof", post_proof),
    "Manager.query": in_node("cells", call_manager, "query", read_cells),
    "Manager.query_sync": in_node("cells", call_manager, "query_sync", read_cells),
    "Manager.query_arrow": in_node("cells", call_manager, "query_arrow", read_cells),
    "Manager.query_stream": in_node("cells", call_manager, "query_stream", read_stream),
    "Manager.drillthrough": in_node("rows", call_manager, "drillthrough", read_row_set),
    "Manager.drillthrough_sync": in_node("rows", call_manager, "drillthrough_sync", read_row_set),
    "Manager.members": in_node("members", list_by_manager, lacks=["min-version"]),
    "AsyncCube.query": in_node("cells", call_cube, "query", read_cells),
    "AsyncCube.query_arrow": in_node("cells", call_cube, "query_arrow", read_table),
    "AsyncCube.query_xlsx": in_node("cells", call_cube, "query_xlsx", read_workbook),
    "AsyncCube.follow": in_node("cells", follow),
    "AsyncCube.drillthrough": in_node("rows", call_cube, "drillthrough", read_cell_rows),
    "AsyncCube.drillthrough_arrow": in_node("rows", call_cube, "drillthrough_arrow", read_table),
    "AsyncCube.drillthrough_xlsx": in_node("rows", call_cube, "drillthrough_xlsx", read_workbook),
    "AsyncCube.members": in_node("members", list_by_cube),
    "AsyncCubes.query_all": in_node("cells", query_all),
}
PLAIN = {
    "cells": "Manager.query",
    "rows": "Manager.drillthrough",
    "members": "Manager.members",
    "change": "POST /cubes/{cube}/explain-change",
    "proof": "POST /cubes/{cube}/prove",
}
"""The outputs through which the expected results are read."""
