"""The rights to change data as the manual describes them, and an application with every kind of rule."""

from dataclasses import dataclass

from fastapi import APIRouter

from app_framework import Application, Autowired, component
from app_framework.client import AsyncCubes
from app_framework.olap import Manager

ROLES = ("reader", "writer", "admin")
USERS = {
    "reader": ("reader", {"staff", "planning"}),
    "writer": ("writer", {"staff"}),
    "planner": ("writer", {"staff", "planning"}),
    "tenant": ("writer", {"tenants"}),
    "admin": ("admin", {"staff"}),
    "root": ("admin", {"staff", "planning"}),
}


@dataclass(frozen=True)
class Rule:
    role: str = "reader"
    group: str = ""
    methods: tuple[str, ...] = ()

    def admits(self, user, method):
        role, groups = USERS[user]
        is_met = ROLES.index(role) >= ROLES.index(self.role) and (not self.group or self.group in groups)
        return is_met or (bool(self.methods) and method not in self.methods)

    def write(self, path):
        demand = {"groups": [self.group]} if self.group else {"role": self.role}
        return {"path": path, "methods": list(self.methods), **demand}


KINDS = {
    "by_role": Rule("admin"),
    "by_group": Rule(group="planning"),
    "posts": Rule("admin", methods=("POST",)),
    "deletions": Rule("admin", methods=("DELETE",)),
}
"""Each is the name of a table and of a branch with such a rule."""
TABLES = ("open", *KINDS, "only_grows", "ruled")
BRANCHES = ("master", "open", *KINDS)
MASTER_RULES = {"role": Rule("admin", methods=("POST",)), "group": Rule(group="planning"), "wildcard": None}


@dataclass(frozen=True)
class Attempt:
    way: str  # database, cube, query-cube, handler, component or manager
    action: str  # insert, delete, create, drop or fast-forward
    user: str
    branch: str
    table: str = ""  # for a fast-forward, the one that its branch has changed


def is_allowed(attempt, master_rule):
    """Return what *Secure a node* and *Access control* promise."""
    user = attempt.user
    is_direct = attempt.way in ("database", "cube", "query-cube")
    changes_rows = attempt.action in ("insert", "delete")
    if user == "tenant" and (attempt.table == "ruled" or not changes_rows):
        return False
    if is_direct and user == "reader":
        return False
    if is_direct and attempt.table in KINDS and not KINDS[attempt.table].admits(user, "POST"):
        return False
    if is_direct and attempt.table == "only_grows" and attempt.action != "insert" and USERS[user][0] != "admin":
        return False
    is_of_master = attempt.branch == "master" or attempt.action == "fast-forward"
    if is_of_master and master_rule and not master_rule.admits(user, "POST"):
        return False
    if attempt.branch in KINDS:
        if master_rule is None and user == "reader":
            return False
        return KINDS[attempt.branch].admits(user, "DELETE" if attempt.action == "drop" else "POST")
    return attempt.branch == "master" or master_rule is not None or USERS[user][0] == "admin"


def configure(master_rule, nodes=""):
    """Return the settings. Without a rule for master, a wildcard reserves the other branches for administrators."""
    rules = [
        rule.write(f"/database/{kind}/{name}/**")
        for name, rule in KINDS.items()
        for kind in ("tables", "branches")
        if (kind, name) != ("tables", "deletions")  # rows are deleted by POST, so the start would refuse that rule
    ]
    rules.append({"path": "/database/tables/only_grows/delete", "role": "admin"})
    if master_rule:
        rules.append(master_rule.write("/database/branches/master/**"))
    else:
        # A rule with only groups leaves the role to later rules.
        rules += [{"path": f"/database/branches/{name}/**", "role": "writer"} for name in KINDS]
        rules.append({"path": "/database/branches/*/**", "role": "admin"})
    rules.append({"path": "/own/**", "role": "reader", "for": "application"})
    cube = {"dimensions": {"Id": ["id"]}, "measures": {"n": {"count": "*"}}}
    settings = {
        "database": {"tables": {name: {"key": "id", "columns": {"id": "int"}} for name in TABLES}},
        "schemas": {name.title(): {"base": name, "cubes": {name: cube}} for name in TABLES},
        "security": {
            "tokens": {
                name: {"token": f"{name}-0123456789abcdef", "roles": [role], "groups": sorted(groups)}
                for name, (role, groups) in USERS.items()
            },
            "access-rules": rules,
            "cube-rules": [
                {"cube": "ruled", "groups": ["staff"]},
                {"cube": "ruled", "groups": ["tenants"], "where": {"id": 1}},
            ],
        },
    }
    if nodes:
        settings["cluster"] = {"secret": "a-secret-of-these-three-nodes-0123456789"}
        settings["distribution"] = {"placement": {name: {"nodes": list(nodes), "copies": "all"} for name in TABLES}}
    return settings


