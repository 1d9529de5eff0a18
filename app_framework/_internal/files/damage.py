"""Damaged files: the check that finds them, and the folder in which they are quarantined."""

from __future__ import annotations

import sqlite3
import tempfile
from collections.abc import Callable
from contextlib import closing
from pathlib import Path

from app_framework._internal.system.durability import sync

QUARANTINE = "damaged"
"""The folder of the files that were quarantined. Only an operator deletes them."""
CHECKED_AT_START_BYTES = 32 << 20
"""The largest file that is read completely before it is used. A larger one would delay the start."""
_COMPANIONS = ("-wal", "-shm", "-journal", ".wal")
_STEPS_BETWEEN_CANCELS = 100_000

Check = Callable[[sqlite3.Connection], str]
"""Returns what is wrong with an open file; empty if nothing is."""


def find_damage(path: Path, *checks: Check, is_cancelled: Callable[[], bool] | None = None) -> str:
    """Return why a SQLite file is damaged; empty if no check finds anything. The file is not changed.

    Without checks, this finds only a file that is missing, truncated, or overwritten at its beginning.

    Raises:
        sqlite3.Error: the file cannot be read for another reason, such as permissions, or the check was cancelled.
    """
    if loss := find_loss(path):  # SQLite would take it for a new database, and delete its log
        return loss
    try:
        with closing(sqlite3.connect(f"{path.absolute().as_uri()}?mode=ro", uri=True)) as connection:
            connection.set_progress_handler(is_cancelled, _STEPS_BETWEEN_CANCELS)
            connection.execute("PRAGMA ignore_check_constraints=ON")
            connection.execute("SELECT count(*) FROM sqlite_master").fetchall()
            return next(filter(None, (check(connection) for check in checks)), "")
    except sqlite3.Error as error:
        if not is_corruption(error):
            raise
        return describe_corruption(error)


def find_loss(path: Path) -> str:
    """Return that a file is missing or has no bytes; empty if it has some."""
    try:
        return "" if path.stat().st_size else "is empty"
    except FileNotFoundError, NotADirectoryError:
        return "is missing"


def check_pages(connection: sqlite3.Connection) -> str:
    """Read every page, and check the structure of all tables and indexes."""
    return _run_pragma(connection, "quick_check")


def check_pages_and_indexes(connection: sqlite3.Connection) -> str:
    """Also compare each index with its table, which takes several times as long."""
    return _run_pragma(connection, "integrity_check")


def _run_pragma(connection: sqlite3.Connection, name: str) -> str:
    ((result,), *_) = connection.execute(f"PRAGMA {name}(1)").fetchall()
    return "" if result == "ok" else describe_corruption(result.splitlines()[-1])


def check_json_text(connection: sqlite3.Connection, table: str, text: str) -> str:
    """Find zeros in JSON. The last page of a long value has no structure, so SQLite accepts zeros in its place."""
    # `printf` stops at the first zero, and finds it sooner than `instr`. The dot keeps its result from being null.
    is_cut = f"length(CAST(printf('%s.', {text}) AS BLOB)) <= length(CAST({text} AS BLOB))"
    found = connection.execute(f"SELECT 1 FROM {table} WHERE {is_cut} LIMIT 1")  # noqa: S608
    return describe_corruption(f"one of its {table} has zeros in place of text") if found.fetchall() else ""


def refuse_zeros(text: str) -> str:
    """Return stored JSON. Raise SQLite's error for a damaged file if `check_json_text` would find it."""
    if "\0" in text:
        error = sqlite3.DatabaseError("a value has zeros in place of text")
        error.sqlite_errorname = "SQLITE_CORRUPT"
        raise error
    return text


def is_corruption(error: BaseException) -> bool:
    """Return whether an error of SQLite says that a file is damaged, rather than full, locked or read-only."""
    name = str(getattr(error, "sqlite_errorname", ""))
    return name.startswith(("SQLITE_CORRUPT", "SQLITE_NOTADB")) or _is_undecodable(error)


def _is_undecodable(error: object) -> bool:
    """Return whether a stored text is no longer UTF-8. Python finds that, not SQLite, so the error has no code."""
    return isinstance(error, sqlite3.OperationalError) and str(error).startswith("Could not decode to UTF-8")


def describe_corruption(finding: object) -> str:
    """Return a finding as the end of a sentence about a file."""
    if _is_undecodable(finding):  # its message quotes the user's data
        finding = "a value has other bytes in place of text"
    return f"is truncated or damaged ({finding})"


def quarantine(path: Path, folder: Path) -> Path | None:
    """Move a file with its logs, or a folder, into a new folder below ``folder/damaged``, and return its new path.

    Return None if there was nothing to move.
    """
    # The file goes last. After a crash, a new file would otherwise get the log of this one.
    moved = [file for file in (*(Path(f"{path}{suffix}") for suffix in _COMPANIONS), path) if file.exists()]
    if not moved:
        return None
    (folder / QUARANTINE).mkdir(exist_ok=True)
    target = Path(tempfile.mkdtemp(prefix=f"{path.relative_to(folder).parts[0]}.", dir=folder / QUARANTINE))
    for file in moved:
        file.rename(target / file.name)
    for directory in (target, target.parent, path.parent):
        sync(directory)
    return target / path.name


def describe_quarantined(folder: Path) -> str:
    """Return the replicas that were quarantined in a folder, and what to do with them; empty without any."""
    files = ", ".join(map(str, sorted((folder / QUARANTINE).glob("*/*.db"))))
    return files and (
        f"damaged files were set aside: {files}. Changes that no other node had received are only in them. Check the "
        "disk, and then delete them"
    )
