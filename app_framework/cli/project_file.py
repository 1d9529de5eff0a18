"""The name of a project's application in the `pyproject.toml` of the current folder.

[tool.app-framework]
app = "shop.main:app"
"""

from __future__ import annotations

import tomllib
from pathlib import Path

from app_framework.cli.failures import CommandError

FILE = "pyproject.toml"
_TOOL = "app-framework"
ENTRY = f"`app` under [tool.{_TOOL}] in {FILE}"
_EXAMPLE = f'Write app = "shop.main:app" under [tool.{_TOOL}], and nothing else.'


def read_project_target() -> str | None:
    """Return the application that the project names, or None.

    Raises:
        CommandError: the section is there, but cannot be used.
    """
    try:
        text = Path(FILE).read_text(encoding="utf-8-sig", errors="replace")
    except OSError:
        return None
    try:
        tools = tomllib.loads(text).get("tool")
    except tomllib.TOMLDecodeError as error:
        if f"tool.{_TOOL}" not in text:  # the file is the business of other tools
            return None
        raise CommandError(f"{FILE} is not valid TOML: {error}.", "Correct the file.") from error
    if not isinstance(tools, dict):
        return None
    if "app_framework" in tools:
        raise CommandError(f"{FILE} has a section [tool.app_framework].", f"Call it [tool.{_TOOL}].")
    section = tools.get(_TOOL, {})
    if not isinstance(section, dict) or section.keys() - {"app"} or not isinstance(section.get("app", ""), str):
        raise CommandError(f"[tool.{_TOOL}] in {FILE} does not name an application as `app`.", _EXAMPLE)
    target: str | None = section.get("app")
    return target
