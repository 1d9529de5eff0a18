"""The description of the API does not need docstrings."""

import subprocess
import sys

import pytest

PROGRAM = """
from app_framework import Application
from app_framework.testing import Client, ContextRunner

SETTINGS = '''
server: {enabled: false}
database: {tables: {facts: {columns: {name: text, value: bigint}}}}
schemas: {Facts: {base: facts, cubes: {facts: auto}}}
'''
with ContextRunner.of(Application(name="optimized")).yaml(SETTINGS).run() as context:
    print("/cubes/{cube}/query" in Client(context).get("/openapi.json").json()["paths"])
"""


@pytest.mark.processes
def test_the_api_is_described_under_python_oo(tmp_path):
    done = subprocess.run(
        [sys.executable, "-OO", "-c", PROGRAM], cwd=tmp_path, capture_output=True, text=True, check=False
    )
    assert done.stdout.endswith("True\n"), done.stderr
