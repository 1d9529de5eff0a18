"""Generated histories of writes, moves and faults. Every result is compared with one cube that got the same writes."""

from collections import Counter
from itertools import count
from random import Random

import pytest

from app_framework.distribution import NoOwnerError
from app_framework.errors import ServiceUnavailableError
from app_framework.olap import QueryError
from app_framework.testing import CubeTester, DistributionTestHelper
from app_framework.testing.nodes.distribution_oracle import rows_of
from tests.distribution.shop import MODEL, RATES, REGIONS, open_shop, query_as, rate, sale

CURRENCIES = ["USD", "CHF", "YEN"]


class History:
    """Two to five data nodes and two query nodes, one of which has rows too."""

    def __init__(self, helper, seed):
        self.helper, self.random, self.ids = helper, Random(seed), count()
        names = "abcde"[: 2 + seed % 4]
        self.regions = [*names, "x", "y"]
        rows = {name: [self.draw_sale(name) for _ in range(3)] for name in names}
        self.nodes = [open_shop(helper, name, *own) for name, own in rows.items()]
        self.worlds = [
            helper.query_node(name, REGIONS, cube="world", on_incomplete=on_incomplete)
            for name, on_incomplete in [("a", "refuse"), ("office", "mark")]
        ]
        self.one = CubeTester.of({"sales": [row for own in rows.values() for row in own], "rates": RATES}, **MODEL)
        self.careless = {"master": set()}  # by branch, what excuses warnings and refusals
        self.seen = Counter()

    def run(self, steps):
        careful = [self.add_sales, self.correct_sale, self.delete_sales, self.correct_rate, self.delete_rate]
        careless = [self.misplace_sale, self.delete_on_one_node, self.correct_on_one_node]
        others = [self.move, self.branch, self.crash, self.repair, self.repair]
        with self.one:
            for step in [*self.random.choices([*careful, *careless, *others], k=steps), self.repair]:
                print(step.__name__)
                step()
                self.check()

    def draw_sale(self, region=None):
        draw = self.random
        region = region or draw.choice(self.regions)
        return sale(next(self.ids), region, draw.randrange(1, 10**6), draw.choice(CURRENCIES), draw.randrange(6))

    def draw_rate(self):
        return rate(self.random.randrange(1, 999), self.random.choice(CURRENCIES), self.random.choice([0, 0, 2, 4]))

    def draw_branch(self):
        return self.random.choice([*self.careless])

    def draw_world(self):
        return self.random.choice([each for each in self.worlds if each.alive])

    def write(self, method, table, argument, branch, **more):
        """Write through a query node. A refused write must have changed nothing."""
        try:
            getattr(self.draw_world(), method)(table, argument, branch=branch, **more)
        except ServiceUnavailableError, NoOwnerError:
            assert self.careless[branch] or self.careless["master"]
        else:
            getattr(self.one, method)(table, argument, branch=branch)

    def add_sales(self):
        rows = [self.draw_sale() for _ in range(3)]
        self.write("add", "sales", rows, self.draw_branch(), node=self.random.choice(self.nodes))

    def correct_sale(self):
        if rows := [*rows_of(self.one.database, "sales", branch := self.draw_branch())]:
            self.write("add", "sales", [{**self.random.choice(rows), "amount": self.random.randrange(99)}], branch)

    def delete_sales(self):
        column = self.random.choice(["region", "day"])
        self.write("delete", "sales", {column: self.draw_sale()[column]}, self.draw_branch())

    def correct_rate(self):
        self.write("add", "rates", self.draw_rate(), self.draw_branch())

    def delete_rate(self):
        self.write("delete", "rates", {"since": self.random.choice([2, 4])}, self.draw_branch())

    def write_locally(self, table, rows):
        self.careless[branch := self.draw_branch()].add(table)
        self.random.choice(self.nodes).add(table, rows, branch=branch, wait=False)
        self.one.add(table, rows, branch=branch)

    def misplace_sale(self):
        self.write_locally("sales", [self.draw_sale()])

    def correct_on_one_node(self):
        self.write_locally("rates", self.draw_rate())

    def delete_on_one_node(self):
        """Delete rows that no other node has."""
        node, *others = self.random.sample(self.nodes, len(self.nodes))
        ids = {row["id"] for row in sales_of(node)} - {row["id"] for each in others for row in sales_of(each)}
        where = {"id": self.random.sample(sorted(ids), min(2, len(ids)))}
        node.delete("sales", where, wait=False)
        self.one.delete("sales", where)

    def move(self):
        """Move a region as the manual says, while writes go on."""
        old, new = self.random.sample(self.nodes, 2)
        if "sales" in self.careless["master"] or not sales_of(old):
            return
        region = self.random.choice(sales_of(old))["region"]
        rows = [row for row in sales_of(old) if row["region"] == region]
        for excuses in self.careless.values():
            excuses.add("move")
        new.add("sales", rows[:1])
        self.write("add", "sales", [self.draw_sale(region)], "master")
        halfway = self.draw_world().query(["amount"])
        assert halfway == self.one.query(["amount"])
        assert all(each.get("moving") for each in halfway.missing)
        new.add("sales", rows)
        self.careless["master"].remove("move")
        self.check()
        report = old.mask("region", [region])
        assert (report.complete, report.differing) == (True, ())
        self.correct_sale()
        self.check()
        old.delete("sales", {"region": region})
        old.unmask("region", [region])

    def branch(self):
        if self.careless.pop("trial", None) is None:
            self.careless["trial"] = {*self.careless["master"]}
        for each in (self.one, *self.nodes):
            (each.create_branch if "trial" in self.careless else each.delete_branch)("trial")

    def crash(self):
        name = self.random.choice([*self.nodes, *self.worlds]).name
        self.helper.kill(name)
        self.helper.advance(self.random.choice([0, 3]))
        self.careless["master"].add("crash")
        self.random.choice([self.add_sales, self.correct_rate, self.delete_sales])()
        self.check()
        self.helper.restart(name, check=False)
        self.careless["master"].remove("crash")

    def repair(self):
        """Put each region on one node, and give all nodes the same rates."""
        for region in self.regions:
            holders = [each for each in self.nodes if any(row["region"] == region for row in sales_of(each))]
            for each in holders[1:]:
                holders[0].add("sales", [row for row in sales_of(each) if row["region"] == region], wait=False)
                each.delete("sales", {"region": region}, wait=False)
        self.helper.advance(1)
        self.careless["master"].clear()
        self.write("add", "rates", [*rows_of(self.one.database, "rates", "master")], "master")

    def check(self):
        self.helper.run_ready()
        for _ in range(4):
            draw, branch, row = self.random, self.draw_branch(), self.draw_sale()
            excuses = self.careless[branch] | self.careless["master"]
            # The tables of a dead node cannot be compared.
            measures = ["amount", "sold" if excuses >= {"crash", "rates"} else draw.choice(["sold", "euros", "euros"])]
            columns = draw.sample(["region", "currency", "day"], 2)
            where, rule = ({each: row[each]} if draw.random() < 0.35 else {} for each in columns)
            more = draw.choice([{}, {"totals": "grand"}, {"limit": 2}, {"limit": 2, "order": [{"by": "amount"}]}])
            query = {"measures": measures, "levels": draw.sample(columns, draw.randrange(3)), "branch": branch, **more}
            world = self.draw_world()
            try:
                answer = query_as(world, rule, where=where, **query) if rule else world.query(where=where, **query)
            except ServiceUnavailableError, QueryError:
                assert excuses, query
                self.seen["refused"] += 1
                continue
            self.seen["marked" if answer.partial else "exact"] += 1
            assert excuses or not answer.partial, (query, answer.missing)
            assert not rule or not any(each["members"] or "table" in each for each in answer.missing)
            if all(each.get("moving") for each in answer.missing):
                assert answer == self.one.query(where=where | rule, **query), (query, where, rule, excuses)


def sales_of(node):
    return [*rows_of(node.database, "sales", "master")]


def seeds(first, last, mark):
    return [pytest.param(seed, marks=mark) for seed in range(first, last)]


@pytest.mark.parametrize(
    "seed", [*seeds(0, 1, pytest.mark.slow), *seeds(1, 4, pytest.mark.acceptance), *seeds(4, 40, pytest.mark.soak)]
)
def test_no_result_is_silently_wrong_and_careful_use_gets_no_warning(seed):
    with DistributionTestHelper(seed=seed) as helper:
        history = History(helper, seed)
        history.run(25)
    assert history.seen["exact"] >= 10, history.seen
