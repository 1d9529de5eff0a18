"""One table says which role each endpoint needs, and no path slips through between its lines."""

from __future__ import annotations

import asyncio

import pytest
from hypothesis import given, strategies as st

from app_framework.security import AccessRule, Authenticator, Authorization, ForbiddenError, Principal, Role
from app_framework.security.access_rule import ANYONE, READS, WEBSOCKET
from app_framework.security.access_rules import AccessRules, actuator_rules
from app_framework.security.errors import ROLELESS

pytestmark = pytest.mark.slow

READER, WRITER, ADMIN = Role

TABLE = [
    ("GET /cubes", READER),
    ("GET /cubes/tpch/members", READER),
    ("POST /cubes/query", READER),
    ("POST /cubes/explain", READER),
    ("POST /cubes/tpch/query", READER),
    ("POST /cubes/tpch/explain", READER),
    ("POST /cubes/tpch/drillthrough", READER),
    ("WEBSOCKET /cubes/tpch/stream", READER),
    ("POST /cubes/tpch/distribution/stop", ADMIN),
    ("POST /database/tables/orders/rows", WRITER),
    ("POST /database/tables/orders/delete", WRITER),
    ("DELETE /database/branches/x", WRITER),
    ("PUT /databases/Spade/docs/users/1", WRITER),
    ("GET /databases/Spade/conflicts", READER),
    ("GET /databases", READER),
    ("POST /databases", ADMIN),
    ("DELETE /databases/Spade", ADMIN),
    ("POST /databases/Spade/nodes", ADMIN),
    ("DELETE /databases/Spade/nodes", ADMIN),
    ("GET /databases/Spade/topology", READER),
    ("PUT /databases/Spade/settings", ADMIN),
    ("GET /databases/Spade/settings", READER),
    ("POST /databases/Spade/docs", WRITER),
    ("DELETE /databases/Spade/docs/nodes/1", WRITER),
    ("POST /databases/Spade/conflicts/users/1/resolve", WRITER),
    ("POST /tables/entries/entries/k/cas", WRITER),
    ("GET /tables/_system._clusternodes/entries", READER),
    ("GET /tables/entries", READER),
    ("DELETE /tables/entries", ADMIN),
    ("DELETE /tables/entries/entries/k", WRITER),
    ("GET /api/cluster", READER),
    ("GET /api/cluster/decisions", READER),
    ("POST /api/cluster/register", ADMIN),
    ("POST /api/cluster/stop", ADMIN),
    ("POST /api/cluster/peer/join", ANYONE),
    ("GET /raft/rpc/status", READER),
    ("GET /actuator", ADMIN),
    ("GET /actuator/health", ANYONE),
    ("GET /actuator/health/readiness", ANYONE),
    ("POST /actuator/health", ADMIN),
    ("GET /actuator/info", READER),
    ("GET /actuator/env", ADMIN),
    ("POST /actuator/loggers/root", ADMIN),
    ("POST /actuator/shutdown", ADMIN),
    ("GET /studio", READER),
    ("GET /docs", READER),
    ("GET /", READER),
    ("WEBSOCKET /talk", WRITER),
    ("BREW /coffee", WRITER),
]


@pytest.mark.promise
@pytest.mark.parametrize(("door", "needs"), TABLE)
def test_the_table(door: str, needs: object) -> None:
    """What reads needs a reader, what writes a writer, what changes the node an admin."""
    method, path = door.split()
    assert AccessRules().needs(method, path) is needs
    assert AccessRules().needs(method, f"{path.rstrip('/')}/") is needs
    assert AccessRules().needs(method, f"{path}\n") is needs


@given(st.sampled_from(["GET", "POST", "PUT", "DELETE", "PATCH", WEBSOCKET, "BREW"]), st.text(max_size=40))
def test_every_door_of_the_cluster_needs_an_admin_unless_it_reads(method: str, rest: str) -> None:
    """Whatever stands behind the prefix, but for the nodes' own door."""
    if not rest.startswith("peer"):
        assert AccessRules().needs(method, f"/api/cluster/{rest}") is (READER if method in READS else ADMIN)
        assert AccessRules().needs(method, f"/actuator/x{rest}") is ADMIN


@given(st.text(max_size=40))
def test_only_what_is_named_is_open(rest: str) -> None:
    """No path that merely looks like an open one."""
    assert AccessRules().needs("GET", f"/actuator/healthy{rest}") is ADMIN
    assert AccessRules().needs("POST", f"/api/cluster/peers{rest}") is ADMIN


