"""Configured values as a YAML tree like that of `application.yml`, with the place of each value as a comment."""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping
from dataclasses import replace
from typing import TYPE_CHECKING

from app_framework._internal.installation import install_command
from app_framework._internal.text.yaml_text import scalar
from app_framework.cli.failures import CommandError
from app_framework.errors import did_you_mean

if TYPE_CHECKING:
    from app_framework.boot import Environment
    from app_framework.boot.config.environment import Setting

Tree = dict[str | int, "Tree | Setting"]

_STEP = re.compile(r"\[(?P<bracketed>[^\]]*)\]|(?P<name>[^.\[]+)")
_COMMENT_COLUMN_MAX = 56


def without_secrets(environment: Environment, settings: Iterable[Setting]) -> list[Setting]:
    """Return the settings without secrets. The value of a secret is also hidden under other keys."""
    from app_framework.boot.management.redaction import Redactor, known_secrets

    redactor = Redactor(known_secrets(environment))
    return [replace(setting, value=redactor.mask_value(setting.value)) for setting in settings]


def setting_tree(settings: Mapping[str, Setting]) -> Tree:
    """Return the settings as a tree of the parts of their keys. Items of lists have their number as key."""
    root: Tree = {}
    for key, setting in settings.items():
        *above, last = _split_key(key)
        here = root
        for step in above:
            below = here.setdefault(step, {})
            here = below if isinstance(below, dict) else {}
        here[last] = setting
    return root


def to_yaml(tree: Tree) -> str:
    """Return a tree as YAML with aligned comments."""
    rows = _rows(tree)
    column = min(max((len(text) for text, _ in rows), default=0), _COMMENT_COLUMN_MAX)
    return "\n".join(f"{text.ljust(column)}  # {origin}" if origin else text for text, origin in rows) or "{}"


def _split_key(key: str) -> list[str | int]:
    """Return the parts of a key. Brackets contain either the number of a list item or a key with dots."""
    found: list[str | int] = []
    for match in _STEP.finditer(key):
        bracketed = match["bracketed"]
        found.append(int(bracketed) if bracketed and bracketed.isdecimal() else bracketed or match["name"] or "")
    return found


def _rows(tree: Tree) -> list[tuple[str, str]]:
    """Return each line with its comment."""
    rows: list[tuple[str, str]] = []
    for step, node in tree.items():
        if not isinstance(node, dict):
            head = "- " if isinstance(step, int) else f"{scalar(step)}: "
            rows.append((head + scalar(node.value), str(node.origin)))
        elif isinstance(step, int):
            rows += [(("  " if at else "- ") + text, origin) for at, (text, origin) in enumerate(_rows(node))]
        else:
            rows.append((f"{scalar(step)}:", ""))
            rows += [(f"  {text}", origin) for text, origin in _rows(node)]
    return rows


def unknown_key(key: str, environment: Environment) -> CommandError:
    """Return the error for a key, with similar keys or with the starter that would define it."""
    from app_framework.boot.config.missing_starters import KNOWN_STARTERS

    section = key.partition(".")[0]
    owner = KNOWN_STARTERS.get(section)
    claimed = {known.partition(".")[0] for known in environment.effective(defaults=True)}
    if owner and section not in claimed:
        text = f"No property is called '{key}': {owner}, which would own it, is not installed."
        return CommandError(text, install_command(owner))
    near = did_you_mean(environment.near_keys(key))
    return CommandError(f"No property is called '{key}'.", near or "af config show lists them all.")
