"""The catalogues of embedded dashboards have every text that the scripts and the node use."""

import json
import re

from app_framework.olap.model.calendar import PARTS
from app_framework.studio.pages import STATIC
from tests.architecture.source_tree import ROOT

ENGLISH, GERMAN = (json.loads((STATIC / f"embed/texts/{name}.json").read_text("utf-8")) for name in ("en", "de"))


def test_every_text_of_the_scripts_has_an_entry():
    sources = (file.read_text("utf-8") for file in STATIC.rglob("*.js"))
    scripts = "".join(source for source in sources if '/language.js";' in source)
    used = {json.loads(text) for text in re.findall(r'\bsay(?:List)?\(("[^"]+")', scripts)}
    assert len(used) > 100
    assert used - ENGLISH.keys() == set()


def test_every_hint_of_a_query_has_an_entry_that_uses_only_its_parameters():
    source = (ROOT / "app_framework/olap/planner/hints.py").read_text("utf-8")
    hints = re.findall(r'yield Hint\(text, "(\w+)", (.*)', source)
    assert len(hints) == len(re.findall(r"yield (?!step)", source))
    for code, parameters in hints:
        assert all(f'"{name}":' in parameters for name in re.findall(r"\{(\w+)\}", ENGLISH[code]))


def test_every_caption_of_a_part_of_a_date_has_an_entry():
    assert {part.caption for part in PARTS.values()} - ENGLISH.keys() == set()


def test_german_has_the_same_entries_and_placeholders():
    def list_placeholders(catalogue):
        return {key: set(re.findall(r"\{\w+\}", text)) for key, text in catalogue.items()}

    assert list_placeholders(GERMAN) == list_placeholders(ENGLISH)
