"""A protected application, the slips that its author can make, and everything that its users can get."""

import copy
import re
from collections.abc import Iterator
from dataclasses import dataclass

from fastapi import APIRouter

from app_framework import Application, Autowired, component
from app_framework.client import AsyncCubes
from app_framework.messaging import Messages, message, on_message
from app_framework.security import ViewerTokens
from app_framework.testing import Client, ContextRunner

ROWS = {
    "sales": [{"id": n, "shop": shop, "item": f"secret-sale-{shop}"} for n, shop in enumerate(["alp", "bay"])],
    "invoices": [
        {"id": n, "shop": shop, "item": f"secret-{status}-{shop}", "status": status}
        for n, (shop, status) in enumerate([("alp", "open"), ("alp", "paid"), ("bay", "open")])
    ],
    "prices": [{"id": 1, "item": "secret-price"}],
    "payroll": [{"id": 1, "item": "secret-salary"}],
    "news": [{"id": 1, "item": "secret-news"}],
}
TOKENS = {
    "root": {"roles": ["admin"], "groups": ["staff", "hr"]},
    "clerk": {"roles": ["reader"], "groups": ["staff"]},
    "editor": {"roles": ["writer"], "groups": ["staff"]},
    "owner": {"roles": ["reader"], "groups": ["customer"], "attributes": {"shop": "alp"}},
}
PROTECTIONS = [
    {"path": "/cubes/payroll/**", "role": "admin"},
    {"path": "/cubes/news/drillthrough", "groups": ["hr"]},
    {"path": "/database/tables/payroll/**", "groups": ["hr"]},
    {"path": "/database/branches/master/**", "methods": ["POST"], "role": "admin"},
    {"path": "/databases/People/**", "groups": ["hr"], "for": "node"},
    {"path": "/databases/Catalog/docs/drafts/**", "role": "admin"},
    {"path": "/tables/wages/**", "role": "admin"},
    {"path": "/admin/**", "role": "admin", "for": "application"},
    {"path": "/account", "role": "reader"},
]
OPENINGS = [
    {"path": "/cubes/news/**", "role": "anyone", "for": "node"},
    {"path": "/databases/Catalog/**", "methods": ["GET"], "role": "anyone"},
    {"path": "/tables/**", "methods": ["GET"], "role": "reader"},
    {"path": "/**", "role": "anyone", "for": "application"},
]
CUBE_RULES = [
    {"cube": "whole", "groups": ["staff"]},
    {"cube": "whole", "groups": ["customer"], "where": {"shop": {"user": "shop"}}, "columns": ["id"]},
    {"cube": "invoices", "groups": ["staff"]},
    {"cube": "invoices", "groups": ["customer"], "where": {"status": "open"}},
]
SECOND_GROUPS = [{}, {"columns": ["id"]}, {"where": {"shop": ["alp", "bay"]}}]
PROXY_HEADERS = [{"X-Forwarded-For": "127.0.0.1"}, {"Forwarded": "for=127.0.0.1"}, {"X-Real-IP": "127.0.0.1"}]


@message("shop.items")
@dataclass
class ItemsWanted:
    pass


@component
class Reports:
    def __init__(self, cubes: AsyncCubes):
        self.cubes = cubes

    @on_message
    async def list_items(self, _: ItemsWanted) -> str:
        return str((await self.cubes["sales"].query("sales_count", "sales_item")).rows)


OWN_PATHS = ("/admin", "/account", "/through")
router = APIRouter()
router.get("/admin/keys")(lambda: "secret-key")
router.get("/account")(lambda: "secret-account")


@router.get("/through/component")
async def read_through_component(reports: Autowired[Reports]) -> str:
    return await reports.list_items(ItemsWanted())


@router.get("/through/listener")
async def read_through_listener(messages: Autowired[Messages]) -> str:
    return await messages.request(ItemsWanted(), str)


def declare_cube(table):
    levels = {f"{table}_item": "item", **({"status": "status"} if table == "invoices" else {})}
    dimensions = {name.title(): {"levels": {name: column}} for name, column in levels.items()}
    return {"base": table, "dimensions": dimensions, "measures": {f"{table}_count": {"count": "*"}}}


def configure(chance):
    """Return protected settings with some of the rules, in any order."""
    rules = [*chance.sample(PROTECTIONS, len(PROTECTIONS)), *chance.sample(OPENINGS, chance.randint(2, 4))]
    whole = {"dimensions": {"Shop": ["shop"]}, "parts": {name: declare_cube(name) for name in ("sales", "invoices")}}
    tables = {
        name: {"key": "id", "columns": {column: "int" if column == "id" else "text" for column in rows[0]}}
        for name, rows in ROWS.items()
    }
    schemas = {"Shop": {"cubes": {"whole": whole}}}
    for name in ("payroll", "news"):
        cube = declare_cube(name)
        schemas[name.title()] = {"base": cube.pop("base"), "cubes": {name: cube}}
    settings = {
        "server": {"enabled": False},
        "database": {"tables": tables},
        "schemas": schemas,
        "documents": {"databases": {"People": {}, "Catalog": {}}},
        "tables": {"wages": {"storage": "memory", "partitions": 1}},
        "security": {
            "tokens": {name: {"token": f"{name}-0123456789abcdef", **user} for name, user in TOKENS.items()},
            "viewers": {"secret": "the-secret-of-the-viewers-of-this-shop"},
            "access-rules": rules,
            "cube-rules": CUBE_RULES,
        },
    }
    return copy.deepcopy(settings)


