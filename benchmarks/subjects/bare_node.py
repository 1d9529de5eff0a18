"""FastAPI, uvicorn and DuckDB with the files of a folder, as one writes them by hand.

python -m benchmarks.subjects.bare_node PORT FOLDER
"""

from __future__ import annotations

import sys
from pathlib import Path

import duckdb
import orjson
import uvicorn
from fastapi import FastAPI, Response


def main(port: int, folder: Path) -> None:
    """Load every Parquet and CSV file of a folder into memory, then serve."""
    connection = duckdb.connect()
    for path in sorted([*folder.glob("*.parquet"), *folder.glob("*.csv")]):
        connection.execute(f"CREATE TABLE {path.stem} AS FROM '{path}'")
    api = FastAPI()

    @api.get("/health")
    def health() -> dict[str, str]:
        return {"status": "UP"}

    @api.get("/rows")
    def read_rows(sql: str) -> Response:
        return Response(
            orjson.dumps({"rows": connection.cursor().execute(sql).fetchall()}), media_type="application/json"
        )

    uvicorn.run(api, host="127.0.0.1", port=port, loop="asyncio", timeout_keep_alive=75)


if __name__ == "__main__":
    main(int(sys.argv[1]), Path(sys.argv[2]))
