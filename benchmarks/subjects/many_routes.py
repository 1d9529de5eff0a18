"""An application with many routes, each with a model of its own.

python -m benchmarks.subjects.many_routes COUNT --server.port=PORT
"""

from __future__ import annotations

import sys

from fastapi import APIRouter
from pydantic import create_model

from app_framework import Application


async def read_item(key: int) -> dict[str, int]:
    return {"key": key}


if __name__ == "__main__":
    router = APIRouter()
    for number in range(int(sys.argv[1])):
        router.get(f"/items{number}/{{key}}", response_model=create_model(f"Item{number}", key=(int, ...)))(read_item)
    sys.exit(Application(name="many-routes", sources=[router]).run(sys.argv[2:]))
