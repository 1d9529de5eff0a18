"""Conversion of a `config.json` of JettraDBVM to the settings of a node.

{"Host": "0.0.0.0", "Port": 8080, "DataDir": "data", "distributed": true, "NodeID": "node1", "Bootstrap": true,
 "Peers": []}
"""

from __future__ import annotations

import json
from collections.abc import Iterable, Mapping
from pathlib import Path
from typing import Any

from app_framework.cli.failures import CommandError
from app_framework.cli.node_settings import Settings, peers_of
from app_framework.errors import did_you_mean, near_matches

NAME = "config.json"
BYTES_MAX = 1024 * 1024
_IDENTIFYING_KEYS = frozenset({"nodeid", "distributed", "bootstrap", "peers"})
"""Keys of which such a file has at least one. Otherwise it belongs to another program."""


def find_config_json(folders: Iterable[Path]) -> Path | None:
    """Return the first `config.json` of a node in some folders. Files of other programs are ignored."""
    for folder in folders:
        path = folder / NAME
        if path.is_file() and path.stat().st_size <= BYTES_MAX and _is_ours(path):
            return path
    return None


def read_config_json(path: Path) -> Settings:
    """Return the settings in the file. Relative folders are relative to the file.

    Raises:
        CommandError: if the file is invalid; the error names the place and the correct form.
    """
    document = _parse_file(path)
    found: Settings = {}
    for key, value in document.items():
        known = _KEYS.get(key.lower())
        if known is None:
            near = did_you_mean(near_matches(key, (name for name, *_ in _KEYS.values())))
            raise CommandError(f"{path}: there is no key '{key}'.", near or f"It knows {_names()}.")
        name, kind, expected = known
        if not isinstance(value, kind) or (isinstance(value, bool) and kind is not bool):
            raise CommandError(f"{path}: {name} is {json.dumps(value)}.", f"Write {expected}.")
        try:
            found |= _settings(name, value, path.absolute().parent)
        except CommandError as error:
            raise CommandError(f"{path}: {name}: {error.description}", error.action) from None
    return found


def _is_ours(path: Path) -> bool:
    """Return whether a file belongs to a node.

    Invalid JSON is accepted here, because reading it later reports the place.
    """
    try:
        document = json.loads(path.read_text(encoding="utf-8"))
    except ValueError, OSError:
        return True
    return isinstance(document, dict) and any(str(key).lower() in _IDENTIFYING_KEYS for key in document)


def _parse_file(path: Path) -> Mapping[str, Any]:
    try:
        text = path.read_text(encoding="utf-8")
        document = json.loads(text)
    except json.JSONDecodeError as error:
        raise CommandError(
            f"{path}:{error.lineno}:{error.colno}: {error.msg}.", "Fix the JSON in that file."
        ) from error
    except UnicodeDecodeError as error:
        raise CommandError(f"{path} is not UTF-8 text.", "Save it as UTF-8.") from error
    if not isinstance(document, dict):
        raise CommandError(f"{path} is not a JSON object.", 'Write {"NodeID": "node1", "Port": 8080, …}.')
    return document


def _settings(name: str, value: Any, folder: Path) -> Settings:
    """Return the settings for one key of a file in a folder."""
    match name:
        case "Host":
            return {"server.address": value}
        case "Port" if 0 <= value <= 65535:
            return {"server.port": str(value)}
        case "Port":
            raise CommandError(f"{value} is not a port.", "Write a number from 0 to 65535.")
        case "DataDir":
            return {"app.data-dir": str(folder / value)}
        case "distributed":
            return {} if value else {"cluster.enabled": "false"}
        case "NodeID" if value.strip():
            return {"cluster.node.name": value}
        case "NodeID":
            raise CommandError("it is empty.", 'Write a name such as "node1".')
        case "Bootstrap":
            return {"cluster.bootstrap": str(value).lower()}
    peers = peers_of([str(address) for address in value])
    return {"cluster.peers": json.dumps(list(peers))} if peers else {}


_KEYS: Mapping[str, tuple[str, type, str]] = {
    "host": ("Host", str, "an address in quotes"),
    "port": ("Port", int, "a number"),
    "datadir": ("DataDir", str, "a folder in quotes"),
    "distributed": ("distributed", bool, "true or false"),
    "nodeid": ("NodeID", str, "a name in quotes"),
    "bootstrap": ("Bootstrap", bool, "true or false"),
    "peers": ("Peers", list, "a list of URLs"),
}
"""For each key in lower case: its usual spelling, its type, and a description of valid values."""


def _names() -> str:
    return ", ".join(name for name, *_ in _KEYS.values())
