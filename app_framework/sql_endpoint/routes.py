"""The route `/sql`, which answers statements over HTTP in the same forms as queries."""

from __future__ import annotations

import json
from collections.abc import Callable, Mapping
from decimal import Decimal
from typing import Any

import pyarrow as pa
from fastapi import APIRouter
from starlette.requests import Request
from starlette.responses import Response

from app_framework.olap import Manager, RowSet
from app_framework.olap.execution.arrow import ArrowRows
from app_framework.olap.execution.drillthrough import RowSetColumn
from app_framework.olap.http.routes import FORMS, SCHEMAS, rows_response
from app_framework.olap.http.workbook import XLSX
from app_framework.olap.planner.statement import Statement as CubeStatement
from app_framework.sql_endpoint.catalogue.catalog import SqlCatalog
from app_framework.sql_endpoint.translation.cube_statements import CubeStatements
from app_framework.sql_endpoint.types import NUMERIC, arrow_type
from app_framework.web.access import access_of, principal_of
from app_framework.web.api_docs.openapi import BINARY, TEXT, answers
from app_framework.web.autowired import Autowired
from app_framework.web.content.encoding import read_json
from app_framework.web.content.http_headers import ARROW, CSV, negotiate
from app_framework.web.errors import InvalidBodyError
from app_framework.web.serving.disconnect import while_connected

FIELDS: Mapping[str, tuple[type, str]] = {
    "sql": (str, "a statement"),
    "parameters": (list, "a list of values"),
    "lenient": (bool, "true or false"),
    "partial": (bool, "true or false"),
    "time-zone": (str, "a time zone such as Europe/Vienna"),
}


BODY = {
    "type": "object",
    "required": ["sql"],
    "additionalProperties": False,
    "properties": {
        "sql": {"type": "string", "description": "One `SELECT`, in PostgreSQL's dialect. `$1` is the first parameter."},
        "parameters": {"type": "array", "items": {}, "description": "The values of the parameters."},
        "lenient": {
            "type": "boolean",
            "description": "Whether `sum`, `count`, `avg`, `min` and `max` return any measure as it is.",
        },
        "partial": {"type": "boolean", "description": "Whether an answer that lacks rows is marked, and not refused."},
        "time-zone": {"type": "string", "description": "The time zone for moments; by default UTC."},
    },
    "examples": [{"sql": "SELECT origin, MEASURE(flights) FROM flights GROUP BY origin"}],
}


def sql_router(catalog: Callable[[], SqlCatalog]) -> APIRouter:
    """Return the route `/sql`.

    Args:
        catalog: returns the catalogue, which answers what is not about cubes.
    """
    router = APIRouter(tags=["cubes"])

    @router.post("/sql")
    @answers(
        f"{SCHEMAS}:RowSet",
        "INVALID_QUERY",
        "NOT_ACCEPTABLE",
        takes=BODY,
        formats={ARROW: BINARY, CSV: TEXT, XLSX: BINARY},
        headers={"X-Notices": "`notices` as JSON, if there are any."},
    )
    async def answer_statement(request: Request, manager: Autowired[Manager]) -> Response:
        """Answer a `SELECT` over cubes. Cubes are tables, and their levels and measures are columns."""
        media_type = negotiate(", ".join(request.headers.getlist("accept")), FORMS)
        asked = _check_body(read_json(await request.body()))
        principal = principal_of(request)
        statements = CubeStatements(manager, access_of(request), principal.name if principal else "", catalog=catalog())
        try:
            rows = await while_connected(request, _run_statement(statements, asked))
        finally:
            statements.close()
        response = await rows_response(rows, rows.count, media_type, "answer")
        if rows.hints:
            response.headers["X-Notices"] = json.dumps(rows.hints)
        return response

    return router


class _StatementResult(RowSet):
    """The rows of a statement with its notices."""

    def head(self) -> dict[str, object]:
        """Return the JSON document without its rows."""
        return super().head() | ({"notices": self.hints} if self.hints else {})


async def _run_statement(statements: CubeStatements, asked: Mapping[str, Any]) -> _StatementResult:
    settings = {"timezone": asked.get("time-zone", "UTC")} | ({"measures": "lenient"} if asked.get("lenient") else {})
    settings |= {"partial_answers": "on"} if asked.get("partial") else {}
    values = asked.get("parameters", ())
    # A fraction is a numeric, as in the text of a statement. Other values take the type of their place.
    given = [arrow_type(NUMERIC.oid) if isinstance(value, float | Decimal) else None for value in values]
    statement = await statements.read(asked["sql"], given if any(given) else (), settings)
    rows = _build_row_set(await statement.run(values))
    rows.missing = statement.missing
    rows.hints = statement.notices
    return rows


def _check_body(document: object) -> Mapping[str, Any]:
    """Return the body of a request if it has the right fields."""
    if not isinstance(document, dict) or "sql" not in document:
        raise InvalidBodyError('the body is a JSON object such as {"sql": "SELECT …"}')
    for name, value in document.items():
        if name not in FIELDS:
            raise InvalidBodyError(f"there is no field {name!r}, but {', '.join(FIELDS)}", field=name)
        kind, text = FIELDS[name]
        if not isinstance(value, kind):
            raise InvalidBodyError(f"`{name}` is {text}", field=name)
    return document


def _build_row_set(table: pa.Table) -> _StatementResult:
    columns = [RowSetColumn(field.name, type_name(field.type)) for field in table.schema]
    rows = ArrowRows(columns, table.num_rows, {}, table)
    return _StatementResult(
        "", columns, count=table.num_rows, versions={}, stream=rows, statement=CubeStatement("", (), False)
    )


def type_name(kind: pa.DataType) -> str:
    """Return the name that results have for a type of Arrow.

    >>> type_name(pa.string()), type_name(pa.decimal128(15, 2)), type_name(pa.timestamp("us", "UTC"))
    ('string', 'decimal(15,2)', 'timestamp[UTC]')
    """
    if pa.types.is_decimal(kind):
        return f"decimal({kind.precision},{kind.scale})"
    if pa.types.is_timestamp(kind):
        return f"timestamp[{kind.tz}]" if kind.tz else "timestamp"
    if pa.types.is_list(kind):
        return f"{type_name(kind.value_type)}[]"
    return _NAMES.get(str(kind), str(kind))


_NAMES = {"bool": "boolean", "date32[day]": "date", "time64[us]": "time", "large_string": "string", "null": "string"}