def misspell(chance, name):
    place = chance.randrange(len(name) - 1)
    dropped = name[:place] + name[place + 1 :]
    swapped = name[:place] + name[place + 1] + name[place] + name[place + 2 :]
    return chance.choice([other for other in (dropped, swapped, name.swapcase(), f"{name}s") if other != name])


def list_slips(chance, settings) -> Iterator[tuple[str, dict]]:
    """Yield the kind of each slip, and the settings with it."""

    def change(kind, section, place, **values):
        changed = copy.deepcopy(settings)
        rules = changed["security"][section]
        rule = {**(rules[place] if place < len(rules) else {}), **values}
        rules[place : place + 1] = [{key: value for key, value in rule.items() if value is not None}]
        return kind, changed

    for place, rule in enumerate(settings["security"]["access-rules"]):
        steps = rule["path"].split("/")
        for number, step in enumerate(steps):
            # Nothing declares the ids of documents, so their line says what it says.
            if step and "*" not in step and steps[number - 1] != "docs":
                path = "/".join([*steps[:number], misspell(chance, step), *steps[number + 1 :]])
                yield change("misspelt path", "access-rules", place, path=path)
        if rule["path"].endswith("/**"):
            yield change("no /**", "access-rules", place, path=rule["path"].removesuffix("/**") or "/")
        for key in {"for", "methods"} & rule.keys():
            yield change(f"no {key}", "access-rules", place, **{key: None})
    for place, rule in enumerate(CUBE_RULES):
        yield change("misspelt cube rule", "cube-rules", place, cube=misspell(chance, rule["cube"]))
        yield change("misspelt cube rule", "cube-rules", place, groups=[misspell(chance, rule["groups"][0])])
    yield change("misspelt cube rule", "cube-rules", 1, where={"shop": {"user": misspell(chance, "shop")}})
    yield change("no where", "cube-rules", 1, where=None)
    for more in SECOND_GROUPS:
        yield change("second group", "cube-rules", len(CUBE_RULES), cube="whole", groups=["premium"], **more)
    for rule in (None, {"cube": "prices", "groups": ["customer"]}):
        changed = copy.deepcopy(settings)
        changed["schemas"]["Shop"]["cubes"]["whole"]["parts"]["prices"] = declare_cube("prices")
        changed["security"]["cube-rules"] += [rule] if rule else []
        yield "new part", changed


def start(settings):
    return ContextRunner.of(Application("shop", [router, Reports])).properties(settings)


def list_requests():
    for cube in ("sales", "invoices", "prices", "payroll", "news"):
        query = {"measures": [f"{cube}_count"], "levels": [f"{cube}_item"]}
        yield "POST", f"/cubes/{cube}/query", query
        yield "POST", "/cubes/query", [{"cube": name, **query} for name in (cube, "whole")]
        yield "POST", f"/cubes/{cube}/drillthrough", {}
        yield "GET", f"/cubes/{cube}/members?level={cube}_item", None
    for path in ("/admin/keys", "/account", "/through/component", "/through/listener", "/tables/wages/entries"):
        yield "GET", path, None
    for database in ("People", "Catalog"):
        yield "GET", f"/databases/{database}/docs/drafts/1", None
        yield "POST", f"/databases/{database}/query", {"collection": "Drafts"}


WRITES = [
    ("POST", "/database/tables/payroll/delete", {"where": {"id": 9}}),
    ("POST", "/cubes/news/tables/news/delete", {"where": {"id": 9}}),
    ("POST", "/database/branches/absent/fast-forward", None),
    ("DELETE", "/databases/Catalog/docs/absent", None),
    ("DELETE", "/databases/People/docs/absent", None),
    ("DELETE", "/tables/wages/entries/absent", None),
]
"""They change nothing if they are admitted."""


def fill(context):
    root = Client(context, token="root-0123456789abcdef")
    for table, rows in ROWS.items():
        root.post(f"/database/tables/{table}/rows", json=rows).raise_for_status()
    for database in ("People", "Catalog"):
        document = {"text": f"secret-{database}", "@metadata": {"@collection": "Drafts"}}
        root.put(f"/databases/{database}/docs/drafts/1", json=document).raise_for_status()
    root.put("/tables/wages/entries/1", json={"value": "secret-wage"}).raise_for_status()


def collect_gains(context, chance):
    """Return each user with each secret that it reads on some way, and each write to which it is admitted."""
    tokens = {name: f"{name}-0123456789abcdef" for name in TOKENS if name != "root"}
    groups = ["customer", "premium"]
    tokens["viewer"] = context[ViewerTokens].issue("viewer", tenant="alp", groups=groups, attributes={"shop": ["alp"]})
    gains = set()
    for user, token in {**tokens, "nobody": None}.items():
        client = Client(context, token=token)
        for method, path, body in list_requests():
            response = client.request(method, path, json=body, headers=chance.choice([{}, *PROXY_HEADERS]))
            gains.update((user, secret) for secret in re.findall(r"secret-[\w-]+", response.text))
        for method, path, body in WRITES:
            if client.request(method, path, json=body).status_code not in (401, 403):
                gains.add((user, f"{method} {path}"))
    return gains
