"""Worlds for `couriers.yml` that differ only in what the firm `ant` may not read, and nodes that serve them."""

import csv
import json
import re
from collections import defaultdict
from contextlib import chdir, contextmanager
from datetime import date, timedelta
from pathlib import Path
from random import Random

import httpx
import yaml

from app_framework import Application
from app_framework.mcp.autoconfigure import McpAutoConfiguration
from app_framework.security import ViewerTokens
from app_framework.security.secret import ClusterSecret
from app_framework.sql_endpoint.autoconfigure import SqlEndpointAutoConfiguration
from app_framework.testing import ContextRunner, DistributionTestHelper
from tests.olap.access.ruled_shop import AUTO

MODEL = Path(__file__).with_suffix(".yml")
SECRET = "secret"
"""Every text that `ant` may not read contains this word."""
NEW_YEAR = date(2025, 1, 1)
SERVICES = {"bike": "fast", "van": "fast", "boat": "slow", "mule": "slow"}
VIEWER_ZONE = "Asia/Tokyo"
MAY_DIFFER = re.compile(r"(.*_)?ms|heard_s|versions?|dataVersion|model|bytes|request_?[iI]d|trace_?[iI]d")
"""The keys of responses that are not compared. A leak through one of them is not found."""


def make_tables(world):
    """Return the rows of all tables. What `ant` may read is the same in every world."""
    days = [NEW_YEAR + timedelta(n) for n in range(-70, 70)]
    tables = defaultdict(list)
    tables["dates"] = [{"day": day, "season": (day - days[0]).days // 20} for day in days]
    tables["services"] = [{"service": service, "speed": speed} for service, speed in SERVICES.items()]
    tables["factors"] = [{"unit": "kg", "into": "kg", "factor": 1}, {"unit": "t", "into": "kg", "factor": 1000}]
    for number, firm in enumerate(["ant", "bee", f"{SECRET} {world}"][: 2 + world]):
        add_firm(tables, firm, number, world)
    return tables


def add_firm(tables, firm, number, world):
    hidden = Random(f"{firm} in world {world}")
    is_own = firm == "ant"
    draw = Random(0) if is_own else hidden
    mark = firm if is_own else f"{SECRET} {firm} {world}"
    first_id = 0 if is_own else 100 * number + 10 * world
    drivers = [f"{mark} driver {n}" for n in range(3 if is_own else 2 + 2 * world)]
    for n, driver in enumerate(drivers):
        private = {"wage": hidden.randrange(2000, 5000), "rating": f"{SECRET} rating {world + n}"}
        tables["drivers"].append({"driver": driver, "depot": f"{mark} depot {n % 2}", "vans": 1 + n, **private})
        tables["licences"] += [{"driver": driver, "licence": f"{mark} licence {k}"} for k in range(n)]
        tables["tips"].append({"driver": driver, "tip": draw.randrange(50)})
    # Only in world 1, another firm has an account with the name of one of `ant`.
    for n, label in enumerate([f"{mark} total", "Tolls" if is_own or world else f"{mark} tolls", f"{mark} refunds"]):
        node = {"id": first_id + n, "above": first_id if n else None, "label": label}
        tables["ledgers"].append({**node, "sign": 1 - 2 * (n == 2), "place": draw.randrange(50)})
    for n in range(8):
        # Only in world 1, a note of another firm comes first, and so would be a default member.
        note = f"a {mark} note {n}" if world and not is_own else f"{mark} note {n}"
        period = {"id": first_id + n, "firm": firm, "note": note, "starts": NEW_YEAR + timedelta(n // 2)}
        tables["work_periods"].append(period)
    offset = 0 if is_own else 2 * number + world
    special_days = [NEW_YEAR + timedelta(9 * n + offset) for n in range(-1, 2)]
    tables["promotions"] += [{"began": day, "slogan": f"{mark} slogan {day.day}"} for day in special_days]
    tables["runs"] += [{"id": f"{day:%Y%m%d}", "driven": day, "client": f"{mark} {day.day}"} for day in special_days]
    for n in range(16 if is_own else 9 + 12 * world):
        # The evening of New Year's Eve is in the next year in Asia.
        day = NEW_YEAR + timedelta(-1 if n < 2 else draw.randrange(-9, 9) * (1 if is_own else 3 + 2 * world))
        service = draw.choice([*SERVICES][: 3 if is_own else 2 + 2 * world])
        tables["parcels"].append({
            "firm": firm, "sent": day, "scanned": f"{day} 21:{n:02}:00+00", "driver": draw.choice(drivers),
            "service": service, "ledger": first_id + n % 3, "shift": first_id + n % 8,
            "promoted": special_days[n % 3], "run": f"{special_days[n % 3]:%Y%m%d}",
            "unit": "t" if n % 4 == 3 else "kg",
            "state": "sent" if is_own else f"a {SECRET} {world}", "pieces": draw.randrange(1, 7),
            "weight": draw.randrange(1, 90), "fee": hidden.randrange(90), "delays": [draw.randrange(5), n],
        })  # fmt: skip
        if n < 3:
            fact = {"firm": firm, "day": day}
            station = f"{SECRET} station {world}"
            tables["refills"].append({**fact, "station": station, "litres": hidden.randrange(1, 500)})
            fact |= {"service": service, "approver": f"{SECRET} approver {world}", "stretch": hidden.randrange(90)}
            tables["quotas"].append({**fact, "approval": "approved", "quota": draw.randrange(1, 90)})
            tables["quotas"].append({**fact, "approval": f"{SECRET} draft {world}", "quota": hidden.randrange(90)})


def read_model():
    return yaml.safe_load(MODEL.read_text())


def write_world(folder, world, settings):
    folder.mkdir(parents=True, exist_ok=True)
    for name, rows in make_tables(world).items():
        with (folder / f"{name}.csv").open("w", newline="") as file:
            writer = csv.DictWriter(file, rows[0])
            writer.writeheader()
            writer.writerows(rows)
    (folder / "application.yml").write_text(yaml.safe_dump(settings, sort_keys=False))


@contextmanager
def run_node(folder, world, model=None, **properties):
    """Run one node with a real server, by default with the model of `couriers.yml`."""
    studio = {"views-file": "views.json", "embed": {"dashboards": {"Parcels": "firms"}}}
    servers = {"server": {"port": 0}, "sql-endpoint": {"port": 0}, "studio": studio}
    write_world(folder, world, (model or read_model()) | servers)
    cards = [{"cube": "platform", "title": "Shipped", "layout": "#values=shipped"}]
    (folder / "views.json").write_text(json.dumps([{"cube": "*", "name": "Parcels", "layout": {"cards": cards}}]))
    runner = ContextRunner([*AUTO, McpAutoConfiguration, SqlEndpointAutoConfiguration]).directory(folder)
    with (
        runner.properties(properties).run() as context,
        httpx.Client(base_url=context.addresses["http"], trust_env=False, timeout=120) as client,
    ):
        yield Node(client, context[ViewerTokens])


@contextmanager
def run_cluster(folder, world, **properties):
    """Run three nodes, and yield the one that has no copy of the tables and so forwards every read."""
    settings = read_model()
    copies = {"nodes": ["a", "b"], "copies": "all"}
    settings["distribution"] = {"placement": dict.fromkeys(["parcels", "refills", "quotas"], copies)}
    write_world(folder, world, json.loads(json.dumps(settings)))
    with chdir(folder), DistributionTestHelper() as helper:
        *_, forwarding = helper.cluster(Application("couriers"), 3, properties=properties)
        yield Node(
            forwarding.client, ViewerTokens([ClusterSecret(settings["security"]["viewers"]["secret"])], "couriers")
        )


def find_token(user):
    return f"the-token-of-{user}-0123456789"


class Node:
    """Sends requests, each a path and a body or None, and returns responses without the values that may differ."""

    def __init__(self, client, tokens):
        self._tokens = tokens
        self._viewers = {}
        self.viewer_token = self.add_viewer("viewer", "ant")
        self.client = client
        self.url = str(client.base_url)

    def add_viewer(self, user, firm, zone=VIEWER_ZONE):
        """Let requests name a further user, and return its token."""
        viewer = {"groups": ["firms"], "attributes": {"firm": [firm]}, "time_zone": zone}
        self._viewers[user] = self._tokens.issue(user, tenant=firm, lifetime_s=3600, **viewer)
        return self._viewers[user]

    def fetch(self, request, user="ant", accept="*/*"):
        """Return the response as it is."""
        path, body = request
        token = self._viewers.get(user) or find_token(user)
        headers = {"Authorization": f"Bearer {token}", "Accept": accept}
        return self.client.request("GET" if body is None else "POST", path, json=body, headers=headers)

    def send(self, request, user="ant"):
        path, _ = request
        response = self.fetch(request, user)
        text = response.text.replace(self.url.rstrip("/"), "")
        content = json.loads(text) if "json" in response.headers.get("content-type", "") else text
        if "drillthrough" in path and "rows" in content:
            content["rows"].sort(key=repr)
        if path == "/mcp" and "structuredContent" in content["result"]:
            del content["result"]["content"]  # the same as a text
        return response.status_code, keep_steady(content)


def keep_steady(value):
    if isinstance(value, dict):
        return {key: keep_steady(item) for key, item in value.items() if not MAY_DIFFER.fullmatch(key)}
    if isinstance(value, list):
        return [*map(keep_steady, value)]
    return float(f"{value:.10g}") if isinstance(value, float) else value


def call_tool(name, **arguments):
    return "/mcp", {"jsonrpc": "2.0", "id": 1, "method": "tools/call", "params": {"name": name, "arguments": arguments}}
