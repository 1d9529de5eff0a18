"""The files below `/assets`, from the folders of the frame and of starters."""

from __future__ import annotations

import hashlib
from collections.abc import Mapping
from functools import cache
from pathlib import Path

from app_framework.errors import UserError

STATIC = Path(__file__).parent.parent / "static"
SWAGGER_UI = ("swagger-ui.css", "swagger-ui-bundle.js")
"""The assets that come from the package `fastapi_offline`."""
CHART_LIBRARY = "plotly.min.js"
"""The asset that comes from the package `plotly`."""


@cache
def find_assets(folders: tuple[Path, ...]) -> Mapping[str, Path]:
    """Return the files of the frame and of some folders by their path below `/assets`.

    Raises:
        UserError: if two folders have a file with the same path.
    """
    found: dict[str, Path] = {}
    for folder in (STATIC, *folders):
        for file in filter(Path.is_file, folder.rglob("*")):
            name = file.relative_to(folder).as_posix()
            if found.setdefault(name, file) != file:
                raise UserError(
                    f"{found[name]} and {file} would both be served at /assets/{name}. "
                    "Put the assets of a starter into a subfolder with its name."
                )
    return found


@cache
def digest_assets(folders: tuple[Path, ...]) -> str:
    """Return a short text that changes with any of these files, and is the same on all nodes that have them."""
    digest = hashlib.sha256()
    for name, file in sorted(find_assets(folders).items()):
        digest.update(f"{name}\0{hashlib.sha256(file.read_bytes()).hexdigest()}".encode())
    return digest.hexdigest()[:12]
