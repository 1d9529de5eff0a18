"""A node that serves the routes of a FastAPI application."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager

from app_framework.testing import Client, ContextRunner
from app_framework.web.autoconfigure import WebAutoConfiguration

RUNNER = ContextRunner([WebAutoConfiguration]).properties({"server.enabled": False})


@contextmanager
def serving(*sources: object) -> Iterator[Client]:
    with RUNNER.sources(*sources).run() as context, Client(context) as client:
        yield client


def mine() -> str:
    return "mine"
