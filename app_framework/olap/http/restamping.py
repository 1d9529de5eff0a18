"""Gives a cached response later versions in which its tables are the same, because its own may become unreadable."""

from __future__ import annotations

import json
from collections.abc import Mapping
from dataclasses import replace

from starlette.responses import Response

from app_framework.olap.execution.arrow import replace_metadata
from app_framework.olap.http.answer_cache import EncodedAnswer
from app_framework.web.api_docs.openapi import JSON
from app_framework.web.content.encoding import dumps
from app_framework.web.content.http_headers import ARROW, tag_headers


def restamp_answer(answer: EncodedAnswer, versions: Mapping[str, int], tag: str) -> EncodedAnswer:
    """Return a response in JSON, CSV or Arrow with other versions, and with their entity tag."""
    body = answer.body
    headers = {**answer.headers, **tag_headers(tag)}
    stamps = {node: versions[node] for node in answer.versions}
    if answer.media_type.startswith(JSON):
        # Members cannot be mistaken for the field: they come before it, and their quotes are escaped.
        before, field, after = body.rpartition(b'"versions":' + dumps(answer.versions))
        assert field, "every answer names its versions"
        body = b"".join([before, b'"versions":', dumps(stamps), after])
    else:
        headers["X-Versions"] = json.dumps(stamps)
        if answer.media_type == ARROW:
            body = replace_metadata(body, "versions", headers["X-Versions"])
    response = Response(body, headers=headers, media_type=answer.media_type)
    return replace(answer, body=body, headers=headers, key=tag, response=response, versions=stamps)
