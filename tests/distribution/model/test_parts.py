"""A cube with `parts` on a node: its rules protect every part and table, and the start refuses what cannot work."""

import json

import httpx
import pyarrow as pa
import pytest

from app_framework.client import AnswerWarning, Client
from app_framework.database.errors import ModelError
from app_framework.olap import Manager
from app_framework.sql_endpoint.autoconfigure import SqlEndpointAutoConfiguration
from app_framework.testing import ContextRunner
from tests.distribution.configured_node import ROOMS
from tests.distribution.model.subscriptions import TOKENS, Business, log_in
from tests.olap.access.ruled_shop import AUTO

pytestmark = pytest.mark.slow
INVOICE = {"id": 99, "account": 1, "day": "2025-01-01", "amount": 1, "plan": "team"}


def whole(settings):
    return settings["schemas"]["Saas"]["cubes"]["saas"]


def prepare(folder, change=lambda settings: None):
    settings = Business(2).configure(folder) | {"server": {"port": 0}, "sql-endpoint": {"port": 0}}
    change(settings)
    (folder / "application.yml").write_text(json.dumps(settings))
    return ContextRunner([*dict.fromkeys([*AUTO, *ROOMS]), SqlEndpointAutoConfiguration]).directory(folder)


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    def change(settings):
        settings["security"]["cube-rules"][1]["hide"] = ["plan"]
        whole(settings)["measures"] = {"per_user": {"formula": "billed / users"}}
        activity = {"activity": {"per": ["account"], "of": "word"}}
        whole(settings)["measures"]["word"] = {"formula": "case when users > 0 then 'active' else 'silent' end"}
        whole(settings)["dimensions"]["Activity"] = {"levels": activity}

    with prepare(tmp_path_factory.mktemp("saas"), change).run() as context:
        yield context


@pytest.fixture
def ask(node):
    with httpx.Client(base_url=node.addresses["http"], trust_env=False) as http:

        def ask(user, path, body):
            return http.post(path, json=body, headers=log_in(user))

        yield ask


@pytest.mark.parametrize(("cube", "measure"), [("saas", "per_user"), ("billing", "billed"), ("usage", "users")])
def test_every_part_inherits_the_rules(ask, cube, measure):
    query = {"measures": [measure], "levels": ["tenant"]}
    seen = {user: [row[0] for row in ask(user, f"/cubes/{cube}/query", query).json()["rows"]] for user in TOKENS}
    assert seen == {"staff": ["north", "south"], "north": ["north"]}
    assert ask("north", f"/cubes/{cube}/query", query | {"levels": ["plan"]}).json()["code"] == "UNKNOWN_LEVEL"


@pytest.mark.parametrize(
    ("path", "body"),
    [
        ("/database/tables/invoices/rows", INVOICE),
        ("/database/tables/tags/rows", {"account": 1, "tag": "new"}),
        ("/database/tables/tags/delete", {"where": {"account": 1}}),
        ("/cubes/saas/tables/invoices/rows", INVOICE),
        ("/cubes/saas/tables/tags/rows", {"account": 1, "tag": "new"}),
    ],
)
def test_a_restricted_writer_reaches_neither_the_facts_nor_the_bridge(ask, path, body):
    assert ask("north", path, body).status_code == 403
    assert ask("staff", "/cubes/saas/query", {"measures": ["invoices"], "where": {"tag": "new"}}).json()["rows"] == [
        [0]
    ]
    assert ask("staff", "/cubes/saas/query", {"measures": ["invoices"]}).json()["rows"] == [[25]]


def test_an_unrestricted_writer_changes_a_part_through_the_whole(ask):
    for action, body, count in (("rows", INVOICE, 26), ("delete", {"where": {"id": INVOICE["id"]}}, 25)):
        done = ask("staff", f"/cubes/saas/tables/invoices/{action}", body).raise_for_status().json()
        query = {"measures": ["invoices"], "min-version": done["versions"]}
        assert ask("staff", "/cubes/saas/query", query).json()["rows"] == [[count]]


def test_only_a_query_without_the_bridge_reads_the_aggregate(ask):
    def reads_aggregate(**query):
        plan = ask("staff", "/cubes/billing/explain", {"measures": ["billed"], **query}).json()["plan"]
        return "Scan aggregate" in plan

    assert reads_aggregate(levels=["country"])
    assert not reads_aggregate(levels=["country"], where={"tag": "vip"})


@pytest.mark.parametrize(("cube", "tag"), [("saas", "trial"), ("billing", "pilot")])
def test_a_continuous_query_follows_the_bridge(node, ask, cube, tag):
    rows = [{"account": account, "tag": tag} for account in range(1, 9)]
    with (
        Client(node.addresses["http"], token=TOKENS["staff"]) as client,
        client.cubes[cube].follow("invoices", where={"tag": tag}) as answers,
    ):
        assert next(answers).value == 0
        ask("staff", "/database/tables/tags/rows", rows).raise_for_status()
        assert next(answers).value == 25


@pytest.mark.parametrize("cube", ["saas", "billing"])
def test_a_customer_sees_no_tag_of_other_tenants(ask, cube):
    rows = [{"account": account, "tag": "secret"} for account in (1, 3, 5, 7)]
    ask("staff", "/database/tables/tags/rows", rows).raise_for_status()
    query = {"measures": ["billed"], "levels": ["tag"], "all-members": ["tag"]}
    assert ["secret" in ask(user, f"/cubes/{cube}/query", query).text for user in TOKENS] == [True, False]


