"""The results of every model on the pages of the documentation are those of its rows."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path
from random import Random
from typing import Any

import pytest
import yaml

from app_framework.database import Database
from app_framework.olap import build_cubes
from app_framework.testing import verify
from app_framework.testing.cubes.yaml_models import read_yaml
from tests.docs.page import ROOT, Block, blocks
from tests.verify.random_rows import fill

pytestmark = pytest.mark.acceptance

QUESTIONS = 25
SECONDS = 600
"""So long that the number of questions ends a run, also on a busy machine."""
SAMPLE = ROOT / "sample_app" / "data" / "nycflights13"
SET = {
    "${ASSISTANT_TOKEN}": "secret-of-the-assistant",
    "${FINANCE_TOKEN}": "secret-of-the-accountants",
    "${NORTH_TOKEN}": "secret-of-the-customer",
    "${cluster.node.name}": "node1",
}
"""Values that a page sets outside its file."""

ELSEWHERE = ("\nengines:", "\nsql:", "source: {sql:")
"""The signs of models whose rows are in other databases."""

LANGUAGE = "measures.md"
OTHER_CUBES = ("stock.yml", "balances.yml", "python.yml")
"""The files of this page with measures that its common cube cannot have."""


def models() -> Iterator[object]:
    """Yield the folder of files, and the model, of every model on a page."""
    for page in sorted([*ROOT.glob("docs/*/*.md"), *ROOT.glob("tests/docs/examples/*.md")]):
        common: dict[str, Any] = {}
        for block in blocks(page) if page.parent.name != "internals" else ():
            if block.language != "yaml" or any(sign in f"\n{block.text}" for sign in ELSEWHERE):
                continue
            text = block.text
            if "\nschemas:" in text and "cubes:" in text:
                common = common or yaml.safe_load(text)
            elif page.name == LANGUAGE and block.file.endswith(".yml") and block.file not in OTHER_CUBES:
                text = with_measures(common, yaml.safe_load(text))
            else:
                continue
            yield pytest.param(page, block, text, id=f"{page.parent.name}/{page.name}:{block.line}")


def with_measures(model: dict[str, Any], measures: dict[str, object]) -> str:
    """Return the model of the page about measures with those of one of its examples."""
    cube = model["schemas"]["Shop"]["cubes"]["sales"]
    known = {"units": {"sum": "units"}, "sales": {"count": "*"}, "revenue": {"sum_product": ["units", "price"]}}
    cubes = {"sales": {**cube, "measures": {**known, **measures}}}
    return yaml.safe_dump({**model, "schemas": {"Shop": {"base": "sales", "cubes": cubes}}}, sort_keys=False)


@pytest.mark.parametrize(("page", "block", "model"), [*models()])
def test_results_are_those_of_the_rows(page: Path, block: Block, model: str, tmp_path: Path) -> None:
    """Small tables and those without files get random rows."""
    for folder in ("data", "data/nycflights13"):
        (tmp_path / folder).mkdir(parents=True)
        for file in SAMPLE.glob("*.parquet"):
            (tmp_path / folder / file.name).symlink_to(file)
    for each in blocks(page):
        if each.file:
            (tmp_path / each.file).parent.mkdir(parents=True, exist_ok=True)
            (tmp_path / each.file).write_text(each.text)
    folder = (tmp_path / block.file).parent
    for name, value in SET.items():
        model = model.replace(name, value)
    (folder / "application.yml").write_text(model)
    read = read_yaml(folder)
    tables = [replace(table, checks={}, array_lengths={}) for table in read.tables]  # random rows fail them
    with Database.open(tables=tables, references=read.references) as database:
        fill(database, 400, Random(1))
        for cube in build_cubes(read.cubes, database):
            assert verify(cube, seconds=SECONDS, questions_max=QUESTIONS).answers > QUESTIONS / 2
