"""A tenant's followers and cached responses notice only the commits of its own rows."""

import asyncio
from contextlib import asynccontextmanager
from datetime import date, timedelta

import pytest

from app_framework.database import Database
from app_framework.olap.continuous import service
from app_framework.olap.http.answer_cache import AnswerCache
from app_framework.olap.http.streams import CubeStreams
from app_framework.olap.periods.relative_dates import RelativeDates
from app_framework.testing.virtual_time import until
from app_framework.web.serving.signal_pace import TenantPace
from tests.olap.continuous.live_shops import (
    CARDS,
    SIGNAL,
    hurry,
    make_viewer,
    open_shops,
    prepare,
    read_version,
    receive,
    register,
)

pytestmark = pytest.mark.slow

OWN, OTHER = 0, 1
"""The customers of the tenants `a` and `b`."""
VIEWER = make_viewer("a")
CUBES = pytest.mark.parametrize("cube", ["sales", "books"])


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    with prepare(tmp_path_factory.mktemp("shops")).run() as context:
        yield context


@pytest.fixture
def play(node, monkeypatch):
    """A function that runs a story with the client of the node."""
    hurry(monkeypatch)

    async def tell(story):
        async with open_shops(node) as shops:
            await shops.put("customers", *({"id": id_, "account": id_, "name": "x"} for id_ in (OWN, OTHER)))
            await story(shops)

    return lambda story: asyncio.run(tell(story))


async def order(shops, customer):
    id_ = shops.node[Database].version % 1_000_000
    return await shops.put("orders", {"id": id_, "customer": customer, "day": "2025-01-01", "total": 1})


@asynccontextmanager
async def follow(shops, cube, query=SIGNAL, viewer=VIEWER, **more):
    async with shops.connect(cube, viewer) as socket:
        await register(socket, "a", query, **more)
        view = await receive(socket)
        assert view["type"] == "view", view
        yield socket, view


async def wait_until_seen(socket, version):
    while read_version(message := await receive(socket)) < version:
        pass
    return message


@CUBES
def test_commits_of_other_tenants_cause_no_message_and_no_query(play, cube):
    async def story(shops):
        async with (
            follow(shops, cube, quiet=True) as (quiet, _),
            follow(shops, cube, CARDS[cube][0]) as (ordinary, view),
        ):
            assert "state" not in view
            counts = shops.node[CubeStreams].queries.counts
            runs = counts.asked
            await order(shops, OTHER)
            await shops.put("customers", {"id": OTHER, "account": OTHER, "name": "y"})
            version = await shops.put("notes", {"id": 1})
            assert (await wait_until_seen(ordinary, version))["type"] == "seen"
            assert counts.asked == runs
            own = await order(shops, OWN)
            await order(shops, OTHER)
            assert await receive(quiet) == {"type": "seen", "id": "a", "revision": 0, "versions": {"shops": own}}

    play(story)


@CUBES
def test_a_commit_visits_only_the_quiet_queries_whose_rows_it_has_changed(play, cube, monkeypatch):
    visited = []
    sort_commit = service.ContinuousQueries._sort_commit

    def note_visit(queries, followed, *more):
        visited.append(followed.manager.tenant)
        sort_commit(queries, followed, *more)

    async def story(shops):
        async with (
            follow(shops, cube, quiet=True) as (own, _),
            follow(shops, cube, viewer=make_viewer("b"), quiet=True) as (other, _),
        ):
            await wait_until_seen(own, await order(shops, OWN))
            await wait_until_seen(other, await order(shops, OTHER))
            monkeypatch.setattr(service.ContinuousQueries, "_sort_commit", note_visit)
            await wait_until_seen(own, await order(shops, OWN))
            assert {*visited} == {"a"}
        await until(lambda: not shops.node[CubeStreams].queries.questions)

    play(story)


