"""Whatever happens to a node, no page, no follower and no cached response stays stale."""

import asyncio
import json
import random
from contextlib import ExitStack, suppress

import pytest
import yaml

from app_framework.database import Database
from app_framework.database.feeding.source_status import SourceStatus
from app_framework.database.versions import holds
from app_framework.olap import CubeQuery, Manager
from app_framework.olap.access import changed_members, crowd
from app_framework.testing.virtual_time import until
from tests.olap.access.crowds import record_statements
from tests.olap.continuous.live_shops import (
    CARDS,
    MODEL,
    TIMEOUT_S,
    Page,
    hurry,
    make_viewer,
    open_shops,
    prepare,
    read_version,
)

pytestmark = pytest.mark.slow

SEEDS = [1, *(pytest.param(seed, marks=pytest.mark.acceptance) for seed in range(2, 8))]


class Story:
    """The events of one seed. Each method without an underscore is one round."""

    def __init__(self, shops, cube, seed, restart):
        self._shops = shops
        self._cube = cube
        self._chance = random.Random(seed)
        self._restart = restart
        self._factor = 1
        self._changed = asyncio.Event()
        viewers = [make_viewer("a"), make_viewer("b"), make_viewer("c", shop=0 if cube == "sales" else None), None]
        self._pages = [Page(shops, cube, viewer) for viewer in viewers]

    async def _play(self):
        await self._fill()
        for page in self._pages:
            page.connect(self._changed.set)
        rounds = [name for name in vars(Story) if not name.startswith("_")] + ["commit_rows"] * 6
        self._chance.shuffle(rounds)
        try:
            await self._check("the start")
            for name in ["change_a_table_without_history", *rounds]:
                with pytest.MonkeyPatch.context() as self._patch:
                    await getattr(self, name)()
                    await self._check(name)
        finally:
            for page in self._pages:
                await page.disconnect()

    async def _fill(self):
        await self._shops.put("customers", *({"id": id_, "account": id_ % 3, "name": "x"} for id_ in range(4)))
        await self._shops.put("categories", {"id": 0, "parent": 1}, {"id": 1, "parent": 2}, {"id": 2}, {"id": 3})
        await self._shops.put("orders", *(self._make_row("orders", 10 + id_) | {"customer": id_} for id_ in range(4)))

    def _make_row(self, table, id_):
        pick = self._chance.randrange
        day = f"2025-01-0{pick(1, 5)}"
        fact = {"customer": pick(5), "day": day}
        return {
            "orders": fact | {"shop": pick(3), "category": 0, "currency": "e", "total": pick(99)},
            "payments": fact | {"amount": pick(99)},
            "customers": {"account": pick(3), "name": f"name {pick(99)}"},
            "accounts": {"tenant": self._chance.choice("abc")},
            "products": {"kind": f"kind {pick(99)}"},
        }[table] | {"id": id_}

    async def commit_rows(self):
        """Insert and delete rows. A replaced one may move to another tenant, with all facts that refer to it."""
        for _ in range(self._chance.choice([1, 1, 2, 8])):
            table = self._chance.choice(["orders", "orders", "orders", "payments", "customers", "accounts", "products"])
            id_ = self._chance.randrange(3)
            if self._chance.random() < 0.25:
                await self._shops.delete(table, id=id_)
            else:
                await self._shops.put(table, self._make_row(table, id_))

    async def change_a_table_without_history(self):
        await self._shops.put("accounts", *({"id": id_, "tenant": tenant} for id_, tenant in enumerate("bca")))

    async def rename_a_customer(self):
        await self._shops.put("customers", {"id": 3, "account": 1, "name": "renamed"})

    async def delete_a_fact(self):
        await self._shops.delete("orders", id=13)

    async def extend_the_calendar(self):
        await self._shops.put("days", {"day": "2025-01-05"})

    async def move_an_ancestor_in_the_tree(self):
        await self._shops.put("categories", {"id": 1, "parent": 3})

    async def change_the_bridge(self):
        await self._shops.put("tags", *({"customer": id_, "tag": "vip"} for id_ in range(4)))

    async def change_a_looked_up_value(self):
        await self._shops.put("rates", {"currency": "e", "rate": 7})

    async def change_a_shared_part(self):
        await self._shops.put("products", {"id": 9, "kind": "new"})

    async def change_too_many_members(self):
        self._patch.setattr(changed_members, "MEMBERS_MAX", 0)
        await self._shops.put("orders", *(self._make_row("orders", 20 + id_) | {"customer": id_} for id_ in range(4)))

    async def reload_in_a_crowd(self):
        """Commits come while the pages wait for each other. Cubes with `parts` share no statements."""
        self._patch.setattr(crowd.Crowd, "_has_company", lambda *_: True)
        self._patch.setattr(crowd, "QUIET_S", 0.3)
        self._patch.setattr(crowd, "GATHER_MAX_S", 0.6)
        await self._shops.put("accounts", {"id": 7, "tenant": "a"}, {"id": 8, "tenant": "b"})
        await self._shops.put("customers", *({"id": id_, "account": id_, "name": "x"} for id_ in (7, 8)))
        with record_statements() as statements:
            for _ in range(10):
                for _ in range(2):
                    orders = (self._make_row("orders", 70 + id_) | {"customer": id_} for id_ in (7, 8))
                    await self._shops.put("orders", *orders)
                await self._check("a crowd")
                if statements.served or self._cube != "sales":
                    return
        pytest.fail("no statement was shared")

    async def lose_a_version(self):
        """The row that a page has shown is gone from the history before the search begins."""
        await self._shops.put("orders", self._make_row("orders", 30) | {"customer": 3})
        await self._check("a row that will be lost")
        self._patch.setattr(holds, "HELD_ROWS_MAX", 0)
        is_held = True
        submit = changed_members.ChangedMembers._submit_search

        async def submit_late(*arguments):
            await until(lambda: not is_held, timeout_s=TIMEOUT_S)
            return await submit(*arguments)

        self._patch.setattr(changed_members.ChangedMembers, "_submit_search", submit_late)
        for _ in range(6):
            await self._shops.put("orders", self._make_row("orders", 30) | {"customer": None, "shop": None})
        is_held = False

    async def fail_the_search(self):
        self._patch.setattr(changed_members._SearchWriter, "write", lambda self: "FROM nowhere")
        await self._shops.put("orders", *(self._make_row("orders", 40 + id_) | {"customer": id_} for id_ in range(4)))

    async def change_the_model(self):
        self._factor += 1
        schemas = yaml.safe_load(MODEL.replace("{sum: total}", f"{{sum: total * {self._factor}}}"))["schemas"]
        await self._shops.node[Manager].apply(schemas)
        await until(self._has_new_parts, timeout_s=TIMEOUT_S)
        await self._check("another model")
        await self.commit_rows()

    async def _has_new_parts(self):
        query = {"measures": ["revenue"]}
        of_part, of_whole = [await self._shops.post(f"/cubes/{cube}/query", query) for cube in ("billing", "books")]
        return of_part["rows"] == of_whole["rows"]

    async def mark_a_joined_table(self):
        """The quiet query of a page does not read this table."""
        sources = self._shops.node[Database].sources
        sources.put("tags", status := SourceStatus(is_complete=True))
        sources.set_error(status, "its source is away")
        await until(self._is_whole_marked, timeout_s=TIMEOUT_S)
        await self._check("a table that is behind")
        assert all(page.cards[1][1] for page in self._pages)
        sources.remove("tags")
        await until(lambda: self._is_whole_marked(is_wanted=False), timeout_s=TIMEOUT_S)

    async def _is_whole_marked(self, *, is_wanted=True):
        """A cube with `parts` learns of marks a moment later than its database."""
        return (await self._shops.post("/cubes/books/query", CARDS["books"][1]))["partial"] == is_wanted

    async def lose_the_connections(self):
        for page in self._pages:
            await page.disconnect()
        await self._shops.put("orders", self._make_row("orders", 50) | {"customer": 3})
        await self.commit_rows()
        for page in self._pages:
            page.connect(self._changed.set)
        await self.commit_rows()

    async def restart_the_node(self):
        for page in self._pages:
            await page.disconnect()
        await self._shops.put("orders", self._make_row("orders", 60) | {"customer": 3})
        self._shops.node = await asyncio.to_thread(self._restart)
        for page in self._pages:
            page.connect(self._changed.set)

    async def _compute(self, page):
        """Return the cards of a page from the cube itself, which caches no results."""
        whole = self._shops.node[Manager].unrestricted()
        manager = whole if page.viewer is None else whole.seen_by(page.viewer)
        cards = []
        for card in CARDS[page.cube]:
            cells = await asyncio.to_thread(manager.cube(page.cube).query_sync, CubeQuery.parse(card))
            cards.append((json.loads(json.dumps(cells.rows, default=str)), cells.partial))
        return cards

    async def _check(self, event):
        version = self._shops.node[Database].version
        for page in self._pages:
            expected = await self._compute(page)
            first = expected[0][0]
            wanted = expected, {"ordinary": first, "quiet": first}, version
            with suppress(TimeoutError):
                async with asyncio.timeout(TIMEOUT_S):
                    while (page.cards, page.followed, page.seen) != wanted:
                        page.check_connection()
                        self._changed.clear()
                        await self._changed.wait()
            assert (page.cards, page.followed, page.seen) == wanted, (event, page)
            cached = await page.query_cards()
            assert [(response["rows"], response["partial"]) for response in cached] == expected, (event, page)
            assert {*map(read_version, cached)} == {version}, (event, page)


@pytest.mark.parametrize("seed", SEEDS)
@pytest.mark.parametrize("cube", ["sales", "books"])
def test_nothing_stays_stale(tmp_path, monkeypatch, cube, seed):
    hurry(monkeypatch)
    runner = prepare(tmp_path)

    def restart():
        running.close()
        return running.enter_context(runner.run())

    async def play(node):
        async with open_shops(node) as shops:
            await Story(shops, cube, seed, restart)._play()

    with ExitStack() as running:
        asyncio.run(play(restart()))
