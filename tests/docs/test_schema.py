"""The JSON Schema for editors agrees with the manual and with the node."""

from __future__ import annotations

from collections.abc import Iterator
from textwrap import indent
from typing import Any

import pytest
import yaml
from jsonschema import Draft7Validator

from app_framework.boot.config.schema import json_schema
from app_framework.engines.properties import EnginesProperties
from app_framework.sql.properties import SqlProperties
from app_framework.testing import ContextRunner
from tests.docs.page import ROOT, blocks

pytestmark = pytest.mark.slow

OWN_SECTIONS = {"greeting", "http", "jwt", "ops", "prices", "rates"}
"""The sections for which examples have their own classes."""
OF_OTHER_PROGRAMS = {"alerts.yml", "compose.yaml"}
CUBE = "schemas:\n Shop:\n  base: sales\n  cubes:\n   shop:\n"
FRAGMENTS = {"measure-recipes.md": CUBE, "measures.md": CUBE + "    measures:\n"}
"""The pages whose files are parts of a cube, with the text above such a part."""


@pytest.fixture(scope="module")
def schema() -> dict[str, Any]:
    return json_schema([*ContextRunner().installed().prepare().environment.models, EnginesProperties, SqlProperties])


def list_configurations() -> Iterator[tuple[str, str]]:
    for page in [ROOT / "README.md", *(ROOT / "docs").rglob("*.md"), *ROOT.glob("tests/docs/examples/*.md")]:
        for block in blocks(page):
            if block.language == "yaml" and block.file not in OF_OTHER_PROGRAMS:
                is_part = page.name in FRAGMENTS and block.file and "schemas:" not in block.text
                text = FRAGMENTS[page.name] + indent(block.text, " " * 5) if is_part else block.text
                yield f"{page.name}:{block.line}", text
    for folder in ("config", "sample_app"):
        yield from ((str(file), file.read_text(encoding="utf-8")) for file in (ROOT / folder).glob("application*.yml"))


def test_every_configuration_of_the_manual_is_accepted(schema: dict[str, Any]) -> None:
    validator, refused = Draft7Validator(schema), []
    for place, text in list_configurations():
        for document in filter(None, yaml.safe_load_all(text)):
            known = {key: value for key, value in document.items() if key.partition(".")[0] not in OWN_SECTIONS}
            refused += [f"{place} {each.json_path}: {each.message[:150]}" for each in validator.iter_errors(known)]
    assert not refused, "\n".join(refused)


@pytest.mark.parametrize(
    ("text", "is_valid"),
    [
        ("server.port: 80", True),
        ("schemas: {S: {cubes: {c: {parts: {a: {base: t}}, shared-measures: [n]}}}}", True),
        ("server.prot: 80", False),
        ("server.port: many", False),
        ("server: {maxBodySize: 1MB}", True),
        ("server:", True),
        ("management.endpoint: {health.show_details: always}", True),
        ("logging.level.shop.orders: DEBUG", True),
        ("database.tables.sales.source.csv: sales.csv", True),
        ("database.tables: {sales.key: id}", True),
        ("database.tables.sales.kye: id", False),
        ("schemas.Shop: {base: sales, cubes: {sales: auto}}", True),
        ("schemas.Shop: {base: sales, cubs: {}}", False),
    ],
)
def test_every_spelling_of_a_key_is_checked(schema: dict[str, Any], text: str, is_valid: bool) -> None:
    assert Draft7Validator(schema).is_valid(yaml.safe_load(text)) is is_valid


def list_undescribed(node: object) -> Iterator[str]:
    if isinstance(node, dict):
        yield from (name for name, each in node.get("properties", {}).items() if not each.get("description"))
    for child in node.values() if isinstance(node, dict) else node if isinstance(node, list) else ():
        yield from list_undescribed(child)


def test_each_word_of_a_cube_model_is_described(schema: dict[str, Any]) -> None:
    parts = [schema["properties"][name] for name in ("schemas", "catalogs", "database", "distribution")]
    assert list(list_undescribed([*parts, schema["definitions"]["QueryCubeProperties"]])) == []
