"""A bakery that plans its prices: `sales` has a key, `visits` has none, and `market` has one row of parameters."""

from contextlib import contextmanager

import httpx
import yaml

from app_framework import Application
from app_framework.testing import ContextRunner

APPLICATION = Application("bakery")
"""Real nodes import the module that has it, so it is not in one that imports Playwright."""
PASSWORD = "a long password"
MODEL = """
database:
  tables:
    sales:
      columns: {id: bigint, city: text, item: text, day: date, units: int, price: "decimal(8,2)"}
      key: id
      checks: {priced: price > 0}
    visits: {columns: {city: text, day: date, guests: int, tips: double}}
    market: {columns: {name: text, tax: "decimal(4,3)"}, key: name}
schemas:
  Sales:
    base: sales
    cubes:
      sales:
        dimensions: {City: [city], Item: [item], Day: [day]}
        measures:
          revenue: {sum_product: [units, price], format: "#,##0.00"}
          bread: {filter: revenue, where: {item: bread}}
          graz_bread: {filter: bread, any: [{city: Graz}, {city: Wels}]}
          bread_tax: {formula: bread * rate}
          bread_share: {formula: bread / revenue}
          in_graz: {at: revenue, members: {city: Graz}}
          rate: {lookup: market.tax, visible: false}
          tax: {formula: revenue * rate, format: "#,##0.00"}
  Visits:
    base: visits
    cubes: {visits: {dimensions: {City: [city]}, measures: {guests: {sum: guests}}}}
"""
SALES = [
    {"id": 1, "city": "Graz", "item": "bread", "day": "2025-03-01", "units": 10, "price": "3.10"},
    {"id": 2, "city": "Graz", "item": "cake", "day": "2025-03-01", "units": 2, "price": "19.99"},
    {"id": 3, "city": "Graz", "item": "roll", "day": "2025-03-02", "units": 40, "price": "0.50"},
    *({"id": 100 + n, "city": "Linz", "item": "bread", "units": 1, "price": "2.00"} for n in range(250)),
]
VISITS = [
    *[{"city": "Graz", "day": "2025-03-01", "guests": 10, "tips": 0.1}] * 3,
    {"city": "Graz", "day": None, "guests": 25, "tips": None},
    {"city": "", "day": "2025-03-02", "guests": 7, "tips": 1.5},
    {"city": None, "day": "2025-03-02", "guests": 7, "tips": 1.5},
]
ROWS = {"sales": SALES, "visits": VISITS, "market": [{"name": "today", "tax": "0.1"}]}


def configure(nodes="", users=()):
    """Return the settings. With nodes, all tables are logged. Each user has the role of that name."""
    settings = yaml.safe_load(MODEL)
    if nodes:
        settings["distribution"] = {"placement": {name: {"nodes": [*nodes], "copies": "all"} for name in ROWS}}
    if users:
        settings["security"] = {"users": {name: {"password": PASSWORD, "roles": [name]} for name in users}}
    return settings


@contextmanager
def run_node(folder, settings, auth=None):
    """Run a node `a`, and yield a client of it."""
    own = {"app.data-dir": str(folder / "data"), "database.path": str(folder / "a.duckdb"), "server.port": 0}
    runner = ContextRunner.of(Application("a")).directory(folder).yaml(yaml.safe_dump(settings, sort_keys=False))
    with (
        runner.properties(own).run() as context,
        httpx.Client(base_url=context.addresses["http"], auth=auth, timeout=60) as http,
    ):
        yield http


def fill_tables(http):
    """Give master its first rows, and remove all branches."""
    for branch in http.get("/database/branches").json()["branches"][1:]:
        http.delete(f"/database/branches/{branch['name']}").raise_for_status()
    for table, rows in ROWS.items():
        http.post(f"/database/tables/{table}/delete", json={"where": {}}).raise_for_status()
        http.post(f"/database/tables/{table}/rows", json=rows).raise_for_status()


def read_rows(http, cube, branch="master"):
    """Return the rows of a cube through the public route, in a fixed order."""
    return sorted(http.post(f"/cubes/{cube}/drillthrough", json={"branch": branch}).json()["rows"], key=repr)


class Plan:
    """A new scenario, with the requests that the page sends for one cube and the table of the same name."""

    def __init__(self, http, cube, name="plan"):
        self.http = http
        self.cube = cube
        self.name = name
        self.path = f"/studio/cubes/{cube}/scenarios/{name}"
        http.post(f"/cubes/{cube}/branches", json={"name": name, "follow": True}).raise_for_status()

    def send(self, route, coordinates=None, **body):
        cell = {} if coordinates is None else {"cell": {"cube": self.cube, "coordinates": coordinates}}
        return self.http.post(f"{self.path}/{route}", json={"table": self.cube, **cell, **body})

    def read(self, coordinates=None):
        response = self.send("rows", coordinates, limit=1000)
        assert response.is_success, response.text
        return response.json()

    def edit(self, *edits):
        rows = [{"before": before, "after": after} for before, after in edits]
        return self.send("changes", token=self.read()["token"], rows=rows)

    def scale(self, coordinates, column, percent):
        percentage = {"column": column, "percent": percent}
        preview = self.send("preview", coordinates, percentage=percentage)
        assert preview.is_success, preview.text
        response = self.send("changes", coordinates, percentage=percentage, **preview.json())
        assert response.is_success, response.text
        return preview.json()["preview"]

    def review(self, **page):
        response = self.http.get(f"{self.path}/review", params=page)
        assert response.is_success, response.text
        return response.json()

    def list_changes(self):
        return [
            (row["kind"], row["before"], row["after"]) for table in self.review()["tables"] for row in table["rows"]
        ]

    def approve(self, token=None):
        body = {"token": token or self.review()["token"]}
        return self.http.post(f"/database/branches/{self.name}/fast-forward", json=body)
