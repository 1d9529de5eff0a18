"""The same routes as an application and in plain FastAPI, with a log handler of their own.

uvicorn --factory benchmarks.subjects.hosted:create_application
uvicorn --factory benchmarks.subjects.hosted:create_plain
"""

from __future__ import annotations

import json
import logging

from fastapi import APIRouter, FastAPI
from starlette.types import ASGIApp

LOGGER = logging.getLogger("shop")
router = APIRouter()


class JsonFormatter(logging.Formatter):
    """Writes JSON, as the formatter of structlog does, and retains the last line."""

    last_line = ""

    def format(self, record: logging.LogRecord) -> str:
        """Return the line of a record."""
        self.last_line = json.dumps({"event": record.getMessage(), "level": record.levelname.lower()})
        return self.last_line


FORMATTER = JsonFormatter()


@router.get("/articles/{count}")
async def list_articles(count: int) -> list[dict[str, int]]:
    """Return some rows."""
    return [{"article": number, "stock": number * 3} for number in range(count)]


@router.get("/log/{count}")
async def write_log(count: int) -> str:
    """Log some lines, and return the last one."""
    for number in range(count):
        LOGGER.info("order %s of customer %s was shipped", number, f"c{number % 97}")
    return FORMATTER.last_line


def create_plain() -> ASGIApp:
    """Return the routes without the framework."""
    _add_handler()
    app = FastAPI()
    app.include_router(router)
    return app


def create_application() -> ASGIApp:
    """Return the routes as an application with a secret, which the log has to mask."""
    from app_framework.boot import Application, ConfigProperties, SecretStr

    class ShopProperties(ConfigProperties, prefix="shop"):
        key: SecretStr

    _add_handler()
    return Application("shop", sources=[router, ShopProperties])


def _add_handler() -> None:
    handler = logging.StreamHandler()
    handler.setFormatter(FORMATTER)
    logging.getLogger().addHandler(handler)
    LOGGER.setLevel(logging.INFO)
