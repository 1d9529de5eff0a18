"""What a data cube conceals is absent elsewhere: from descriptions, results, near matches and rows."""

from __future__ import annotations

import asyncio
from collections.abc import Mapping, Sequence
from typing import Any

import pytest

from app_framework.distribution.protocol.subjects import SubjectNames
from app_framework.messaging.errors import RemoteError
from app_framework.messaging.memory import MemoryBus
from app_framework.olap.errors import (
    QueryError,
    UnknownBranchError,
    UnknownLevelError,
    UnknownMeasureError,
)
from app_framework.olap.partial.query import PartialCell, PartialCuboid, PartialQuery
from app_framework.testing import DataNode, DistributionTestHelper, QueryNode

pytestmark = pytest.mark.slow

ROWS: list[dict[str, object]] = [
    {"region": "Oslo", "customer": "ada", "revenue": 3},
    {"region": "Bari", "customer": "bob", "revenue": 4},
]


@pytest.fixture
def a(distribution: DistributionTestHelper) -> DataNode:
    return distribution.data_node(
        "a",
        {"sales": ROWS},
        concealed_hierarchies=["customer"],
        concealed_measures=["revenue.avg"],
        concealed_branches=["secret"],
    )


@pytest.fixture
def world(distribution: DistributionTestHelper, a: DataNode) -> QueryNode:
    a.create_branch("secret")
    return distribution.query_node("world", {"app": ["region"]})


def test_it_is_not_described(world: QueryNode) -> None:
    """Neither hierarchy nor measure; the data node describes them still."""
    told = str(world.cube.discovery())
    assert "region" in told
    assert "customer" not in told
    assert "revenue.avg" not in told


@pytest.mark.parametrize(
    ("measures", "levels", "more", "error"),
    [
        (["count"], ["customer"], {}, UnknownLevelError),
        (["count"], ["costumer"], {}, UnknownLevelError),
        (["count"], [], {"where": {"customer": "ada"}}, UnknownLevelError),
        (["revenue.avg"], [], {}, UnknownMeasureError),
        (["count"], [], {"branch": "secret"}, UnknownBranchError),
    ],
)
def test_a_concealed_name_is_reported_as_unknown(
    a: DataNode,
    world: QueryNode,
    measures: Sequence[str],
    levels: Sequence[str],
    more: Mapping[str, Any],
    error: type[QueryError],
) -> None:
    """And no near match gives it away; the data node answers."""
    refused = world.error(measures, levels, **more)
    assert isinstance(refused, error)
    near = {name for problem in refused.problems for name in problem.near}
    assert not near & {"customer", "revenue.avg", "secret", "customer.customer"}
    if "costumer" not in levels:
        assert len(a.query(measures, levels, **more)) >= 1


def test_it_is_refused_where_the_rows_are_too(a: DataNode, world: QueryNode) -> None:
    """Whoever asks the data cube itself over the network gets no further."""
    places, process = SubjectNames("Cluster"), world._node.living
    cuboids = [
        PartialCuboid(("customer.customer.customer",), cells=(PartialCell("count"),)),
        PartialCuboid((), cells=(PartialCell("revenue.avg"),)),
    ]

    async def ask(question: PartialQuery) -> RemoteError:
        subject = places.of_data("a", "sales", "partial")
        with pytest.raises(RemoteError) as refused:
            await process.messenger.request(subject, question.to_bytes(), timeout_s=5)
        return refused.value

    async def codes() -> list[str]:
        asked = [PartialQuery((cuboid,)) for cuboid in cuboids] + [PartialQuery((PartialCuboid(),), "secret")]
        return [error.code for error in await asyncio.gather(*map(ask, asked))]

    assert process.wait(codes()) == ["UNKNOWN_LEVEL", "UNKNOWN_MEASURE", "UNKNOWN_BRANCH"]


def test_its_members_are_in_no_rows(world: QueryNode) -> None:
    """Neither when all columns are asked for, nor when that one is."""
    rows = world.drillthrough({"region": "Oslo"})
    assert list(rows.columns) == ["region", "revenue"]
    with pytest.raises(QueryError, match="customer"):
        world.drillthrough({"region": "Oslo"}, ["customer"])


def test_a_column_that_only_concealed_measures_read_is_in_no_rows(distribution: DistributionTestHelper) -> None:
    """Its measures could be computed from the rows. A column of another measure or level is still there."""
    model = {
        "dimensions": {"Region": ["region"], "Customer": ["customer"]},
        "measures": {
            "revenue": {"sum": "revenue"},
            "margin": {"sum": "revenue - cost"},
            "dearest": {"max": "cost"},
            "customers": {"count_distinct": "customer"},
        },
    }
    rows: list[dict[str, object]] = [{**row, "cost": 987654} for row in ROWS]
    hidden = ["margin", "dearest", "customers"]
    a = distribution.data_node("a", {"sales": rows}, derive=False, concealed_measures=hidden, **model)
    world = distribution.query_node("world", {"app": ["region"]})
    assert list(world.drillthrough({"region": "Oslo"}).columns) == ["region", "customer", "revenue"]
    refused = world.error(["dearest"])
    assert isinstance(refused, UnknownMeasureError)
    with pytest.raises(QueryError, match="cost"):
        world.drillthrough({"region": "Oslo"}, ["cost"])
    assert "cost" in a.drillthrough({"region": "Oslo"}).columns


