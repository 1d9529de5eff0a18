"""Builds the manual as a site: ``python -m docs.sphinx.build_site FOLDER``.

The Markdown is written to be read in the repository. Sphinx gets a copy with what it needs besides: tables of contents,
captions for the files of examples, and the pages from outside `docs`.
"""

from __future__ import annotations

import posixpath
import re
import shutil
import sys
from collections.abc import Iterable
from pathlib import Path
from tempfile import TemporaryDirectory

from sphinx.cmd.build import build_main

from docs.exports import list_packages
from docs.sphinx.name_links import NameLinks
from docs.sphinx.python_pages import link_featured, write_package_pages

ROOT = Path(__file__).resolve().parents[2]
SOURCES = ("docs/**/*.md", "*.md", "starters/*/README.md", "sample_app/README.md", "benchmarks/results.md")
PYTHON = "reference/python.md"
BLOCK_OR_LINK = re.compile(
    r"^```(?P<language>\w*) ?(?P<file>\S*)\n(?P<code>.*?)^```$"
    r"|\[(?P<text>[^\]\[]*)\]\((?P<path>[\w./-]+)(?P<anchor>#[^)]*)?\)"
    r'|<img src="(?P<image>[^"]+)"',
    re.MULTILINE | re.DOTALL,
)
LISTED = re.compile(r"^(?:\||-|\d+\.) \[[^\]]*\]\(([\w./-]+\.md)\)", re.MULTILINE)


def build_site(folder: Path) -> int:
    """Write the site into a folder, and return the exit code of Sphinx. A broken link is an error."""
    files = {path for pattern in SOURCES for path in ROOT.glob(pattern)}
    pages = {_place(path): _convert_page(path, files) for path in files}
    packages = list_packages()
    links = NameLinks(packages)
    pages = {place: text if place == PYTHON else links.insert(text) for place, text in pages.items()}
    for package, text in zip(packages, write_package_pages(packages), strict=True):
        pages[f"reference/python/{package}.rst"] = text
        pages[PYTHON] = pages[PYTHON].replace(f"\n| `{package}` |", f"\n| [`{package}`](python/{package}.rst) |")
    pages[PYTHON] = link_featured(pages[PYTHON]) + _write_contents(f"python/{package}" for package in packages)
    _add_navigation(pages)
    with TemporaryDirectory() as scratch:
        source = Path(scratch, "source")
        shutil.copytree(ROOT / "docs/images", source / "images")
        for place, text in pages.items():
            (source / place).parent.mkdir(parents=True, exist_ok=True)
            (source / place).write_text(text, encoding="utf-8")
        options = ["--quiet", "--fail-on-warning", "--conf-dir", Path(__file__).parent, "--doctree-dir", scratch]
        return build_main([str(each) for each in (*options, source, folder)])


def _place(path: Path) -> str:
    name = path.relative_to(ROOT).as_posix().replace("README.md", "index.md")
    return name.removeprefix("docs/") if name.startswith("docs/") else f"project/{name}"


def _convert_page(page: Path, files: set[Path]) -> str:
    def convert(found: re.Match[str]) -> str:
        if found["code"] is not None:
            language = "pycon" if found["code"].startswith(">>>") else found["language"] or "text"
            caption = f":caption: '`{found['file']}`'\n" if found["file"] else ""
            return f"```{{code-block}} {language}\n{caption}\n{found['code']}```"
        target = (page.parent / (found["path"] or found["image"])).resolve()
        link = posixpath.relpath(_place(target), posixpath.dirname(_place(page)) or ".")
        if found["image"]:
            return f'<img src="{link}"'
        is_only_in_the_clone = target.exists() and target not in files and target.parent != ROOT / "docs/images"
        text = BLOCK_OR_LINK.sub(convert, found["text"])  # it can be a picture
        return text if is_only_in_the_clone else f"[{text}]({link}{found['anchor'] or ''})"

    return BLOCK_OR_LINK.sub(convert, page.read_text(encoding="utf-8"))


def _add_navigation(pages: dict[str, str]) -> None:
    """Turn the sections of the index into the side bar. Other pages are reached by links and the search."""
    unlisted = {place for place in pages if place.endswith(".md")} - {"index.md"}
    for section in re.split(r"^#+ ", pages["index.md"], flags=re.MULTILINE):
        if listed := [place for place in dict.fromkeys(LISTED.findall(section)) if place in unlisted]:
            pages["index.md"] += _write_contents(listed, caption=section.partition("\n")[0])
            unlisted -= {*listed}
    for place in unlisted:
        pages[place] = f"---\norphan: true\n---\n{pages[place]}"


def _write_contents(places: Iterable[str], caption: str = "") -> str:
    return "\n".join(["\n```{toctree}", ":hidden:", f':caption: "{caption}"' * bool(caption), "", *places, "```\n"])


if __name__ == "__main__":
    sys.exit(build_site(Path(sys.argv[1])))
