"""The functions that decide which names, rows, columns and branches of a cube exist for a user."""

from contextlib import nullcontext
from types import SimpleNamespace

import pytest

from app_framework.database import Database, Insert, ModelError, Table
from app_framework.database.errors import NoSuchBranchError, WriteRefusedError
from app_framework.olap import Cube, CubeDefinition, CubeQuery, QueryError
from app_framework.olap.access.cube_proxies import BranchGuard, CallerCubes, hiding_branches
from app_framework.olap.access.deletion_rights import check_deletion
from app_framework.olap.access.hidden_fields import Concealed, alike
from app_framework.olap.access.restricted_cube import ReadableCube
from app_framework.olap.access.restricted_model import drillable_part, readable_model, rule_problems
from app_framework.security import Principal
from app_framework.security.closed_tables import ClosedBranches, ClosedTables
from app_framework.security.cube_rules import CubeRule, CubeRules, ReadablePart, UserValues

pytestmark = pytest.mark.promise
COLUMNS = {"region": "text", "city": "text", "shop": "int", "open": "boolean", "units": "int", "cost": "int"}
TABLES = [
    Table("sales", columns={**COLUMNS, "note": "text"}),
    Table("shops", columns={"id": "int", "owner": "text", "rent": "int"}, key=["id"]),
]
DIMENSIONS = {
    "Place": ["region", "city"],
    "Town": {"levels": {"town": "city"}},
    "Shop": ["shop"],
    "Open": ["open"],
    "Size": {"levels": {"size": "CASE WHEN units > 5 THEN 'large' ELSE 'small' END"}},
    "Owner": ["shops.owner"],
    "Band": {"levels": {"band": {"per": ["shop"], "of": "spent"}}},
}
MEASURES = {
    "lines": {"count": "*"},
    "sold": {"sum": "units"},
    "most": {"max": "units"},
    "mean": {"formula": "sold / lines"},
    "spent": {"sum": "cost"},
    "paid": {"sum": "cost"},
    "margin": {"formula": "sold - spent"},
    "doubled": {"formula": "2 * margin"},
    "last_city": {"max": "city"},
    "best": {"per": ["city"], "of": "sold", "aggregate": "max"},
    "in_rome": {"filter": "sold", "where": {"city": "Rome"}},
}
ROWS = [("EU", "Rome", 1, True, 1, 7), ("EU", "Oslo", 2, False, 10, 8), ("US", "Reno", 2, True, 100, 9)]
OF_CITY = {"city", "town", "last_city", "best", "in_rome"}
OF_SPENT = {"spent", "paid", "margin", "doubled", "band"}


@pytest.fixture(scope="module")
def cube():
    definition = CubeDefinition.of("sales", base="sales", dimensions=DIMENSIONS, measures=MEASURES, aggregates="none")
    with Database.open(tables=TABLES, references=["sales.shop -> shops.id"]) as database:
        sales = Insert("sales", [dict(zip(COLUMNS, row, strict=True)) for row in ROWS])
        database.commit([sales, Insert("shops", [{"id": id_, "owner": f"o{id_}"} for id_ in (1, 2, 3)])])
        database.create_branch("budget").result()
        yield Cube.of(definition, database)


def list_names(model):
    return {*model.measure_names, *(level.name for level in model.levels)}


def list_columns(model):
    return {name for join in model.joins.joins.values() for name in join.table.columns}


@pytest.mark.parametrize(
    ("name", "hidden"),
    [
        ("city", OF_CITY),
        ("Place", {*OF_CITY, "region"}),
        ("spent", OF_SPENT),
        ("shop", {"shop", "band"}),
        ("size", {"size"}),
    ],
)
def test_what_would_reveal_a_hidden_name_is_hidden_too(cube, name, hidden):
    model = readable_model(cube.model, ReadablePart(hide=frozenset({name})))
    assert list_names(cube.model) - list_names(model) == hidden
    declared = {measure.name for measure in model.definition.measures}
    for dimension in model.definition.dimensions:
        assert dimension.hierarchies
        declared |= {level.name for hierarchy in dimension.hierarchies for level in hierarchy.levels}
    assert declared == list_names(model), "a query that defines a measure reads the declarations again"


def test_names_with_the_same_values_are_known(cube):
    same = alike(cube.model)
    assert (same["spent"], same["Town.Town.town"]) == (("paid",), ("Place.Place.city",))
    assert set(same["last_city"]) == {"Place.Place.city", "Town.Town.town"}
    assert "sold" not in same


