"""The pages that let Sphinx document every exported name from its docstring."""

from __future__ import annotations

import inspect
import re
import sys
import textwrap
from collections.abc import Iterator

from sphinx.pycode import ModuleAnalyzer

from docs.exports import FEATURED, list_exports, list_featured

EXAMPLE = re.compile(r"(^\S.*\n\n)(?=    )", re.MULTILINE)
"""The end of a paragraph that is followed by indented code."""
CODE = re.compile(r"@\w|[\w, ]+ = |(from|import|(async )?(def|with)|class) \S.*[:\w]$")


def write_package_pages(packages: list[str]) -> Iterator[str]:
    """Yield the page of each package as reStructuredText. What has several names is described under the first."""
    first_names: dict[int, str] = {}
    for package in packages:
        entries = [f"{package}\n{'=' * len(package)}", f".. automodule:: {package}"]
        for heading, names in _divide_names(package).items():
            if heading and names:
                entries.append(f"{heading}\n{'-' * len(heading)}")
            for name in names:
                value = getattr(sys.modules[package], name)
                if callable(value) and (first := first_names.get(id(value))):
                    entries.append(f".. py:data:: {name}\n\n   The same as :py:obj:`{first}`.")
                else:
                    first_names[id(value)] = f"{package}.{name}"
                    entries.append(_write_entry(name, value))
        yield "\n\n".join(entries) + "\n"


def link_featured(overview: str) -> str:
    """Return the overview with a link from each listed name to its description."""
    return FEATURED.sub(
        lambda row: row["start"] + re.sub(r"`([\w.]+)`", rf"{{py:obj}}`~{row['package']}.\1`", row["names"]), overview
    )


def _divide_names(package: str) -> dict[str, list[str]]:
    """Return the names of a package by the heading of their section. The first one may have no heading."""
    common = [name for place, name in list_featured("For applications") if place == package]
    others = [name for name in list_exports(package) if name not in common]
    return {"For applications": common, "For starters and special cases": others} if common else {"": others}


def _write_entry(name: str, value: object) -> str:
    if inspect.isroutine(value):
        return f".. autofunction:: {name}"
    if inspect.isclass(value):
        if not value.__module__.startswith("app_framework"):
            return f".. py:class:: {name}\n\n   The same as `{value.__module__}.{value.__name__}`."
        foreign = (each.__name__ for each in value.__mro__ if not each.__module__.startswith("app_framework"))
        return f".. autoclass:: {name}\n   :members:\n   :inherited-members: {', '.join(foreign)}"
    lines = _describe_value(name, value).splitlines()
    convert_docstring(None, lines)
    return f".. py:data:: {name}\n\n" + textwrap.indent("\n".join(lines), "   ")


def _describe_value(name: str, value: object) -> str:
    """Return the text below the assignment of a constant or an alias. Sphinx looks only where it is exported."""
    for place, module in sorted(sys.modules.items()):
        is_there = place.startswith("app_framework") and vars(module).get(name) is value
        if is_there and (lines := ModuleAnalyzer.for_module(place).find_attr_docs().get(("", name))):
            return "\n".join(lines)
    is_ours = inspect.ismodule(value) or type(value).__module__.startswith("app_framework")
    return (inspect.getdoc(value) or "") if is_ours else f"`{value!r}`"


def convert_docstring(_app: object, *arguments: list[str]) -> None:
    """Mark the examples of a docstring, which are only indented, as in Markdown. Its lines are the last argument."""
    lines = arguments[-1]
    if len(lines) > 2 and CODE.match(lines[2]):  # an example without text after it has lost its indentation
        lines[2:] = [f"    {line}" for line in lines[2:]]
    lines[:] = EXAMPLE.sub(r"\1::\n\n", "\n".join(lines)).split("\n")
