"""Every row of the page for users of Spring Boot names things that exist, and errors give the same advice."""

from __future__ import annotations

import contextlib
import pkgutil
import re
from collections.abc import Iterator

import pytest
from click.testing import CliRunner

from app_framework._internal import foreign_names
from app_framework.cli.program import program
from tests.docs.page import ROOT

pytestmark = pytest.mark.slow

PAGE = ROOT / "docs" / "how-to" / "coming-from-spring-boot.md"
PROPERTIES = (ROOT / "docs" / "reference" / "properties.md").read_text(encoding="utf-8")
NO_NAMES = ("af ", "scope=", "once_per_cluster=", "yield", "health")


def rows(heading: str) -> list[tuple[str, str]]:
    section = PAGE.read_text(encoding="utf-8").partition(f"\n## {heading}\n")[2].partition("\n## ")[0]
    cells = [line.strip("| ").split(" | ") for line in section.splitlines() if line.startswith("| ")]
    return [(theirs, ours) for theirs, ours in cells[2:]]


def code(text: str) -> Iterator[str]:
    return (found for found in re.findall(r"`([^`]+)`", text))


def is_property(name: str) -> bool:
    return f"`{name}`" in PROPERTIES or f"`{name}." in PROPERTIES or f"`{name}[" in PROPERTIES


def exists(name: str) -> bool:
    """Return whether a name can be imported, from our package unless it names another."""
    for full in (f"app_framework.{name}", name):
        with contextlib.suppress(ImportError, AttributeError, ValueError):
            return pkgutil.resolve_name(full) is not None
    return False


@pytest.mark.parametrize("ours", [ours for _, ours in rows("Annotations and types")])
def test_names_can_be_imported(ours: str) -> None:
    names = [re.split(r"[(\s]", text.lstrip("@"))[0] for text in code(ours) if not text.startswith(NO_NAMES)]
    assert [name for name in names if not (is_property(name) or exists(name))] == []


@pytest.mark.parametrize(("theirs", "ours"), rows("Properties"))
def test_properties_exist(theirs: str, ours: str) -> None:
    for name in code(theirs if ours == "the same" else ours):
        assert is_property(name) or name.startswith("APP_"), name


def test_commands_exist() -> None:
    for _, ours in rows("Tools"):
        for command in (text.split() for text in code(ours) if text.startswith("af ")):
            shown = CliRunner().invoke(program, [command[1], "--help"])
            assert shown.exit_code == 0
            assert all(option in shown.output for option in command[2:])


def words(text: str) -> set[str]:
    """Return the names in a text, without their packages."""
    packages = {"boot", "web", "sql", "testing", "server", "security", "sqlalchemy", "ext", "asyncio"}
    return set(re.findall(r"[A-Za-z_][\w-]+", text)) - packages


@pytest.mark.parametrize(("theirs", "ours"), rows("Annotations and types"))
def test_errors_answer_their_names_as_the_page_does(theirs: str, ours: str) -> None:
    for name in (re.split(r"[.(]", text.lstrip("@"))[0] for text in code(theirs) if "=" not in text):
        advice = foreign_names.find_advice(foreign_names.NAMES, name)
        assert exists(name) or words(advice) & words(" ".join(code(ours)) or ours), name


@pytest.mark.parametrize(("theirs", "ours"), [row for row in rows("Properties") if row[1] != "the same"])
def test_errors_answer_their_properties_as_the_page_does(theirs: str, ours: str) -> None:
    assert {foreign_names.find_setting(key) for key in code(theirs) if key.islower()} <= set(code(ours))


def test_the_advice_of_errors_names_things_that_exist() -> None:
    tables = (foreign_names.NAMES, *foreign_names.ATTRIBUTES.values(), *foreign_names.KEYWORDS.values())
    texts = [text for table in tables for advice in table.values() for text in code(advice)]
    marked = (
        r"@(?!router)[\w.]+|\bon_\w+|\b(?:boot|web|sql|testing|server|security|fastapi|starlette|sqlalchemy)\.[\w.-]+"
    )
    names = {name.lstrip("@") for text in texts for name in re.findall(marked, text)}
    assert [
        name for name in {*names, *foreign_names.SETTINGS.values()} if not (is_property(name) or exists(name))
    ] == []