@pytest.mark.parametrize(
    ("where", "hide", "codes"),
    [
        ({"region": {"user": "regions"}}, ["city", "spent", "margin"], []),
        ({}, ["margn"], ["UNKNOWN_NAME"]),
        ({}, ["mean"], ["COMPUTABLE"]),
        ({}, ["lines"], ["COMPUTABLE"]),
        ({"regio": "EU"}, [], ["UNKNOWN_LEVEL"]),
        ({"regio": {"user": "regions"}}, [], ["UNKNOWN_LEVEL"]),
        ({"region": {"form": "E"}}, [], ["INVALID_SHAPE"]),
        ({"band": 7}, [], ["MEASURED_LEVEL"]),
    ],
)
def test_a_rule_that_would_not_protect_what_it_names_is_refused(cube, where, hide, codes):
    rule = CubeRule("sales", frozenset({"*"}), where, frozenset(hide))
    assert [problem.code for problem in rule_problems(CubeRules([rule]), [cube.model])] == codes


def test_a_rule_needs_its_cube_here_or_on_another_node(cube):
    rules = CubeRules([CubeRule("sale", frozenset({"finance"}))])
    assert [problem.near for problem in rule_problems(rules, [cube.model])] == [("sales",)]
    assert rule_problems(rules, [cube.model], ["sale"]) == []


def test_a_part_may_lack_hidden_names_but_never_a_filtered_level(cube):
    lacking = frozenset({"margn"})
    readable_model(cube.model, ReadablePart(hide=lacking, is_inherited=True))
    readable_model(cube.model, ReadablePart(hide=lacking), checks_hidden=False)
    with pytest.raises(ModelError, match="regio"):
        readable_model(cube.model, ReadablePart(({"regio": "EU"},), is_inherited=True), checks_hidden=False)


@pytest.mark.parametrize(
    ("rows", "sold"),
    [
        ([{"region": "EU"}], 11),
        ([{"region": "EU", "open": True}, {"city": "Reno"}], 101),
        ([{"region": "US"}, {}], 111),
        ([{"owner": "o2"}], 110),
        ([{"shop": UserValues(("1", "two"))}], 1),
        ([{"open": UserValues(("False",))}], 10),
        ([{"region": UserValues(("EU' OR true --", "1", "true"))}], None),
        ([{"region": UserValues(())}], None),
        ([], None),
    ],
)
def test_a_row_is_readable_if_it_passes_one_filter(cube, rows, sold):
    assert ReadableCube(cube, ReadablePart(tuple(rows))).query_sync(CubeQuery(["sold"])).rows == [(sold,)]


def test_a_rule_over_a_referenced_table_depends_on_that_table(cube):
    def list_tables(where):
        return readable_model(cube.model, ReadablePart((where,))).joins.base_tables

    assert [list_tables(where) for where in ({}, {"city": "Rome"}, {"owner": "o1"})] == [
        {"sales"},
        {"sales"},
        {"sales", "shops"},
    ]


@pytest.mark.parametrize(
    ("part", "column", "reason"),
    [
        (ReadablePart(hide=frozenset({"spent"})), "cost", "cost"),
        (ReadablePart(hide=frozenset({"city"})), "shops.rent", "rent"),
        (ReadablePart(closed=ClosedTables(exceptions=("shops",))), "shops.rent", "do not let you read its table"),
    ],
)
def test_a_query_cannot_define_a_measure_over_a_hidden_column(cube, part, column, reason):
    def query(reader, name):
        return reader.query_sync(CubeQuery(["x"], define={"x": {"max": name}})).rows

    assert query(cube, column)
    assert query(ReadableCube(cube, part), "units") == [(100,)]
    with pytest.raises(QueryError, match=reason):
        query(ReadableCube(cube, part), column)


def test_the_drillthrough_of_another_node_lacks_what_either_side_hides(cube):
    concealed = Concealed(hierarchies=frozenset({"Open.Open"}))
    assert list_columns(drillable_part(cube.model, concealed, ["spent"])) == {
        "region",
        "city",
        "shop",
        "units",
        "owner",
    }
    assert "open" not in drillable_part(cube.model, concealed, []).joins.base.columns
    assert "note" in drillable_part(cube.model, concealed, []).joins.base.columns