@pytest.mark.promise
def test_the_actuator_may_be_elsewhere() -> None:
    """At another path, or at the root, where each endpoint has its own rule."""
    for base in ("/manage", "/a/b", ""):
        doors = AccessRules().with_actuator(actuator_rules(base, ["health", "env"], ["/livez"]))
        found = [doors.needs("GET", path) for path in (f"{base}/health/x", f"{base}/env/y", "/livez", "/cubes")]
        assert found == [ANYONE, ADMIN, ANYONE, READER]


@pytest.mark.promise
def test_the_applications_own_access_rules_win() -> None:
    """The first that fits counts; the rest of the table holds, wherever the actuator is."""
    own = [AccessRule("/*/public/**", ANYONE), AccessRule("/tables/**", ADMIN, frozenset({"DELETE"}))]
    doors = AccessRules(own).with_actuator(actuator_rules("/manage", []))
    assert doors.needs("POST", "/x/public/a/b") is ANYONE
    assert doors.needs("POST", "/cubes/public/query") is ANYONE
    assert doors.needs("DELETE", "/tables/t/entries/1") is ADMIN
    assert doors.needs("PUT", "/tables/t/entries/1") is WRITER
    assert doors.needs("GET", "/manage/env") is ADMIN


@pytest.mark.promise
@pytest.mark.parametrize("path", ["", "x", "x/y", "/a*", "/a//b", "/**/a", "/a/***", "/a/", "//", " /a"])
def test_what_is_no_path_is_refused(path: str) -> None:
    """With the form that paths have."""
    with pytest.raises(ValueError, match="is not a path"):
        AccessRule(path, READER)


@pytest.mark.promise
def test_a_star_is_one_step_and_two_are_any_number() -> None:
    assert [AccessRule("/a/*", READER).leads("GET", path) for path in ("/a", "/a/b", "/a/b/c")] == [False, True, False]
    assert [AccessRule("/a/**", READER).leads("GET", path) for path in ("/a", "/a/b/c", "/ab")] == [True, True, False]
    assert AccessRule("/", READER).leads("GET", "/")
    assert AccessRule("/**", READER).leads("GET", "/x")


@pytest.mark.promise
def test_roles_include_those_below_them() -> None:
    """And a role that does not exist is an error."""
    assert [Principal.of("x", [role]).roles for role in Role] == [
        {"reader"},
        {"reader", "writer"},
        {"reader", "writer", "admin"},
    ]
    assert Principal.of("x", []).roles == frozenset()
    with pytest.raises(ValueError, match="operator"):
        Principal.of("x", ["operator"])


@pytest.mark.promise
def test_the_gate_says_what_is_missing() -> None:
    """Also to somebody without any role."""

    class Everybody(Authenticator):
        async def authenticate(self, authorization: bytes) -> Principal:
            return Principal("guest", frozenset())

    with pytest.raises(ForbiddenError) as caught:
        asyncio.run(Authorization(Everybody()).admit("GET", "/cubes", b"x"))
    refusal = f"GET /cubes needs the role 'reader', and 'guest' has none: {ROLELESS}. No groups arrived"
    assert str(caught.value) == refusal


@pytest.mark.promise
def test_an_access_rule_for_a_cube_protects_it_on_every_route_that_reads_it() -> None:
    """Numbers and rows need what the query needs, the Studio's pages what the description needs."""
    numbers = AccessRules([AccessRule("/cubes/pay/query", ADMIN)])
    for route in ("GET /cubes/pay/query", "WEBSOCKET /cubes/pay/stream", "POST /cubes/pay/drillthrough"):
        assert numbers.needs(*route.split()) is ADMIN
    assert numbers.needs("POST", "/studio/cubes/pay/period") is ADMIN
    assert numbers.needs("GET", "/cubes/pay") is numbers.needs("GET", "/studio/cubes/pay") is READER
    described = AccessRules([AccessRule("/cubes/pay", WRITER, frozenset({"GET"}))])
    assert described.needs("HEAD", "/cubes/pay") is described.needs("GET", "/studio/cubes/pay") is WRITER
    assert described.needs("GET", "/studio/cubes/sales") is READER


@pytest.mark.promise
def test_a_query_cube_needs_what_its_data_cubes_need() -> None:
    """Unless an access rule names the query cube itself: then that one counts."""
    pay, world = AccessRule("/cubes/pay/**", ADMIN), AccessRule("/cubes/world/**", READER)

    def parts(cube: str) -> tuple[str, ...]:
        return ("sales", "pay") if cube == "world" else ()

    for route in ("POST /cubes/world/query", "GET /cubes/world", "WEBSOCKET /cubes/world/stream"):
        assert AccessRules([pay], parts=parts).needs(*route.split()) is ADMIN
        assert AccessRules([AccessRule("/cubes/*/**", READER), pay], parts=parts).needs(*route.split()) is READER
        assert AccessRules([pay, world], parts=parts).needs(*route.split()) is READER
        assert AccessRules([pay]).needs(*route.split()) is READER


