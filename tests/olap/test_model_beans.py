"""A model of beans behaves like the same model in YAML."""

from __future__ import annotations

from pathlib import Path

import pytest

from app_framework import bean
from app_framework.database import Database, Reference, Source, Table
from app_framework.olap import Catalog, CatalogDefinition, CubeDefinition, Manager
from app_framework.testing import ContextRunner

NODE = ContextRunner().installed().properties({"server.port": 0, "messaging.type": "in-memory"})
SALES = Table("sales", columns={"id": "int", "item": "text"}, key="id")
CUBE = CubeDefinition.derive("sales", "sales")
ITEMS = """
database.tables: {items: {columns: {id: text, kind: text}, key: id}}
schemas: {Items: {base: items, cubes: {items: auto}}}
"""


def test_beans_and_yaml_refer_to_each_other(tmp_path: Path) -> None:
    cube = CubeDefinition.of("sales", base="sales", dimensions={"Kind": ["items.kind"]}, measures={"n": {"count": "*"}})
    more = {
        "feeds": {"new": {"table": "sales", "subject": "sales"}},
        "distribution.data-cubes.sales.application": "shop",
    }
    beans = (SALES, Reference.parse("sales.item -> items.id"), cube, CatalogDefinition("Reports"))
    with NODE.yaml(ITEMS).properties(more).sources(*beans).run() as context:
        context.check()
        assert set(context[Manager].catalogs["Reports"].cubes) == {"items", "sales"}


@pytest.mark.slow
def test_a_list_of_tables_gives_a_node_with_query_cubes_its_database() -> None:
    @bean
    def tables() -> list[Table]:
        return [SALES]

    with NODE.yaml("distribution.query-cubes: {world: {cubes: [sales]}}").sources(tables, CUBE).run() as context:
        assert set(context[Manager].cubes) == {"sales", "world"}


@pytest.mark.slow
def test_beans_without_effect_are_named(caplog: pytest.LogCaptureFixture) -> None:
    with NODE.yaml(ITEMS).sources(Table("items", columns={"other": "int"}), Catalog("Built", [])).run() as context:
        assert list(context[Database].tables["items"].columns) == ["id", "kind"]
    assert "database.tables.items replaces it" in caplog.text
    assert "Return a CatalogDefinition" in caplog.text


@pytest.mark.slow
def test_an_error_in_a_bean_is_explained() -> None:
    assert "there is no cube 'sale'" in str(NODE.sources(SALES, CUBE, CatalogDefinition("All", ["sale"])).fails())


@pytest.mark.slow
def test_rules_protect_a_file_that_a_bean_loads_again(tmp_path: Path) -> None:
    (file := tmp_path / "sales.csv").write_text("region,amount\nnorth,1\n")
    configured = f"""
    database.tables: {{secret: {{source: {{csv: '{file}'}}}}}}
    schemas: {{Secret: {{base: secret, cubes: {{secret: auto}}}}}}
    security.users.ana: {{password: a-long-password, roles: [reader], groups: [north]}}
    security.cube-rules: [{{cube: secret, groups: [north], where: {{region: north}}}}]
    """
    failure = NODE.yaml(configured).sources(Table("sales", Source.of(csv=file)), CUBE).fails()
    assert "same source" in str(failure)
