"""The pivot of a cube with parts and a bridge, in a real Chromium."""

import pytest
from playwright.sync_api import expect

from app_framework.distribution.autoconfigure import DistributionAutoConfiguration
from app_framework.messaging.autoconfigure import MessagingAutoConfiguration
from app_framework.testing import ContextRunner
from tests.chromium import needs_chromium
from tests.studio.pivot_page import Pivot
from tests.studio.shop import AUTO

pytestmark = [pytest.mark.browser, needs_chromium]
FILES = {
    "accounts.csv": "account\na\nb\n",
    "tags.csv": "account,tag\na,sso\na,vip\nb,vip\n",
    "invoices.csv": "account,plan,amount\na,team,10\nb,free,5\n",
    "events.csv": "account\na\na\nb\n",
    "application.yml": """
server: {port: 0}
database:
  tables:
    accounts: {source: {csv: accounts.csv}, key: account}
    tags: {source: {csv: tags.csv}}
    invoices: {source: {csv: invoices.csv}}
    events: {source: {csv: events.csv}}
  references:
    - tags.account -> accounts.account
    - invoices.account -> accounts.account
    - events.account -> accounts.account
schemas:
  Saas:
    cubes:
      saas:
        dimensions: {Account: [account], Tag: {through: tags, levels: [tag]}}
        parts:
          billing: {base: invoices, dimensions: {Plan: [plan]}, measures: {billed: {sum: amount}}}
          usage: {base: events, measures: {events: {count: "*"}}}
""",
}


def test_a_pivot_counts_each_fact_once_and_shows_hints(page, tmp_path):
    for name, text in FILES.items():
        (tmp_path / name).write_text(text)
    runner = ContextRunner([*AUTO, MessagingAutoConfiguration, DistributionAutoConfiguration]).directory(tmp_path)
    with runner.run() as context:
        pivot = Pivot(page, context.addresses["http"], "saas").open(rows=["tag"], values=["billed", "events"])
        assert sorted(pivot.rows) == [["Total", "15", "3"], ["sso", "10", "2"], ["vip", "15", "3"]]
        pivot.open(rows=["plan"], values=["billed", "events"])
        expect(page.get_by_text("has no level 'plan'")).to_be_visible()
        page.goto("about:blank")