@pytest.mark.parametrize(
    ("role", "groups", "closed_paths", "allowed"),
    [
        ("writer", ["finance"], [], {"region", "cost", "note"}),
        ("admin", ["sales"], [], {"region", "cost", "note"}),
        ("writer", ["sales"], [], {"region"}),
        ("writer", ["finance"], ["/database/tables/sales/rows"], {"region", "cost"}),
        ("writer", [], ["/database/tables/sales/rows"], set()),
        ("writer", ["finance"], ["/database/tables/sales/rows", "/cubes/sales/query"], set()),
    ],
)
def test_a_deletion_is_filtered_only_by_columns_that_its_user_can_read(cube, role, groups, closed_paths, allowed):
    """Its number of rows would reveal the others."""
    hiding = CubeRule("sales", frozenset({"sales"}), hide=frozenset({"spent"}))
    whole = SimpleNamespace(cubes=["sales"], rules=CubeRules([hiding, CubeRule("sales", frozenset({"finance"}))]))
    vars(whole).update(sources=(), find_local=lambda _: cube, tables_behind=lambda _: ["sales"])
    managers = [SimpleNamespace(unrestricted=lambda: whole)]

    def may_filter(column):
        user = Principal.of("ana", [role], groups)
        try:
            check_deletion(managers, user, lambda _, path: path not in closed_paths, "sales", [column])
        except WriteRefusedError:
            return False
        return True

    assert set(filter(may_filter, ["region", "cost", "note"])) == allowed


def test_a_closed_branch_is_neither_read_nor_suggested(cube):
    def read(closed, branch):
        return BranchGuard(cube, closed, None).query_sync(CubeQuery(["sold"], branch=branch)).rows

    all_closed = ClosedBranches(ClosedTables(by_default=True))
    assert read(ClosedBranches(), "budget") == read(all_closed, "master") == [(111,)]
    with pytest.raises(QueryError, match="keeps you from branch 'budget'"):
        read(all_closed, "budget")
    guard = BranchGuard(cube, all_closed, None)
    assert [problem.code for problem in guard.check(CubeQuery(["sold"], branch="budget"))] == ["FORBIDDEN"]
    for closed, near in [
        (ClosedBranches(), ("budget",)),
        (ClosedBranches(ClosedTables(exceptions=("budget",))), ("master",)),
        (ClosedBranches(may_list=False), ("master",)),
    ]:
        with pytest.raises(QueryError) as refused:
            read(closed, "budgte")
        assert refused.value.problems[0].near == near
    with pytest.raises(NoSuchBranchError) as absent, hiding_branches(all_closed):
        raise NoSuchBranchError("budgte", ("budget", "master"))
    assert absent.value.near == ("master",)


def test_a_component_finds_only_the_cubes_of_its_caller(cube):
    cubes = CallerCubes(lambda: SimpleNamespace(cubes=["sales", "stock"]), {"sales": cube, "pay": cube})
    assert list(cubes) == ["sales"]
    assert [name in cubes for name in ("sales", "stock", "pay")] == [True, False, False]


@pytest.mark.parametrize(("hide", "is_allowed"), [([], True), (["spent"], False)])
def test_a_cube_of_other_nodes_with_hidden_names_shows_no_column_to_a_deletion(hide, is_allowed):
    rules = CubeRules([CubeRule("world", frozenset({"*"}), hide=frozenset(hide))])
    source = SimpleNamespace(list_used_columns=lambda *_: ["cost"])
    whole = SimpleNamespace(cubes=["world"], rules=rules, sources=[source], find_local=lambda _: None)
    managers = [SimpleNamespace(unrestricted=lambda: whole)]
    with nullcontext() if is_allowed else pytest.raises(WriteRefusedError, match="'cost'"):
        check_deletion(managers, Principal.of("ana", ["writer"]), lambda method, _: method != "GET", "sales", ["cost"])


def test_a_manager_reads_the_rows_of_everybody_below_her():
    tables = [Table("pay", columns={"staff": "int"}), Table("staff", columns={"id": "int", "boss": "int"}, key=["id"])]
    dimensions = {"Staff": {"tree": "staff", "parent": "boss", "levels": 3}}
    definition = CubeDefinition.of("pay", base="pay", dimensions=dimensions, measures={"n": {"count": "*"}})
    with Database.open(tables=tables, references=["pay.staff -> staff.id"]) as database:
        staff = [{"id": id_, "boss": boss} for id_, boss in [(1, None), (2, 1), (3, 2), (4, 1)]]
        database.commit([Insert("staff", staff), Insert("pay", [{"staff": row["id"]} for row in staff])])
        readable = ReadableCube(Cube.of(definition, database), ReadablePart(({"Staff": UserValues((2,))},)))
        assert readable.query_sync(CubeQuery(["n"])).rows == [(2,)]
