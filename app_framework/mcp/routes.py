"""The route `/mcp`, to which assistants connect over HTTP."""

from __future__ import annotations

import logging
from collections.abc import Mapping
from functools import partial
from typing import Any

from fastapi import APIRouter
from starlette.requests import Request
from starlette.responses import Response

from app_framework.mcp.protocol import PARSE_ERROR, McpReply, handle_message
from app_framework.mcp.tools import TOOLS, CubeTools
from app_framework.olap import Manager
from app_framework.olap.http.section import CubePages
from app_framework.web.access import access_of
from app_framework.web.autowired import Autowired
from app_framework.web.content.encoding import dump_answer, dumps, json_text, loads
from app_framework.web.problems import problem_of
from app_framework.web.serving.disconnect import while_connected

_logger = logging.getLogger(__name__)

router = APIRouter(include_in_schema=False)


@router.post("/mcp")
async def answer_assistant(
    request: Request, manager: Autowired[Manager], pages: Autowired[CubePages | None]
) -> Response:
    """Answer a message of the Model Context Protocol."""
    base_url = str(request.base_url).rstrip("/")
    link = None if pages is None else lambda cube: base_url + pages.url(cube)
    tools = CubeTools(manager, access_of(request), link)
    body = await request.body()
    try:
        message = loads(body)
    except ValueError as error:
        reply = McpReply.error(400, None, PARSE_ERROR, f"the body is not JSON: {error}")
    else:
        reply = await while_connected(
            request, handle_message(message, request.headers.items(), TOOLS, partial(_call, tools))
        )
    if reply.message is None:
        return Response(status_code=reply.status)
    return Response(dumps(reply.message), reply.status, media_type="application/json")


async def _call(tools: CubeTools, name: str, arguments: Mapping[str, Any]) -> Mapping[str, Any]:
    """Return the result of a tool. An error is a result, so that the model reads it."""
    try:
        result = await tools.call(name, arguments)
    except Exception as error:
        problem = problem_of(error)
        if problem.code == "INTERNAL":
            _logger.error("the tool %s failed", name, exc_info=error)
        return {"content": [{"type": "text", "text": "\n".join(problem.sentences)}], "isError": True}
    text = dump_answer(result).decode()  # it keeps the time zone of the query
    return {"content": [{"type": "text", "text": text}], "structuredContent": json_text(text), "isError": False}
