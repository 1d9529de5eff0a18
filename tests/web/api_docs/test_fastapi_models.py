"""FastAPI without the validators of its models gives the same API documentation."""

from __future__ import annotations

import subprocess
import sys

import pytest

PROGRAM = """
import json, sys
if sys.argv[1] == "later":
    import app_framework.web.api_docs.fastapi_models
from fastapi import FastAPI
from fastapi.openapi.models import OpenAPI
from pydantic import BaseModel

class Item(BaseModel):
    name: str
    parts: list["Item"] = []

api = FastAPI(openapi_tags=[{"name": "items", "externalDocs": {"url": "https://example.org"}}])

@api.post("/items/{number}", tags=["items"])
def change(number: int, item: Item, dry: bool = False) -> Item: ...

print(OpenAPI.__pydantic_complete__, Item.__pydantic_complete__, json.dumps(api.openapi()))
"""


@pytest.mark.processes
def test_validators_are_made_when_the_documentation_is_read() -> None:
    """Models of the application are complete at once, so their errors are found at the start."""
    outcomes = [
        subprocess.run([sys.executable, "-c", PROGRAM, validators], capture_output=True, text=True, check=True).stdout
        for validators in ("now", "later")
    ]
    (made_now, *expected), (made_later, *found) = (outcome.split(" ", 2) for outcome in outcomes)
    assert found == expected
    assert (made_now, made_later) == ("True", "False")
