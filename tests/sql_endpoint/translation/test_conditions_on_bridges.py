"""Conditions on a level with `through` match the same row of the bridge, as they do in a join."""

from itertools import combinations
from random import Random

import duckdb
import pytest

from app_framework import Application
from app_framework.testing import Client, ContextRunner
from tests.examples import sample

FILES = {
    "accounts": "account\n1\n2\n3\n4\n",
    "tags": "account,tag\n1,vip\n1,sso\n2,sso\n2,video\n3,beta\n",
    "invoices": "account,amount\n1,1\n2,20\n3,300\n4,4000\n",
}
MODEL = """
server: {enabled: false}
database:
  tables:
    accounts: {source: {csv: FOLDER/accounts.csv}, key: account}
    tags: {source: {csv: FOLDER/tags.csv}}
    invoices: {source: {csv: FOLDER/invoices.csv}}
  references: [invoices.account -> accounts.account, tags.account -> accounts.account]
schemas:
  Billing:
    base: invoices
    cubes:
      billing:
        dimensions: {Account: [account], Tag: {through: tags, levels: [tag]}}
        measures: {billed: {sum: amount}}
  Business:
    cubes:
      business:
        dimensions: {Account: [account], Tag: {through: tags, levels: [tag]}}
        parts:
          sales: {base: invoices, measures: {billed: {sum: amount}}}
          payments: {base: invoices, measures: {payments: {count: "*"}}}
"""
CONDITIONS = (
    "tag IS NOT NULL", "tag IS NULL", "tag IN ('vip', 'sso')", "tag <> 'vip'", "tag NOT IN ('sso', 'beta')",
    "tag IS DISTINCT FROM 'sso'", "tag = 'vip'", "tag LIKE 'v%'", "tag LIKE '%o'", "tag >= 'sso'", "tag > 'beta'",
    "tag < 'vip'", "upper(tag) <> 'SSO'", "(tag IS NULL OR tag > 'u')", "account < 4",
)  # fmt: skip
JOINED = "invoices LEFT JOIN tags USING (account)"


@pytest.fixture(scope="module")
def folder(tmp_path_factory):
    folder = tmp_path_factory.mktemp("bridge")
    for name, text in FILES.items():
        (folder / f"{name}.csv").write_text(text)
    return folder


@pytest.fixture(scope="module")
def client(folder):
    model = MODEL.replace("FOLDER", folder.as_posix())
    with ContextRunner.of(Application(name="bridge")).yaml(model).run() as context:
        yield Client(context)


@pytest.fixture(scope="module")
def oracle(folder):
    with duckdb.connect() as connection:
        for name in FILES:
            connection.read_csv(str(folder / f"{name}.csv")).create(name)
        yield connection


def compare(client, oracle, cube, condition):
    kept = f"account IN (SELECT account FROM {JOINED} WHERE {condition})"
    statements = {
        f"SELECT tag, sum(billed) FROM {cube} WHERE {condition} GROUP BY 1 ORDER BY 1": (
            f"SELECT tag, sum(amount) FROM {JOINED} WHERE {condition} GROUP BY 1 ORDER BY 1"
        ),
        f"SELECT sum(billed) FROM {cube} WHERE {condition}": f"SELECT sum(amount) FROM invoices WHERE {kept}",
    }
    if cube == "billing":
        single_rows = f"SELECT account FROM billing WHERE {condition} ORDER BY 1"
        statements[single_rows] = f"SELECT account FROM invoices WHERE {kept} ORDER BY 1"
    for statement, joined in statements.items():
        response = client.post("/sql", json={"sql": statement})
        assert response.json().get("rows") == [list(row) for row in oracle.sql(joined).fetchall()], statement


@pytest.mark.slow
@pytest.mark.parametrize("condition", ["tag <> 'vip' AND tag <> 'sso'", "tag LIKE 'v%' AND tag <> 'vip'"])
def test_two_conditions_keep_the_members_that_meet_both(client, oracle, condition):
    compare(client, oracle, "billing", condition)


@pytest.mark.slow
@pytest.mark.parametrize("cube", sample(1, ["billing", "business"]))
def test_generated_conditions_give_the_rows_of_a_join(client, oracle, cube):
    chance = Random(cube)
    for size in (2, 3):
        for conditions in chance.sample(list(combinations(CONDITIONS, size)), 15):
            compare(client, oracle, cube, " AND ".join(chance.sample(conditions, size)))


def test_such_a_condition_of_one_aggregate_is_refused(client):
    statement = "SELECT sum(billed) FILTER (WHERE tag LIKE '%o') FROM billing"
    response = client.post("/sql", json={"sql": statement})
    assert (response.status_code, "tag" in response.json()["detail"]) == (400, True)
