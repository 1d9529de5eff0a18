"""Conversion of the options of `af node start` and `af witness` to settings, including the options of other systems.

>>> settings_of(NodeFlags(name="node1", port=8081, peers=("localhost:8080",)))["cluster.peers"]
'["localhost:8080"]'
"""

from __future__ import annotations

import json
import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from urllib.parse import urlsplit

from app_framework.cli.failures import CommandError

Settings = dict[str, str]

_LOG_FILE = "node.log"


@dataclass(frozen=True, slots=True)
class NodeFlags:
    """The values of the options."""

    name: str | None = None  # the name of the node
    port: int | None = None  # the port of its HTTP server
    data_dir: Path | None = None  # its data folder
    peers: tuple[str, ...] = ()  # running nodes, as URLs or ``host:port``
    listen: str | None = None  # the ``host:port`` or URL to listen on, from `qdbd -a` or `--ServerUrl`
    root: Path | None = None  # its data folder, from `qdbd --root` or `--DataDir`
    log_file: Path | None = None  # the log file, from `qdbd -l`
    log_folder: Path | None = None  # the log folder, from `--Logs.Path`


def settings_of(flags: NodeFlags) -> Settings:
    """Return the settings for the given options.

    Raises:
        CommandError: if an address is invalid, or two options contradict each other.
    """
    found: Settings = {}
    if flags.listen is not None:
        host, port = listen_address(flags.listen)
        found |= {"server.address": host, "server.port": str(port)}
    if flags.port is not None:
        _require_agreement("--port", str(flags.port), "the address to listen on", found.get("server.port"))
        found["server.port"] = str(flags.port)
    if flags.data_dir is not None and flags.root is not None:
        _require_agreement("--data-dir", str(flags.data_dir), "--root", str(flags.root))
    folder = flags.data_dir or flags.root
    if folder is not None:
        found["app.data-dir"] = str(folder)
    if flags.name is not None:
        found["cluster.node.name"] = flags.name
    elif flags.listen is not None or flags.root is not None:
        # Other systems with these options have no node names. As the name of the application, this one has a lower
        # priority than a configured name and the name that is stored in the data folder.
        found["app.name"] = _derive_name(flags)
    if flags.peers:
        found["cluster.peers"] = json.dumps(flags.peers, ensure_ascii=False)
    log_file = flags.log_file or (flags.log_folder / _LOG_FILE if flags.log_folder else None)
    if log_file is not None:
        found["logging.file.name"] = str(log_file)
    return found


def as_arguments(settings: Mapping[str, str], given: Sequence[str]) -> tuple[str, ...]:
    """Return settings as command-line arguments, followed by the given ones, which take precedence.

    >>> as_arguments({"server.port": "1", "app.name": "a"}, ["--server.port=2"])
    ('--app.name=a', '--server.port=2')
    """
    own = {argument.removeprefix("--").partition("=")[0] for argument in given}
    return (*(f"--{key}={value}" for key, value in settings.items() if key not in own), *given)


def listen_address(text: str) -> tuple[str, int]:
    """Return host and port of ``127.0.0.1:2836`` or ``http://127.0.0.2:8080``.

    Raises:
        CommandError: if the text is neither.
    """
    try:
        parts = urlsplit(text if "://" in text else f"//{text}")
        host, port = parts.hostname, parts.port
    except ValueError:
        host = None
        port = None
    if not host or port is None:
        raise CommandError(f"'{text}' is not an address to listen on.", "Write host and port, such as 127.0.0.1:8080.")
    return host, port


def peers_of(texts: Sequence[str]) -> tuple[str, ...]:
    """Return the addresses of running nodes without repetitions. A text may contain several, separated by commas.

    Raises:
        CommandError: if an address is invalid.
    """
    found = [address.strip().rstrip("/") for text in texts for address in text.split(",") if address.strip()]
    for address in found:
        if not _is_address(address):
            raise CommandError(
                f"'{address}' is not an address of a node.", "Write its URL or host and port: http://localhost:8080"
            )
    return tuple(dict.fromkeys(found))


def _is_address(text: str) -> bool:
    try:
        parts = urlsplit(text if "://" in text else f"http://{text}")
        return parts.scheme in ("http", "https") and bool(parts.hostname) and (parts.port is not None or "://" in text)
    except ValueError:
        return False


def _require_agreement(flag: str, value: str, other_flag: str, other: str | None) -> None:
    if other is not None and other != value:
        raise CommandError(f"{flag} says {value}, {other_flag} says {other}.", "Use only one of them.")


def _derive_name(flags: NodeFlags) -> str:
    """Return a name that is the same at the next start, from the data folder or else from the address.

    >>> _derive_name(NodeFlags(root=Path("Data/1"))), _derive_name(NodeFlags(listen="127.0.0.2:2836"))
    ('node-1', 'node-127-0-0-2-2836')
    """
    named = flags.root is not None and flags.root.name
    text = named or "-".join(map(str, listen_address(flags.listen or "")))
    plain = re.sub(r"[^A-Za-z0-9_-]+", "-", text).strip("-") or "node"
    return plain if plain[0].isalpha() else f"node-{plain}"