def log_in(user, **headers):
    return {"Authorization": f"Bearer {user}-0123456789abcdef", **headers}


async def change(cubes, action, cube, table, branch, number, key=""):
    if action == "insert":
        await cubes[cube].insert(table, [{"id": number}], branch=branch, idempotency_key=key)
    elif action == "delete":
        await cubes[cube].delete(table, {"id": number}, branch=branch)
    elif action == "create":
        await cubes[cube].create_branch(branch)
    else:
        await cubes[cube].delete_branch(branch)


@component
class Planning:
    def __init__(self, cubes: AsyncCubes):
        self.cubes = cubes


router = APIRouter(prefix="/own")


@router.post("/handler")
async def change_in_handler(body: dict, cubes: Autowired[AsyncCubes]) -> None:
    await change(cubes, **body)


@router.post("/component")
async def change_in_component(body: dict, planning: Autowired[Planning]) -> None:
    await change(planning.cubes, **body)


@router.post("/unrestricted")
async def change_as_application(body: dict, cubes: Autowired[AsyncCubes]) -> None:
    await change(cubes.unrestricted(), **body)


@router.post("/manager")
async def change_in_query_cube(body: dict, manager: Autowired[Manager]) -> None:
    cube = manager.cube(body["cube"])
    row = {"id": body["number"]}
    if body["action"] == "insert":
        await cube.insert(body["table"], [row], branch=body["branch"])
    else:
        await cube.delete(body["table"], row, branch=body["branch"])


def create_application():
    return Application("plans", sources=[router, Planning])


ROUTES = {
    ("database", "insert"): "POST /database/tables/{table}/rows",
    ("database", "delete"): "POST /database/tables/{table}/delete",
    ("database", "create"): "POST /database/branches",
    ("database", "drop"): "DELETE /database/branches/{name}",
    ("database", "fast-forward"): "POST /database/branches/{name}/fast-forward",
    ("cube", "insert"): "POST /cubes/{cube}/tables/{table}/rows",
    ("cube", "delete"): "POST /cubes/{cube}/tables/{table}/delete",
    ("cube", "create"): "POST /cubes/{cube}/branches",
    ("cube", "drop"): "DELETE /cubes/{cube}/branches/{name}",
}
"""The routes of the node that change rows or branches."""


def send(http, attempt, number, cube="", key=""):
    """Make an attempt that inserts or deletes the row with a number."""
    table = attempt.table or "open"
    cube = cube or table
    headers = log_in(attempt.user)
    route = ROUTES.get((attempt.way.removeprefix("query-"), attempt.action))
    if route is None:
        body = {"action": attempt.action, "cube": cube, "table": table, "branch": attempt.branch, "number": number}
        return http.post(f"/own/{attempt.way}", json=body | ({"key": key} if key else {}), headers=headers)
    method, path = route.format(table=table, cube=cube, name=attempt.branch).split()
    bodies = {"insert": [{"id": number}], "delete": {"where": {"id": number}}, "create": {"name": attempt.branch}}
    query = {"branch": attempt.branch} if attempt.action in ("insert", "delete") else {}
    headers |= {"Idempotency-Key": key} if key else {}
    return http.request(method, path, json=bodies.get(attempt.action), params=query, headers=headers)
