"""The routes of scenarios give nobody a right that the routes of the database refuse."""

import itertools

import pytest

from app_framework import Application
from app_framework.testing import Client, ContextRunner
from tests.security.rights_model import BRANCHES, MASTER_RULES, TABLES, USERS, Attempt, configure, is_allowed, log_in
from tests.studio.scenarios import bakery

pytestmark = pytest.mark.slow


def test_a_change_needs_the_rights_of_an_insert_and_of_a_delete():
    rule = MASTER_RULES["role"]
    root = log_in("root")
    numbers = itertools.count()
    runner = ContextRunner.of(Application("plans")).properties({**configure(rule), "server.port": 0})
    wrong = []
    with runner.run() as context, Client(context) as http:
        for branch in BRANCHES[1:]:
            http.post("/database/branches", json={"name": branch, "follow": True}, headers=root).raise_for_status()
        targets = [*((branch, "open") for branch in BRANCHES), *(("open", table) for table in TABLES[1:])]
        for (branch, table), user, action in itertools.product(targets, USERS, ["insert", "delete"]):
            if user in ("admin", "root") and (branch, table) != ("master", "open"):
                continue
            number = next(numbers)
            if action == "delete":
                path = f"/database/tables/{table}/rows?branch={branch}"
                http.post(path, json={"id": number}, headers=root).raise_for_status()
            tokens = {each["name"]: each.get("token", "") for each in list_branches(http, root)}
            row = {"after" if action == "insert" else "before": [str(number)]}
            body = {"table": table, "token": tokens[branch], "rows": [row]}
            response = http.post(f"/studio/cubes/{table}/scenarios/{branch}/changes", json=body, headers=log_in(user))
            may = is_allowed(Attempt("database", action, user, branch, table), rule)
            if response.is_success != (may and branch != "master" and user != "tenant"):
                wrong.append((branch, table, user, action, response.text))
        for user, cube in itertools.product(["reader", "tenant", "writer"], ["open", "ruled"]):
            page = http.get(f"/studio/cubes/{cube}?format=json", headers=log_in(user)).json()
            review = http.get(f"/studio/cubes/{cube}/scenarios/open/review", headers=log_in(user))
            assert (page["may_plan"], review.status_code) == ((True, 200) if user == "writer" else (False, 403))
        review = http.get("/studio/cubes/open/scenarios/open/review", headers=log_in("planner")).json()
        assert "incomplete" in review["obstacle"]
        assert "by_role" not in str(review)
    assert wrong == []


def list_branches(http, headers):
    return http.get("/database/branches", headers=headers).json()["branches"]


def test_a_review_shows_no_rows_of_a_closed_cube_and_names_a_missing_right_to_approve(tmp_path):
    settings = bakery.configure(users=["writer", "admin"])
    closed = ["/cubes/visits/**", "/database/branches/master/**"]
    settings["security"]["access-rules"] = [{"path": path, "role": "admin"} for path in closed]
    writer = "writer", bakery.PASSWORD
    with bakery.run_node(tmp_path, settings, ("admin", bakery.PASSWORD)) as http:
        plan = bakery.Plan(http, "sales")
        plan.edit((None, ["1", "Graz", "tea", None, "1", "1"])).raise_for_status()
        assert (
            "changing master needs the role 'admin'" in http.get(f"{plan.path}/review", auth=writer).json()["obstacle"]
        )
        http.post("/database/tables/visits/rows?branch=plan", json={"city": "Wels"}).raise_for_status()
        assert "Wels" in str(plan.review())
        review = http.get(f"{plan.path}/review", auth=writer).json()
        assert ("Wels" in str(review), "incomplete" in review["obstacle"]) == (False, True)
        for cube in ("sales", "visits"):
            body = {"table": "visits", "limit": 9}
            assert http.post(f"/studio/cubes/{cube}/scenarios/plan/rows", json=body, auth=writer).status_code == 403
