"""Equal nodes agree about their models. Simulated nodes share one process, so they cannot show this."""

import os
import subprocess
import sys

import pytest
import yaml

from tests.distribution.copies.plain_application import app
from tests.docs.page import ROOT, blocks

pytestmark = pytest.mark.processes

FUNCTIONS = """
def is_round(values):
    return [str(each) in {"10", "20", "30", "40"} for each in values]

def scale(factor):
    return lambda values: [each * factor for each in values]

doubled = scale(2)
"""
DIGESTS = """
import sys, yaml
from app_framework.database import Database, Table
from app_framework.olap import Cube, CubeDefinition
from app_framework.olap.model.cube_model import digest_model

measures = yaml.safe_load('''
total: {sum: amount}
spread: {stddev: amount}
middle: {quantile: amount, q: 0.5}
latest: {last: amount, by: day}
teams: {count_distinct: "teams.team || region"}
ratio: {formula: total / spread + middle}
round: {python: "functions:is_round", of: [total], type: boolean}
doubled: {python: "functions:doubled", of: [total], type: double}
''')
tables = [
    Table("sales", columns={"day": "date", "region": "text", "amount": "int"}),
    Table("teams", key="name", columns={"name": "text", "team": "text"}),
]
dimensions = {"Date": {"date": "day", "levels": ["year", "month"]}, "Team": ["teams.team", "region"]}
with Database.open(tables=tables, references=["sales.region -> teams.name"]) as database:
    if sys.argv[1] == "2":  # this process has had another model before
        import functions
        functions.doubled = functions.scale(2)
        Cube.of(CubeDefinition.of("old", base="sales", dimensions=dimensions, measures=measures), database)
        functions.doubled = functions.scale(2)
    cube = Cube.of(CubeDefinition.of("sales", base="sales", dimensions=dimensions, measures=measures), database)
    print(digest_model(cube.model))
"""


def test_a_model_has_one_digest_in_all_processes_and_folders(tmp_path):
    digests = set()
    for seed in "12":
        (folder := tmp_path / seed).mkdir()
        (folder / "functions.py").write_text(FUNCTIONS)
        (folder / "digests.py").write_text(DIGESTS)
        environ = {**os.environ, "PYTHONHASHSEED": seed}
        digests.add(subprocess.check_output([sys.executable, folder / "digests.py", seed], env=environ, text=True))
    assert len(digests) == 1


@pytest.mark.distribution("nats")
def test_the_cluster_of_the_readme_is_up_in_every_part(distribution, tmp_path):
    files = {each.file: each.text for each in blocks(ROOT / "README.md")}
    (tmp_path / "sales.csv").write_text(files["sales.csv"])
    properties = yaml.safe_load(files["application.yml"]) | yaml.safe_load(files["application-cluster.yml"])
    del properties["server"]
    properties["database"]["tables"]["sales"]["source"]["csv"] = str(tmp_path / "sales.csv")
    properties["management"] = {"endpoint.health.show-details": "always"}
    nodes = distribution.cluster(app, properties=properties)

    def list_faults(node):
        parts = node.client.get("/actuator/health").json()["components"]
        assert "distribution" in parts
        return {name: each for name, each in parts.items() if each["status"] != "UP"}

    def knows_all_copies(node):
        return node.client.get("/cubes/sales").json()["placement"]["nodes"] == ["a", "b", "c"]

    distribution.until(lambda: all(map(knows_all_copies, nodes)) and not any(map(list_faults, nodes)), "60s")
    assert [node.client.get("/api/cluster").json().get("warnings") for node in nodes] == [None] * 3