@CUBES
def test_a_new_token_finds_the_same_state_and_the_last_own_change(play, cube):
    async def story(shops):
        async with follow(shops, cube, quiet=True) as (_, first):
            own = await order(shops, OWN)
        await order(shops, OTHER)
        async with follow(shops, cube, quiet=True) as (_, second):
            assert (second["state"], read_version(second)) == (first["state"], own)
        async with follow(shops, cube, viewer=make_viewer("b"), quiet=True) as (_, with_other_rights):
            assert with_other_rights["state"] != first["state"]

    play(story)


@CUBES
def test_a_reader_without_a_rule_is_notified_of_every_commit(play, cube):
    async def story(shops):
        async with follow(shops, cube, viewer=None, quiet=True) as (socket, view):
            assert view["state"]
            version = await order(shops, OTHER)
            assert (await wait_until_seen(socket, version))["type"] == "seen"

    play(story)


def test_a_cached_response_outlives_the_commits_of_others_and_names_the_newest_version(play):
    async def story(shops):
        async def query():
            return await shops.post("/cubes/sales/query", CARDS["sales"][0], shops.issue_token(VIEWER))

        cache = shops.node[AnswerCache]
        first = await query()
        misses = cache.misses
        for _ in range(4):  # more than the retained versions
            version = await order(shops, OTHER)
        second = await query()
        assert (second["rows"], read_version(second), cache.misses) == (first["rows"], version, misses)
        await order(shops, OWN)
        assert (await query())["rows"] != first["rows"]

    play(story)


def test_a_signal_reads_no_rows_and_reports_midnight(play, monkeypatch):
    monkeypatch.setattr(service, "LOOK_AT_CLOCK_S", 0.01)

    async def story(shops):
        async with follow(shops, "sales", quiet=True) as (socket, view):
            counts = shops.node[CubeStreams].queries.counts
            runs = counts.asked
            await wait_until_seen(socket, await order(shops, OWN))
            assert counts.asked == runs
            tomorrow = date.fromisoformat(view["periods"][0]["as-of"]) + timedelta(days=1)
            monkeypatch.setattr(RelativeDates, "today", lambda *_: tomorrow)
            assert (await receive(socket))["periods"][0]["as-of"] == str(tomorrow)

    play(story)


@pytest.mark.parametrize("shape", [{}, {"levels": ["shop"], "totals": "grand"}])
def test_a_total_stays_current_under_a_limit_of_no_rows(play, shape):
    async def story(shops):
        await order(shops, OWN)
        async with follow(shops, "sales", {"measures": ["revenue"], "limit": 0, **shape}, quiet=True) as (socket, view):
            await order(shops, OWN)
            assert (await receive(socket))["rows"][0][-1] == view["rows"][0][-1] + 1

    play(story)


def test_a_signal_waits_for_its_turn_beside_other_messages_and_then_has_the_newest_change(play, monkeypatch):
    turns = []

    async def wait_for_turn(_):
        turn = len(turns)
        turns.append(False)
        await until(lambda: turns[turn])

    monkeypatch.setattr(TenantPace, "wait_for_turn", wait_for_turn)

    async def story(shops):
        async with shops.connect("sales", VIEWER) as socket:
            await register(socket, "quiet", SIGNAL, quiet=True)
            await until(lambda: turns)
            await register(socket, "ordinary", CARDS["sales"][0])
            assert (await receive(socket))["id"] == "ordinary"
            await order(shops, OWN)
            version = await order(shops, OWN)
            assert (await wait_until_seen(socket, version))["id"] == "ordinary"
            [source] = shops.node[CubeStreams].queries._sources.values()
            await until(lambda: all(followed.watch.version == version for followed in source.queries.values()))
            turns[0] = True
            view = await receive(socket)
            assert (view["id"], view["type"], read_version(view)) == ("quiet", "view", version)

    play(story)


def test_quiet_is_true_or_false_and_only_for_register(play):
    async def story(shops):
        async with follow(shops, "sales", quiet=False) as (socket, view):
            assert "state" not in view
            await register(socket, "b", SIGNAL, quiet="yes")
            assert "`quiet` is true or false" in (await receive(socket))["problem"]["detail"]
            await register(socket, "a", SIGNAL, type="update", quiet=True)
            assert "has no field 'quiet'" in (await receive(socket))["problem"]["detail"]

    play(story)
