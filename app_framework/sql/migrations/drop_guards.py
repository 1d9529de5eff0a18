"""Adds a guard to a generated migration for each table and column that it drops."""

from __future__ import annotations

import ast
from collections.abc import Collection
from pathlib import Path

from alembic.script import Script

from app_framework.sql.migrations.history import Drop, list_drops
from app_framework.sql.migrations.python_code import write_call, write_optional

_IMPORT = "from app_framework.sql.migrations import refuse_data_loss"
_COMMENT = "# Remove a line to allow the loss of its values."


def add_guards(script: Script, function: str, derived: Collection[Drop] = ()) -> None:
    """Begin `upgrade` or `downgrade` with the guards. They come first, because MySQL cannot roll other steps back.

    The file is edited, because Alembic may have written it, with the template and the hooks of a project.
    """
    drops = [drop for drop in list_drops(script, function) if drop not in derived]
    if not drops:
        return
    path = Path(script.path)
    source = path.read_text(encoding="utf-8")
    lines = source.split("\n")
    module = ast.parse(source)
    steps = next(node for node in module.body if isinstance(node, ast.FunctionDef) and node.name == function)
    first_step = steps.body[0] if ast.get_docstring(steps) is None else steps.body[1]
    margin = lines[first_step.lineno - 1][: first_step.col_offset]
    before = first_step.lineno - 1
    while lines[before - 1].lstrip().startswith("#"):  # a comment stays with its step
        before -= 1
    guards = "\n".join([_COMMENT, *map(_write_guard, drops)])
    lines[before:before] = [margin + line for line in guards.split("\n")]
    imports = [
        node for node in module.body[: module.body.index(steps)] if isinstance(node, ast.Import | ast.ImportFrom)
    ]
    after = max((node.end_lineno or 0 for node in imports), default=0)
    if _IMPORT not in lines:
        lines.insert(after, _IMPORT)
    path.write_text("\n".join(lines), encoding="utf-8", newline="\n")


def _write_guard(drop: Drop) -> str:
    names = [repr(name) for name in (drop.table, drop.column) if name is not None]
    return write_call("refuse_data_loss", *names, schema=write_optional(drop.schema))
