"""Without the right to read a table, a user gets only those of its columns that the model uses."""

from __future__ import annotations

import asyncio
from contextlib import ExitStack

import pytest

from app_framework.testing import ContextRunner
from app_framework.testing.virtual_time import until
from tests.olap.access.ruled_shop import AUTO, as_user

APPLICATION = """
server.port: 0
security:
  users:
    ana: {password: ana-pass-1234, roles: reader}
    ben: {password: ben-pass-1234, roles: reader, groups: finance}
    max: {password: max-pass-1234, roles: reader, groups: north}
    zoe: {password: zoe-pass-1234, roles: admin, groups: [finance, audit]}
    eve: {password: eve-pass-1234, roles: admin, groups: finance}
  access-rules:
    - {path: /database/tables/teams/**, groups: finance, role: reader}
    - {path: /database/tables/sites/**, methods: [GET], role: reader}
    - {path: /database/**, role: admin}
  cube-rules:
    - {cube: heads, groups: audit, hide: [hours]}
    - {cube: world, groups: audit, hide: [hours]}
    - {cube: heads, groups: north, where: {site: north}}
    - {cube: world, groups: north, where: {site: north}}
    - {cube: heads, groups: "*"}
    - {cube: world, groups: "*"}
database:
  tables:
    staff: {source: {csv: staff.csv}, key: id}
    teams: {source: {csv: teams.csv}, key: team}
    sites: {source: {csv: sites.csv}, key: site}
  references: [staff.team -> teams.team, staff.site -> sites.site]
schemas:
  Staff:
    base: staff
    cubes:
      heads:
        dimensions: {Site: [site], Team: [teams.title]}
        measures: {heads: {count: "*"}, hours: {sum: weekly}}
distribution:
  data-cubes: {heads: {application: staff}}
  query-cubes: {world: {applications: {staff: {distributing-levels: [site]}}}}
"""
FILES = {
    "application.yml": APPLICATION,
    "staff.csv": "id,team,site,weekly,salary\n1,7,north,40,91373\n2,7,south,30,52000\n",
    "teams.csv": "team,title,budget\n7,Sales,800\n",
    "sites.csv": "site,salary\nnorth,1\nsouth,2\n",
}
pytestmark = pytest.mark.parametrize("cube", ["heads", "world"])


@pytest.fixture(scope="module")
def ask(tmp_path_factory):
    folder = tmp_path_factory.mktemp("staff")
    for name, text in FILES.items():
        (folder / name).write_text(text, encoding="utf-8")
    with ContextRunner(AUTO).directory(folder).run() as node, ExitStack() as stack:
        users = {name: stack.enter_context(as_user(node, name)) for name in ("ana", "ben", "max", "zoe", "eve")}

        def ask(user, cube, route, **body):
            return users[user].post(f"/cubes/{cube}/{route}", json=body)

        asyncio.run(until(lambda: ask("eve", "world", "query", measures=["heads"]).is_success))
        yield ask


@pytest.mark.slow
def test_a_plain_drillthrough_omits_closed_columns(ask, cube):
    def list_columns(user):
        return [each["name"] for each in ask(user, cube, "drillthrough").json()["columns"]]

    assert list_columns("eve") == ["id", "team", "site", "weekly", "salary"]
    assert list_columns("ana") == list_columns("ben") == list_columns("max") == ["site", "weekly"]
    assert list_columns("zoe") == ["site"], "the right to read a table does not loosen a cube rule"


@pytest.mark.slow
def test_each_table_has_its_own_right(ask, cube):
    def list_readable(user):
        columns = ["salary", "staff.salary", "teams.budget", "teams.title", "sites.salary"]
        return [each for each in columns if ask(user, cube, "drillthrough", columns=[each]).is_success]

    assert list_readable("ana") == ["teams.title", "sites.salary"]
    assert list_readable("ben") == ["teams.budget", "teams.title", "sites.salary"]


@pytest.mark.slow
@pytest.mark.parametrize(
    "measure", [{"max": "salary"}, {"formula": "max(salary)"}, {"first": "weekly", "by": "salary"}]
)
def test_a_definition_cannot_read_a_closed_column_even_if_its_result_is_cached(ask, cube, measure):
    query = {"measures": ["x"], "define": {"x": measure}}
    assert ask("eve", cube, "query", **query).is_success
    for user in ("ana", "max"):
        refused = ask(user, cube, "query", **query)
        assert refused.status_code == 400
        assert "does not use column 'salary'" in refused.json()["detail"]


@pytest.mark.slow
def test_a_closed_column_is_not_suggested(ask, cube):
    assert "budget" in ask("ben", cube, "drillthrough", columns=["budgte"]).text
    assert "budget" not in ask("ana", cube, "drillthrough", columns=["budgte"]).text


@pytest.mark.slow
def test_everything_that_the_model_uses_stays_readable(ask, cube):
    assert ask("ana", cube, "query", measures=["x"], define={"x": {"max": "weekly"}}).json()["rows"] == [[40]]
    assert "SELECT" in ask("ana", cube, "explain", measures=["hours"]).json()["sql"]
    proof = ask("ana", cube, "prove", measures=["hours"], levels=["title"], coordinates={"title": "Sales"})
    assert proof.is_success, proof.text
    assert "salary" not in proof.text
