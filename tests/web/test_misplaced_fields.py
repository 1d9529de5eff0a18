"""No route that writes ignores a field of its body in the query string, where it may be meant as a precondition."""

import re

import pytest

from tests.distribution.log.committing import app
from tests.distribution.log.planning import configure, save

pytestmark = pytest.mark.slow
READS = re.compile(r"/(query|explain|explain-change|drillthrough|prove|verify|try|sql)$|^/backups/")
NAMES = {"database": "Shop", "table": "plans", "cube": "plans", "stream": "UpdateStream"}


def list_fields(schema, components):
    """Return the fields of a body, or of its entries."""
    if "$ref" in schema:
        return list_fields(components[schema["$ref"].rpartition("/")[2]], components)
    inner = [*schema.get("anyOf", ()), *filter(None, [schema.get("items")])]
    return {*schema.get("properties", ()), *(name for part in inner for name in list_fields(part, components))}


def test_each_field_of_each_write_is_refused_as_a_query_parameter(distribution, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    save(tmp_path, configure("a"))
    http = distribution.cluster(app, 1)[0].client
    http.post("/databases?nocache=1", json={"name": "Shop"}).raise_for_status()
    http.post("/tables?nocache=1", json={"name": "plans", "copies": 1}).raise_for_status()
    described = http.get("/openapi.json").json()
    refused = set()
    for template, operations in described["paths"].items():
        path = re.sub(r"\{(\w+)\}", lambda found: NAMES.get(found[1], "x"), template)
        for method, operation in operations.items():
            declared = {found.get("name") for found in operation.get("parameters", ()) if found.get("in") == "query"}
            for content in operation.get("requestBody", {}).get("content", {}).values():
                for name in sorted(list_fields(content["schema"], described["components"]["schemas"]) - declared):
                    if READS.search(path):
                        continue
                    response = http.request(method, path, params={name: "1"}, json={})
                    assert response.status_code == 400, (method, path, name, response.text)
                    assert f"{name!r} is not a query parameter here" in response.text, (method, path, response.text)
                    refused.add(name)
    assert refused >= {"version", "token", "follow", "where", "expected", "changeVector"}
    assert http.post("/cubes/plans/query?limit=1", json={"measures": ["n"]}).is_success
    assert "query parameter" not in http.post("/cubes/plans/explain-change?measure=n", json={}).text