def test_a_count_is_null_beside_a_level_of_another_part(node):
    with Client(node.addresses["http"], token=TOKENS["staff"]) as client:
        answer = client.cubes["saas"].query(["invoices", "users"], ["kind"], totals="grand")
    assert [row[:2] for row in answer.rows] == [("edit", None), ("view", None), (None, 25)]
    assert "has no level 'kind'" in answer.hints[0]
    assert answer.hints[0] in repr(answer)
    assert json.loads(answer.to_arrow().schema.metadata[b"hints"]) == list(answer.hints)


@pytest.mark.parametrize(
    "convert",
    [
        lambda cube, *query: cube.query(*query).to_pandas(),
        lambda cube, *query: cube.query(*query).to_polars(),
        lambda cube, *query: cube.query(*query).to_dicts(),
        lambda cube, *query: cube.query(*query).pivot("kind"),
        lambda cube, *query: pa.table(cube.query(*query)),
        lambda cube, *query: cube.query_arrow(*query),
    ],
)
def test_a_frame_comes_with_the_hints_as_warnings(node, convert):
    with Client(node.addresses["http"], token=TOKENS["staff"]) as client:
        convert(client.cubes["saas"], ["users"], ["kind"])
        with pytest.warns(AnswerWarning, match="^Hint: .* has no level 'kind'") as caught:
            convert(client.cubes["saas"], ["invoices", "users"], ["kind"])
    assert [warning.filename for warning in caught] == [__file__]


def test_a_change_is_explained_only_by_levels_that_all_its_parts_have(ask):
    question = {"measure": "per_user", "from": {"month": 1}, "to": {"month": 2}}
    levels = {level["level"] for level in ask("staff", "/cubes/saas/explain-change", question).json()["levels"]}
    assert "country" in levels
    assert levels.isdisjoint({"plan", "kind", "tag"})
    for more in ({"levels": ["plan"]}, {"levels": ["tag"]}, {"from": {"tag": "sso"}}):
        assert len(ask("staff", "/cubes/saas/explain-change", question | more).json()["errors"]) == 1


@pytest.mark.parametrize("user", TOKENS)
def test_the_rows_of_the_whole_are_refused_with_the_way_to_them(ask, user):
    assert "one fact table" in ask(user, "/cubes/saas/drillthrough", {}).json()["detail"]
    assert "only a part" in ask(user, "/cubes/saas/prove", {"measures": ["billed"]}).json()["detail"]


def test_a_segment_has_the_accounts_without_rows(ask):
    rows = ask("staff", "/cubes/saas/query", {"measures": ["invoices"], "levels": ["activity"]}).json()["rows"]
    assert [row[0] for row in rows] == ["active", "silent"]
    assert sum(row[1] for row in rows) == 25


def test_a_chart_does_not_stack_members_that_share_rows(node):
    with Client(node.addresses["http"], token=TOKENS["staff"]) as client:
        chart = client.cubes["saas"].query(["billed"], ["country", "tag"]).plot("stacked")
    assert "share rows, so they are not stacked" in chart.to_json()


def test_sql_groups_and_filters_by_the_bridge(node, ask):
    psycopg = pytest.importorskip("psycopg")
    query = {"measures": ["billed", "users"], "levels": ["tag"], "where": {"tag": ["sso", "vip"]}, "totals": "grand"}
    sql = (
        "SELECT tag, sum(billed), measure(users) FROM saas WHERE tag IN ('sso', 'vip') GROUP BY ROLLUP (tag) ORDER BY 1"
    )
    with psycopg.connect(node.addresses["postgresql"], user="north", password=TOKENS["north"]) as connection:
        rows = [list(row) for row in connection.execute(sql)]
    assert rows == ask("north", "/cubes/saas/query", query).json()["rows"]


def test_only_a_restart_changes_the_whole(node, tmp_path):
    schemas = Business(2).configure(tmp_path)["schemas"]
    with pytest.raises(ModelError, match="Only a restart"):
        node.call(node[Manager].apply(schemas))


def hide_tenants(settings):
    whole(settings)["parts"]["usage"]["dimensions"]["Tenant"] = {"levels": {"owner": "accounts.tenant"}}


def add_second_whole(settings):
    settings["distribution"] = {"query-cubes": {"other": {"cubes": ["billing"]}}}
    settings["security"]["cube-rules"].append({"cube": "other", "groups": ["*"], "where": {"country": "DE"}})


def add_open_cube(table):
    cubes = {"open": {"dimensions": {"Account": ["account"]}, "measures": {"rows": {"count": "*"}}}}
    return lambda settings: settings["schemas"].update(Open={"base": table, "cubes": cubes})


def add_second_account(settings):
    settings["database"]["references"].append("invoices.id -> accounts.account as payer")
    whole(settings)["dimensions"]["Country"] = ["country"]


MISTAKES = [
    (add_second_account, "in part 'billing', column 'country' is ambiguous"),
    (add_open_cube("invoices"), "cube 'open'"),
    (add_open_cube("tags"), "cube 'open'"),
    (hide_tenants, "level 'tenant'"),
    (add_second_whole, "'other'"),
    (lambda settings: whole(settings)["dimensions"].update(Size=["sizes.size"]), "no part"),
    (lambda settings: whole(settings)["dimensions"]["Time"]["date"].update(biling="day"), "no part 'biling'"),
    (lambda settings: whole(settings).update(measures={"x": {"formula": "biled"}}), "application.yml:1:"),
    (lambda settings: whole(settings).update({"time-zone": "Europe/Paris"}), "no time zone of its own"),
    (lambda settings: whole(settings)["parts"]["usage"].pop("base"), "needs `base`"),
    (lambda settings: settings["security"]["cube-rules"][1].update(where={"tag": "vip"}), "several members of"),
]


@pytest.mark.parametrize(("change", "message"), MISTAKES)
def test_the_start_refuses_a_mistake(tmp_path, change, message):
    failure = prepare(tmp_path, change).fails()
    assert message in " ".join(failure.description.split())
