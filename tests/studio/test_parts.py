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
    "accounts.csv": "account\na\nb\nc\n",
    "tags.csv": "account,tag\na,sso\na,vip\nb,vip\n" + "".join(f"c,tag {number:04}\n" for number in range(1_100)),
    "invoices.csv": "account,plan,amount\na,team,10\nb,free,5\n",
    "visits.csv": "account\nc\n",
    "events.csv": "account\na\na\nb\n",
    "application.yml": """
server: {port: 0}
database:
  tables:
    accounts: {source: {csv: accounts.csv}, key: account}
    tags: {source: {csv: tags.csv}}
    invoices: {source: {csv: invoices.csv}}
    events: {source: {csv: events.csv}}
    visits: {source: {csv: visits.csv}}
  references:
    - tags.account -> accounts.account
    - invoices.account -> accounts.account
    - events.account -> accounts.account
    - visits.account -> accounts.account
schemas:
  Saas:
    cubes:
      saas:
        dimensions: {Account: [account], Tag: {through: tags, levels: [tag]}}
        parts:
          billing: {base: invoices, dimensions: {Plan: [plan]}, measures: {billed: {sum: amount}}}
          usage: {base: events, measures: {events: {count: "*"}}}
          website: {base: visits, measures: {visits: {count: "*"}}}
""",
}


@pytest.fixture(scope="module")
def url(tmp_path_factory):
    folder = tmp_path_factory.mktemp("saas")
    for name, text in FILES.items():
        (folder / name).write_text(text)
    runner = ContextRunner([*AUTO, MessagingAutoConfiguration, DistributionAutoConfiguration]).directory(folder)
    with runner.run() as context:
        yield context.addresses["http"]


def test_a_pivot_counts_each_fact_once_and_shows_hints(page, url):
    pivot = Pivot(page, url, "saas").open(rows=["tag"], values=["billed", "events"])
    assert sorted(pivot.rows) == [["Total", "15", "3"], ["sso", "10", "2"], ["vip", "15", "3"]]
    assert {len(line) for line in pivot.export_csv()} == {3}
    pivot.open(rows=["plan"], values=["billed", "events"])
    expect(page.get_by_text("has no level 'plan'")).to_be_visible()
    assert pivot.export_csv()[-1] == [page.get_by_test_id("hints").inner_text()]


@pytest.mark.parametrize(("level", "members"), [("plan", ["free", "team"]), ("account", ["a", "b", "c"])])
def test_a_filter_offers_the_members_of_all_parts(page, url, level, members):
    pivot = Pivot(page, url, "saas").open(values=["billed"])
    page.get_by_role("button", name="Add a filter").click()
    pivot.choose(level)
    expect(page.get_by_role("list", name="Members").get_by_role("listitem")).to_have_text(members)


def test_a_filter_searches_more_tags_than_it_lists(page, url):
    pivot = Pivot(page, url, "website").open(values=["visits"])
    page.get_by_role("button", name="Add a filter").click()
    pivot.choose("tag")
    page.get_by_label("Search members").fill("g 1099")
    expect(page.get_by_role("list", name="Members")).to_have_text("tag 1099")
