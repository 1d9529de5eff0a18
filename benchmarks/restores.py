"""`af restore` of a document database, against a program that restores the same documents into bare SQLite."""

from __future__ import annotations

import contextlib
import json
import sqlite3
import tempfile
from collections.abc import Iterator, Sequence
from itertools import count
from pathlib import Path

from benchmarks.bare_rows import created
from benchmarks.comparison import Case, Target
from benchmarks.processes import af, python, run_ms, served
from benchmarks.subjects.document import DOCUMENT
from benchmarks.wire import KeepAlive, post_bytes

DOCUMENTS = 50_000
BATCH = 5_000
PAGE = 1_000
BY_HAND = """
import sqlite3, sys
sqlite3.connect(sys.argv[2]).executescript("\\n".join(sqlite3.connect(sys.argv[1]).iterdump()))
"""


@contextlib.contextmanager
def compare_restores(documents: int = DOCUMENTS) -> Iterator[Sequence[Case]]:
    """Both sides are commands with their start, and end when the documents are on disk."""
    ids = [f"users/{number}" for number in range(2, documents + 1)]
    with tempfile.TemporaryDirectory(prefix="benchmark-restores-") as name:
        folder = Path(name)
        command = af("run", "benchmarks.subjects.document_node:app", "--server.port={port}", f"--app.data-dir={name}/a")
        with served(command, "/databases/Spade/docs/users/1") as node:
            url = f"http://127.0.0.1:{node.port}"
            _write_documents(node.port, ids)
            run_ms(af("backup", "--url", url, "--to", f"{name}/backups"))
            created(folder / "rows.db", ["users/1", *ids], DOCUMENT).close()
            numbers = count()

            def restore(target: str) -> float:
                return run_ms(af("restore", f"{name}/backups", "--url", url, "--database", "Spade", "--as", target))

            def restore_by_hand(target: str) -> float:
                return run_ms(python("-c", BY_HAND, f"{name}/rows.db", f"{name}/{target}"))

            restore("Checked")
            restore_by_hand("checked.db")
            _expect_equal(node.port, folder / "checked.db")
            yield [
                Case(
                    "documents-restore",
                    f"`af restore` of {documents:,} documents",
                    lambda: restore(f"Copy{next(numbers)}"),
                    {"Python and SQLite alone, from a dump": lambda: restore_by_hand(f"{next(numbers)}.db")},
                    Target(3.0),
                )
            ]


def _write_documents(port: int, ids: Sequence[str]) -> None:
    with KeepAlive(port) as connection:
        for first in range(0, len(ids), BATCH):
            lines = "".join(f'{{"id": "{id_}", "document": {DOCUMENT}}}\n' for id_ in ids[first : first + BATCH])
            response = connection.exchange(post_bytes("/databases/Spade/bulk", lines.encode(), "application/x-ndjson"))
            if response.status != 200:
                raise RuntimeError(f"the documents were refused: {response.body[:500]!r}")


def _expect_equal(port: int, file: Path) -> None:
    """Refuse to compare times unless both sides have the same documents.

    Raises:
        RuntimeError: they differ.
    """
    with contextlib.closing(sqlite3.connect(file)) as bare:
        expected = {id_: json.loads(text) for id_, text in bare.execute("SELECT id, text FROM rows")}
    found = {}
    query: dict[str, object] = {"limit": PAGE}
    with KeepAlive(port) as connection:
        while query.get("cursor", True):
            page = json.loads(connection.post("/databases/Checked/query", query).body)
            for document in page["results"]:
                id_ = document.pop("@metadata")["@id"]
                found[id_] = document
            query["cursor"] = page.get("cursor")
    if found != expected:
        raise RuntimeError(f"the {len(found):,} restored documents are not the {len(expected):,} original ones")
