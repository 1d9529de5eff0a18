"""Every block of every page runs: what a reader copies works, and prints what the page shows."""

from __future__ import annotations

import re
from pathlib import Path

import pytest

from docs.generate import PAGES
from tests.docs.conftest import PageFactory
from tests.docs.page import ROOT, Block, blocks, commands
from tests.docs.terminal import matches

pytestmark = pytest.mark.slow

DOCS = ROOT / "docs"
NOT_RUN = ("decisions", "internals")
EXAMPLES = Path(__file__).with_name("examples")
"""Further examples in the form of pages, for which the manual has no room."""
OWN_TEST = "write-a-starter.md"
"""It installs a distribution, which its own test prepares."""
INSTALLS = re.compile(r'pip install .*(app[-_]framework|starters/|"\.\[)')
"""The lines that install app-framework. `tests/cli/test_installation.py` runs them in environments of their own."""
CODE = re.compile(
    r"\$ |(af|cd|curl|docker|export|git|make|pip|python3?|sh|sudo|\.) "  # a command
    r"|(from|import) [\w.]+|(async )?def |class |@\w"  # Python
    r"|[a-z-]+:$"  # a section of a configuration
)
"""The beginnings of lines that could run."""
STARTS_CLUSTER = re.compile(r"^\$ .*--peer", re.MULTILINE)
STARTS_PROCESS = re.compile(r"^\$ .*\b(af|pytest|python) ", re.MULTILINE)
PROCESSES_MAX = 1
"""The number of processes above which a page takes too long for `make test`, except the first page of all."""
LATER = (
    "coming-from-other-systems.md",
    "connect-your-tools.md",
)
"""Further pages that `make test` leaves out. Other pages start a node with documents, and one whose rows change."""
IN_CI = (
    "application.md",
    "change-a-model.md",
    "configuration.md",
    "log-in.md",
    "use-a-relational-database.md",
    "write-routes.md",
)
"""Pages that start several processes and still run in CI, because they are short and no test has their examples."""


def pages() -> list[Path]:
    generated = {DOCS / "reference" / name for name in PAGES}
    found = sorted(page for page in DOCS.rglob("*.md") if page.relative_to(DOCS).parts[0] not in NOT_RUN)
    found = [page for page in found if page not in generated]
    found += [DOCS / "internals" / "rewrites.md", *sorted(EXAMPLES.glob("*.md"))]
    return [ROOT / "README.md", *(page for page in found if page.name != OWN_TEST)]


def marked(page: Path) -> object:
    """Return a page for a test. Those that take long run with `make acceptance`, except the tutorials."""
    text = page.read_text(encoding="utf-8")
    if page == ROOT / "README.md":
        return page
    if page.parent == DOCS / "tutorial":
        return pytest.param(page, marks=pytest.mark.processes)
    takes_long = STARTS_CLUSTER.search(text) or len(STARTS_PROCESS.findall(text)) > PROCESSES_MAX or page.name in LATER
    marks = [pytest.mark.processes] if STARTS_PROCESS.search(text) else []
    return pytest.param(page, marks=[pytest.mark.acceptance] if takes_long and page.name not in IN_CI else marks)


@pytest.mark.filterwarnings("ignore:Only master was saved")  # the tutorial about notebooks announces it
@pytest.mark.parametrize("page", [*map(marked, pages())], ids=lambda page: page.relative_to(ROOT).as_posix())
def test_every_block_of(page: Path, open_page: PageFactory, caplog: pytest.LogCaptureFixture) -> None:
    """What the page shows happens, from top to bottom, its nodes end well, and no start warns unexpectedly."""
    opened = open_page(page)
    opened.run()
    assert opened.terminal.stop_nodes() is None
    assert opened.find_unshown_warnings(caplog.text) == []


@pytest.mark.processes
def test_a_warning_that_a_page_does_not_show_is_found(open_page: PageFactory, tmp_path: Path) -> None:
    page = tmp_path / "page.md"
    page.write_text("```console\n$ af config check --profile nowhere\n...\n```\n")
    opened = open_page(page)
    opened.run()
    assert opened.find_unshown_warnings("") == ["profile nowhere"]


def test_what_could_run_is_not_plain_text() -> None:
    """Blocks of text are drawings, data and outputs, because nothing runs them."""
    found = [(page, block) for page in [*pages(), DOCS / "how-to" / OWN_TEST] for block in blocks(page)]
    assert [(page, block.line) for page, block in found if is_idle_code(block)] == []


def is_idle_code(block: Block) -> bool:
    is_text = block.language == "text" and not block.file
    return is_text and any(CODE.match(line) and not INSTALLS.match(line) for line in block.text.splitlines())


def test_the_tests_of_a_page_are_run(open_page: PageFactory, tmp_path: Path) -> None:
    page = tmp_path / "page.md"
    page.write_text("```python\ndef test_a_division() -> None:\n    assert 1 / 0\n```\n")
    with pytest.raises(ZeroDivisionError):
        open_page(page).run()


@pytest.mark.parametrize(
    ("text", "code"),
    [
        ("$ af run\n", True),
        ("pip install shop\n", True),
        ("from shop import app\n", True),
        ("server:\n  port: 8080\n", True),
        ("pip install . ./starters/server\n", False),
        ("no-quorum: No node leads now\n", False),
        ("socket --> node\n", False),
    ],
)
def test_code_is_distinguished_from_text(text: str, code: bool) -> None:
    assert is_idle_code(Block("text", "", text, 1, "")) is code


@pytest.mark.parametrize("kind", ["tutorial", "how-to", "reference", "concepts", "decisions"])
def test_the_index_names_every_page_of(kind: str) -> None:
    """A page that nobody links is a page that nobody reads."""
    index = (DOCS / "README.md" if kind != "decisions" else DOCS / "decisions" / "README.md").read_text()
    found = [page for page in sorted((DOCS / kind).glob("*.md")) if page.name != "README.md"]
    assert [page.name for page in found if page.name not in index] == []


def test_console_blocks_are_commands_with_their_output() -> None:
    assert list(commands("$ cat a \\\n> b\none\ntwo\n$ true\n")) == [("cat a \\\nb", "one\ntwo\n"), ("true", "")]


@pytest.mark.parametrize(
    ("expected", "printed", "same"),
    [
        ("a ... d ...", "a  b\nc d", True),
        ("... 3 rows", "read 3 rows", True),
        ("a ... d", "a d e", False),
        ("a b", "a\nb\n", True),
        ("a ... a", "a", False),
    ],
)
def test_three_dots_are_any_text(expected: str, printed: str, same: bool) -> None:
    assert matches(expected, printed) is same


def test_a_block_knows_its_language_file_and_line(tmp_path: Path) -> None:
    page = tmp_path / "page.md"
    page.write_text(
        "# Page\n\n```yaml config/application-dev.yml\na: 1\n## no heading\n```\n\n## Next\n\n```text\n```\n"
    )
    first, second = blocks(page)
    assert (first.language, first.file, first.line) == ("yaml", "config/application-dev.yml", 3)
    assert (first.text, first.section, second.section) == ("a: 1\n## no heading\n", "", "Next")