SPADE = [
    ("GET /databases/Spade/docs/users/1", READER),
    ("GET /databases/Spade/docs/salaries/1", ADMIN),
    ("POST /databases/Spade/query", ADMIN),
    ("GET /databases/Spade/query", ADMIN),
    ("GET /databases/Spade/conflicts", ADMIN),
    ("GET /databases/Spade/revisions", ADMIN),
    ("GET /databases/Spade/changes", ADMIN),
    ("POST /databases/Spade/docs", ADMIN),
    ("PUT /databases/Spade/docs/users/1", WRITER),
    ("GET /studio/databases/Spade", ADMIN),
    ("GET /studio/databases/Spade/conflicts", ADMIN),
    ("GET /studio/databases/Spade/docs/salaries/1", ADMIN),
    ("GET /studio/databases/Spade/docs/users/1", READER),
    ("GET /databases/Spade/docs/", ADMIN),
    ("GET /cubes/pay", ADMIN),
    ("POST /cubes/pay/query", ADMIN),
    ("POST /studio/cubes/pay/period", ADMIN),
    ("POST /studio/cubes/pay/periods", ADMIN),
    ("POST /cubes/flights/query", READER),
    ("GET /databases/Pitchfork/query", READER),
    ("GET /databases/Open/conflicts", READER),
    ("POST /databases/Open/docs", WRITER),
]


@pytest.mark.promise
@pytest.mark.parametrize(("door", "needs"), SPADE)
def test_a_rule_for_documents_holds_wherever_they_are_read(door: str, needs: object) -> None:
    """In queries, conflicts, revisions, changes and batches, in the Studio, and in cubes over the documents."""
    rules = AccessRules([
        AccessRule("/databases/Open/**", READER, READS),
        AccessRule("/databases/Open/**", WRITER),
        AccessRule("/databases/Spade/docs/salaries/**", ADMIN),
        AccessRule("/databases/Open/docs/**", ADMIN),
    ]).with_databases(lambda cube: ["Spade"] if cube == "pay" else [])  # fmt: skip
    method, path = door.split()
    assert rules.needs(method, path) is needs


@pytest.mark.promise
@pytest.mark.parametrize(
    ("door", "needs"),
    [
        ("POST /databases/Spade/conflicts/salaries/1/try", ADMIN),
        ("POST /tables/pay/operations", ADMIN),
        ("POST /tables/pay/streams/ReadStream", ADMIN),
        ("POST /tables/pay/purge", WRITER),
        ("POST /databases/Spade/docs", WRITER),
    ],
)
def test_a_rule_for_reading_holds_for_routes_that_read_by_post(door: str, needs: object) -> None:
    rules = AccessRules([
        AccessRule("/databases/Spade/docs/salaries/**", ADMIN, frozenset({"GET"})),
        AccessRule("/tables/pay/entries/salaries/**", ADMIN, frozenset({"GET"})),
    ])  # fmt: skip
    method, path = door.split()
    assert rules.needs(method, path) is needs


@pytest.mark.promise
def test_rules_can_require_a_group_besides_or_instead_of_a_role() -> None:
    """On every route that reads the database, like the role of a rule."""
    rules = AccessRules([
        AccessRule("/databases/hr/docs/public/**", Role.READER),
        AccessRule("/databases/hr/**", ANYONE, groups=frozenset({"hr"}), has_role=False),
        AccessRule("/cubes/salaries/**", Role.WRITER, groups=frozenset({"hr", "board"})),
    ])  # fmt: skip
    missing = {
        path: sorted(rules.missing_groups(["sales"], "GET", path))
        for path in (
            "/databases/hr/docs/7",
            "/databases/hr/docs/public/1",
            "/studio/databases/hr",
            "/databases/x/docs/7",
        )
    }
    assert missing == dict(zip(missing, (["hr"], [], ["hr"], []), strict=True))
    assert rules.missing_groups(["sales"], "POST", "/databases/hr/query") == {"hr"}
    assert rules.missing_groups(["hr"], "POST", "/cubes/salaries/query") == frozenset()
    assert rules.missing_groups([], "POST", "/studio/cubes/salaries/period") == {"hr", "board"}
    assert [rules.needs(method, "/databases/hr") for method in ("GET", "DELETE")] == [Role.READER, Role.ADMIN]
