"""Imports FastAPI without the validators of its models for the API documentation.

They take a third of the import, and are made when `/openapi.json` is first read. Import this module before FastAPI.
"""

from __future__ import annotations

from pydantic import BaseModel

BaseModel.model_config["defer_build"] = True  # FastAPI's models inherit it
try:
    import fastapi  # noqa: F401
finally:
    del BaseModel.model_config["defer_build"]
