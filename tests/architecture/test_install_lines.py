"""Nothing lets pip look for our packages on an index, where anybody could publish them, and starters are complete."""

from __future__ import annotations

import re
import sys
import tomllib
from collections.abc import Iterator

import pytest

from app_framework import __version__
from tests.architecture.source_tree import ROOT

pytestmark = pytest.mark.slow

PLACES = (
    *("README.md", "CONTRIBUTING.md", "Makefile", ".ci", "app_framework", "benchmarks", "config", "docs"),
    *("sample_app", "starters", "tests/acceptance"),
)
INSTALL = re.compile(r"\b(?:pip[3x]?|uv(?: tool)?)[\"', ]+(?:install|add|download|wheel)\b((?:\\\n|[^`\n#]|(?<! )#)*)")
BY_NAME = re.compile(r"(?<![\w/.-])app[-_.]framework(?![\w-]*(?:\[[\w,-]+\])? @ |[\w.*-]*\.whl)", re.IGNORECASE)
STARTER = re.compile(r"starters/\w|app_framework_starter")
FRAMEWORK = re.compile(r"""[ "]\.[ \["]|app_framework-[\d*]|\.git(?:@[\w.]+)?["' ]""")


def looks_on_an_index(arguments: str) -> bool:
    """Return whether pip gets a name of ours, or a starter without the framework that it requires by name."""
    if "--no-index" in arguments:
        return False
    is_alone = STARTER.search(arguments) and not FRAMEWORK.search(f"{arguments} ") and "--no-deps" not in arguments
    return bool(BY_NAME.search(arguments) or is_alone)


def install_lines() -> Iterator[tuple[str, str]]:
    for place in PLACES:
        for path in (ROOT / place, *(ROOT / place).rglob("*")):
            is_explanation = path.parent.name == "decisions"  # they say what does not work
            if path.is_file() and path.suffix not in (".pyc", ".js", ".parquet", ".png") and not is_explanation:
                text = path.read_text(encoding="utf-8", errors="replace")
                yield from ((str(path.relative_to(ROOT)), found[1]) for found in INSTALL.finditer(text))


def test_no_install_line_looks_for_our_packages_on_an_index() -> None:
    lines = list(install_lines())
    assert len(lines) > 30
    assert [(path, line) for path, line in lines if looks_on_an_index(line)] == []
    versions = {version for _, line in lines for version in re.findall(r"app_framework\w*-([\d.]+)-py3", line)}
    assert versions == {__version__}


@pytest.mark.parametrize(
    ("line", "looks"),
    [
        ("pip install app-framework", True),
        ('pip install "App_Framework[oidc]"', True),
        ("pip install --find-links dist \\\n  app-framework-starter-server==1.0", True),
        ("uv add app-framework", True),
        ("pip install ./starters/sql", True),
        ("pip install dist/app_framework_starter_web-1.0-py3-none-any.whl", True),
        ("pip install . ./starters/sql", False),
        ("pip install dist/app_framework-*.whl dist/app_framework_starter_web-*.whl", False),
        ('pip install "app-framework[client] @ git+https://HOST/app-framework.git@1.0"', False),
    ],
)
def test_the_check_distinguishes_names_from_places(line: str, looks: bool) -> None:
    assert looks_on_an_index(INSTALL.findall(line)[0]) is looks


def test_the_starter_for_tests_installs_what_its_pages_import() -> None:
    pages = [ROOT / "starters" / "test" / "README.md", *(ROOT / "docs" / "how-to").glob("*test*.md")]
    text = "\n".join(page.read_text(encoding="utf-8") for page in pages)
    own_files = set(re.findall(r"^```python (?:\S*/)?(\w+)\.py", text, re.MULTILINE))
    imported = set(re.findall(r"^(?:from (?=\S+ import )|import )(\w+)", text, re.MULTILINE))
    libraries = imported - own_files - set(sys.stdlib_module_names) - {"app_framework", "main"}
    extra = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]["optional-dependencies"]["test"]
    assert "hypothesis" in libraries
    assert libraries <= {re.split(r"\W", requirement)[0] for requirement in extra}