@pytest.mark.parametrize("hidden", [{"concealed_hierarchies": ["Shop"]}, {"concealed_measures": ["shops"]}])
def test_a_concealed_column_still_leads_to_other_tables(
    distribution: DistributionTestHelper, hidden: dict[str, list[str]]
) -> None:
    """The reference needs it for the level of the other table."""
    sales = [{"shop": 1, "revenue": 3}, {"shop": 2, "revenue": 4}]
    shops = [{"shop": 1, "region": "Oslo"}, {"shop": 2, "region": "Bari"}]
    model: dict[str, Any] = {
        "dimensions": {"Region": ["shops.region"], **({"Shop": ["shop"]} if "concealed_hierarchies" in hidden else {})},
        "measures": {"revenue": {"sum": "revenue"}, "shops": {"count_distinct": "shop"}},
        "references": ["sales.shop -> shops.shop"],
    }
    distribution.data_node("a", {"sales": sales, "shops": shops}, cube="sales", derive=False, **model, **hidden)
    rows = distribution.query_node("world", {"app": ["region"]}).drillthrough({"region": "Oslo"})
    assert (list(rows.columns), rows.rows) == (["revenue"], [(3,)])


def test_its_members_never_travel(monkeypatch: pytest.MonkeyPatch, distribution: DistributionTestHelper) -> None:
    """Neither when it joins nor with any result; those of others do."""
    sent: list[bytes] = []
    publish = MemoryBus.publish

    async def note(bus: MemoryBus, subject: str, data: bytes = b"", **more: Any) -> None:
        sent.append(data)
        await publish(bus, subject, data, **more)

    monkeypatch.setattr(MemoryBus, "publish", note)
    names = ("Yolanda", "Zebulon")  # no random id looks like these
    rows = [{**row, "customer": name} for row, name in zip(ROWS, names, strict=True)]
    distribution.data_node("a", {"sales": rows}, concealed_hierarchies=["customer"])
    world = distribution.query_node("world", {"app": ["region"]})
    world.query(["revenue.sum"], ["region"], totals="all")
    world.drillthrough()
    assert any(b"Oslo" in data for data in sent)
    assert not any(name.encode() in data for data in sent for name in names)


def test_what_one_data_cube_conceals_the_application_lacks(distribution: DistributionTestHelper) -> None:
    """As long as it is there."""
    distribution.data_node("a", {"sales": ROWS[:1]})
    b = distribution.data_node("b", {"sales": ROWS[1:]}, concealed_hierarchies=["customer"])
    world = distribution.query_node("world", {"app": ["region"]})
    assert isinstance(world.error(["count"], ["customer"]), UnknownLevelError)
    b.stop_distribution()
    assert world.query(["count"], ["customer"]).table == {"ada": 1}


def test_a_concealed_distributing_level_keeps_a_data_cube_out(distribution: DistributionTestHelper) -> None:
    """The refusal names level, query cube and node, and the rest answers only a query for a partial result."""
    distribution.data_node("a", {"sales": ROWS[:1]})
    world = distribution.query_node("world", {"app": ["region"]})
    b = distribution.data_node("b", {"sales": ROWS[1:]}, concealed_hierarchies=["region"], check=False)
    assert b.refusal is not None
    assert all(word in b.refusal for word in ("'region'", "'world'", "'b'"))
    assert "node b is refused" in str(world.error(["count"]))
    assert world.query(["count"], unavailable="partial").value == 1
    assert b.distributed.refusals == {"world@world": b.refusal}


def test_a_measure_over_a_concealed_one_is_unknown_too(
    distribution: DistributionTestHelper, caplog: pytest.LogCaptureFixture
) -> None:
    """The log of the data node names it with the reason; no description, plan, refusal or definition has it."""
    measures = {
        "revenue": {"sum": "revenue"},
        "cost": {"sum": "revenue / 3"},
        "margin": {"formula": "revenue - cost"},
        "margin_rate": {"formula": "margin / revenue"},
    }
    model: dict[str, Any] = {"dimensions": {"Region": ["region"]}, "measures": measures, "derive": False}
    a = distribution.data_node("a", {"sales": ROWS[:1]}, concealed_measures=["margin"], **model)
    distribution.data_node("b", {"sales": ROWS[1:]}, **model)
    assert "also conceals measure 'margin_rate', because it uses measure 'margin'" in caplog.text
    world = distribution.query_node("world", {"app": ["region"]})
    for name in ("margin", "margin_rate"):
        assert isinstance(world.error([name]), UnknownMeasureError)
        refused = world.error(["own"], define={"own": {"formula": f"{name} + 1"}})
        assert f"there is no measure '{name}'" in str(refused)
        assert "revenue - cost" not in str(refused)
    told = f"{world.cube.discovery()} {world.explain(['revenue'])} {world.error(['margins'])}"
    assert "margin" not in told.replace("'margins'", "")
    assert a.query(["margin_rate"]).value is not None
