"""Files with changes that lost against others, after a node with an earlier disk went on without the other nodes.

Both sides had acknowledged a change of the same entry. One has to lose, and an operator may need it. So it stays in the
folder ``conflicts`` of the node, as a line of JSON, until somebody deletes the file.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from pathlib import Path

from app_framework._internal.system.durability import sync_descriptor
from app_framework._internal.text.json_text import write
from app_framework.cluster.store.interface import Entry

FOLDER = "conflicts"
DECISIONS = "decisions"
"""The file with metadata entries that lost against later ones."""
EARLIER_DISKS = "earlier-disks"
"""The file with all metadata that a node had before `af cluster replace` gave its history up."""
DAMAGED_STORE = "damaged-store"
"""The file that names a damaged store, which was rebuilt from the copy of the metadata."""

_EXPLANATIONS = {
    EARLIER_DISKS: "most voting nodes started from old snapshots and lost acknowledged decisions. Those that this node "
    "had are in {}; write again what you need, and delete the file",
    DAMAGED_STORE: "the file with the decisions was damaged, and was rebuilt from a copy. Decisions of the last second "
    "before the node stopped may be lost. The details are in {}; delete the file when you have read it",
}


def conflicts_folder(data_dir: Path) -> Path:
    """Return the folder below a data folder that has these files."""
    return data_dir / FOLDER


def keep_conflicts(folder: Path, name: str, changes: Iterable[Mapping[str, object]]) -> Path:
    """Add changes durably to a file, and return its path."""
    folder.mkdir(parents=True, exist_ok=True)
    path = folder / f"{name}.jsonl"
    with path.open("ab") as file:
        file.write("".join(f"{write(change)}\n" for change in changes).encode())
        file.flush()
        sync_descriptor(file.fileno())
    return path


def keep_entries(folder: Path, name: str, entries: Iterable[Entry]) -> Path:
    """Add entries of the consensus store durably to a file, and return its path."""
    lines = [{"key": entry.key, "value": entry.value.decode(errors="replace")} for entry in entries]
    return keep_conflicts(folder, name, lines)


def explain_conflicts(folder: Path) -> str:
    """Return what to do about the files in a folder; empty without any."""
    paths = sorted(folder.glob("*.jsonl"))
    found = [_EXPLANATIONS[path.stem].format(path) for path in paths if path.stem in _EXPLANATIONS]
    if names := ", ".join(str(path) for path in paths if path.stem not in _EXPLANATIONS):
        found.append(
            f"entries were changed on two sides while this node was away. The changes that lost are in {names}; write "
            "again what you need, and delete the file"
        )
    return "; ".join(found)
