"""Links from the names that a page mentions to their entries in the Python reference."""

from __future__ import annotations

import re
import sys
from collections.abc import Iterable

from docs.exports import list_exports

MENTION = re.compile(
    r"^```.*?^```$|^#[^\n]*|\[[^\]\[]*\]\(|\{py:obj\}`[^`]*`|``.*?``"  # blocks, headings and links stay as they are
    r"|`(?P<text>@?(?P<package>app_framework(?:\.[a-z_]+)*\.)?(?P<name>[A-Za-z]\w*)(?P<member>\.\w+)?"
    r"(?:\([^`<>\\\n]*\)|\[[^`<>\\\n]*\])?)`"
    r"|`[^`]*`",
    re.MULTILINE | re.DOTALL,
)
NOT_PYTHON = re.compile(r"[a-z]+$|[A-Z]+$|@[A-Z]")
"""A word that may as well be a setting or a keyword of SQL, or an annotation of Spring."""
IMPORT = re.compile(r"^(?:>>> |\s*)from ([\w.]+) import (\([^)]*\)|.*)", re.MULTILINE)
DEFINITION = re.compile(r"^(?:>>> |\s*)(?:class|def|async def) (\w+)", re.MULTILINE)
ALSO_FOREIGN = ("AsyncSession", "Authorization", "Client", "Origin", "connect")
"""Names that are also those of HTTP headers or of other libraries. They get a link if the page imports ours."""


class NameLinks:
    """The exported names of some packages. A name that could mean something else gets no link."""

    def __init__(self, packages: Iterable[str]) -> None:
        self._exports: dict[str, dict[str, object]] = {}  # what each name stands for in each package
        self._entries: dict[int, str] = {}  # what has several names is described under the first
        for package in packages:
            for name in list_exports(package):
                value = self._exports.setdefault(name, {})[package] = getattr(sys.modules[package], name)
                if callable(value):
                    self._entries.setdefault(id(value), f"{package}.{name}")

    def insert(self, page: str) -> str:
        """Return a page of Markdown with links."""
        origins = {name: origin for origin, names in IMPORT.findall(page) for name in re.findall(r"\w+", names)}
        origins = dict.fromkeys([*ALSO_FOREIGN, *DEFINITION.findall(page)], "elsewhere") | origins

        def link(found: re.Match[str]) -> str:
            if not found["text"] or NOT_PYTHON.match(found["text"]):
                return found[0]
            origin = (found["package"] or "").rstrip(".") or origins.get(found["name"])
            entry = self._find_entry(found["name"], found["member"] or "", origin)
            return f"{{py:obj}}`{found['text']} <{entry}>`" if entry else found[0]

        return MENTION.sub(link, page)

    def _find_entry(self, name: str, member: str, origin: str | None) -> str | None:
        values = {place: each for place, each in self._exports.get(name, {}).items() if origin in (None, place)}
        entries = {self._entries.get(id(each), f"{place}.{name}"): each for place, each in values.items()}
        if len(entries) != 1:
            return None
        ((entry, value),) = entries.items()
        return entry + member if not member or (isinstance(value, type) and hasattr(value, member[1:])) else None
