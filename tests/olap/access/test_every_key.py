"""The model of the checks of non-interference and independence has every key, so a new feature joins them."""

import re
from pathlib import Path

import pytest

from app_framework.olap.model import reader
from app_framework.olap.model.aggregation import AGGREGATIONS, FORMULA
from app_framework.olap.model.language import EACH, FORMS
from tests.olap.access.couriers import read_model

pytestmark = pytest.mark.promise
MAPPING_CALL = re.compile(r'self\.mapping\([^"]*"([^"]+)"')


def list_unused_keys(settings, monkeypatch):
    """Return the keys that the reader of models accepts and that some settings do not use, each with its place."""
    accepted = {(f"a measure with `{kind}`", kind) for kind in (*FORMS, *AGGREGATIONS, FORMULA)}
    used = set()
    read_mapping = reader.ShapeReader.mapping

    def record(self, value, path, what, known):
        for key in known:
            is_of_kind = what == "a measure" and key not in (*reader.SHOWN, EACH)
            entry = (f"a measure with `{known[0]}`" if is_of_kind else what, key)
            accepted.add(entry)
            if key in value:
                used.update([entry, (what, "")])
        return read_mapping(self, value, path, what, known)

    monkeypatch.setattr(reader.ShapeReader, "mapping", record)
    assert not reader.read_model(settings["schemas"], settings["catalogs"]).problems
    # A kind of mapping that the model lacks altogether is never read, so only the source shows it.
    for source in Path(reader.__file__).parent.glob("*.py"):
        accepted.update((what, "") for what in MAPPING_CALL.findall(source.read_text(encoding="utf-8")))
    return sorted(accepted - used)


def test_the_model_uses_every_key_of_the_language(monkeypatch):
    assert list_unused_keys(read_model(), monkeypatch) == [], "add them to couriers.yml"


def test_a_missing_option_a_missing_kind_and_a_missing_mapping_are_found(monkeypatch):
    settings = read_model()
    shipping = settings["schemas"]["Platform"]["cubes"]["platform"]["parts"]["shipping"]
    del shipping["measures"]["day_before"]["strict"]
    del shipping["measures"]["middle"]
    settings["catalogs"] = {}
    assert list_unused_keys(settings, monkeypatch) == [
        ("a catalog", ""),
        ("a measure with `median`", "median"),
        ("a measure with `shift`", "strict"),
    ]
