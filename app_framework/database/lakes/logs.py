"""The two checks of a table's log that are made without its library."""

from __future__ import annotations

import gzip
import json
from typing import Any

from app_framework.database.lakes.folder import DELTA_COMMIT, DELTA_LOG, ICEBERG_LOG, ICEBERG_METADATA, Folder
from app_framework.files.errors import FileRefusedError
from app_framework.files.formats import LakeFormat

VERSION_HINT = "version-hint.text"
_NAME_THE_METADATA = "Name the table with its `catalog`, or the file of metadata that is current"


def find_metadata(table: Folder) -> str:
    """Return the name of the current file of metadata of an Iceberg table.

    Raises:
        FileRefusedError: there is none, or only the catalog knows which one counts.
    """
    numbered: dict[int, list[str]] = {}
    names = (table / ICEBERG_LOG).list_names()
    for name in names:
        if found := ICEBERG_METADATA.fullmatch(name):
            numbered.setdefault(int(found[1]), []).append(name)
    # The hint is empty while a writer replaces it.
    if VERSION_HINT in names and (hint := (table / ICEBERG_LOG).read(VERSION_HINT).decode(errors="replace").strip()):
        return _follow_hint(table, hint, names, numbered)
    if not numbered:
        raise FileRefusedError("there is no Iceberg table", file=str(table))
    # A commit that failed leaves a second file with its number. A table that was created again begins at 0.
    oldest = numbered[min(numbered)]
    newest = numbered[max(numbered)]
    if len(newest) > 1 or len({_read_metadata(table, name).get("table-uuid") for name in {*oldest, *newest}}) > 1:
        raise FileRefusedError("its metadata has several histories", file=str(table), advice=_NAME_THE_METADATA)
    return newest[0]


def _follow_hint(table: Folder, hint: str, names: list[str], numbered: dict[int, list[str]]) -> str:
    """Return the file of metadata whose number or name is in the hint."""
    spelled = {
        f"{prefix}{hint}{suffix}" for prefix in ("", "v") for suffix in ("", ".metadata.json", ".gz.metadata.json")
    }
    named = [name for name in names if name in spelled] or (numbered.get(int(hint), []) if hint.isdecimal() else [])
    if len(named) != 1:
        reason = f"{'several files of metadata match' if named else 'no file of metadata matches'} it"
    elif ICEBERG_METADATA.fullmatch(named[0]) and named[0] not in (newest := numbered[max(numbered)]):
        # Either the hint is stale or that file was never committed. Spark assumes the first, and PyIceberg the second.
        reason = f"there is also {max(newest)}"
    else:
        return named[0]
    text = f"its {VERSION_HINT} says {hint[:100]!r}, but {reason}"
    raise FileRefusedError(text, file=str(table), advice=_NAME_THE_METADATA)


def has_only_appends(table: Folder, kind: LakeFormat) -> bool:
    """Return whether the log is complete, and shows that no row was ever removed."""
    try:
        if kind == "iceberg":
            metadata = _read_metadata(table, find_metadata(table))
            left = {snapshot["snapshot-id"]: snapshot for snapshot in metadata["snapshots"]}
            current = metadata["current-snapshot-id"]
            while current is not None and left[current]["summary"]["operation"] == "append":
                first = left.pop(current)
                current = first.get("parent-snapshot-id")
                if current is None:  # which it may also be because the parent has expired
                    return not left and first.get("sequence-number", 0) <= 1
            return False
        log = table / DELTA_LOG
        commits = sorted(filter(DELTA_COMMIT.fullmatch, log.list_names()))
        actions = (json.loads(line) for name in commits for line in log.read(name).splitlines() if line.strip())
        removes = (action.get("remove") or (action.get("add") or {}).get("deletionVector") for action in actions)
        return commits[-1] == f"{len(commits) - 1:020}.json" and not any(removes)
    except FileRefusedError, OSError, ValueError, LookupError:
        return False


def _read_metadata(table: Folder, name: str) -> Any:
    content = (table / ICEBERG_LOG).read(name)
    return json.loads(gzip.decompress(content) if ".gz." in name else content)
