"""The reference pages say what the code says; `--rewrite` writes them."""

from __future__ import annotations

import re
from functools import cache

import pytest

from app_framework.olap.model import descriptions
from app_framework.testing import GoldenFiles
from docs.generate import PAGES
from tests.docs.page import ROOT


@cache
def text_of(name: str) -> str:
    """Return a page as the code writes it."""
    return PAGES[name]()


@pytest.mark.parametrize("name", PAGES)
def test_the_reference_is_what_the_code_says(name: str, request: pytest.FixtureRequest) -> None:
    """A property, route or command that changes changes its page; the review reads both."""
    reference = GoldenFiles(ROOT / "docs" / "reference", rewrite=bool(request.config.getoption("--rewrite")))
    reference(name, text_of(name))


def test_every_property_has_a_description() -> None:
    rows = [line for line in text_of("properties.md").splitlines() if line.startswith("| `")]
    assert [row for row in rows if row.endswith("|  |")] == []


def test_the_model_reference_has_every_description() -> None:
    groups = [each for name, each in vars(descriptions).items() if name.isupper() and isinstance(each, dict)]
    page = text_of("model.md").replace("\\", "")
    assert [key for group in groups for key, text in group.items() if text not in page] == []


def test_every_json_body_shows_its_fields() -> None:
    bodies = re.findall(r"^Body: `application/json`.*?^Response", text_of("endpoints.md"), re.MULTILINE | re.DOTALL)
    assert any("| `measures` | array of string |" in body for body in bodies)
    assert [body for body in bodies if "| field |" not in body and "JSON: " not in body] == []


@pytest.mark.parametrize("name", ["conditions.md", "properties.md"])
def test_every_named_starter_exists(name: str) -> None:
    named = set(re.findall(r"starter `([\w-]+)`", text_of(name)))
    assert named - {each.name for each in (ROOT / "starters").iterdir()} == set()
