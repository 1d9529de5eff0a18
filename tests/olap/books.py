"""A small profit-and-loss statement, and generated trees with their numbers in plain Python."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from random import Random
from typing import Any

MODEL = """
database:
  tables:
    accounts: {key: id, columns: {id: int, parent_id: int, title: varchar, sign: varchar}}
    postings: {columns: {account: int, company: varchar, day: date, voucher: int, amount: "decimal(9,2)"}}
  references: [postings.account -> accounts.id]
schemas:
  Books:
    base: postings
    cubes:
      books:
        dimensions:
          Account: {tree: accounts, parent: parent_id, levels: 4, name: title, order: {by: id}, sign: sign}
          Number: {tree: accounts, parent: parent_id, levels: 4, visible: false}
          Company: [company]
          Voucher: [voucher]
          Time: {date: day, levels: [year, month]}
        measures:
          booked: {sum: amount}
          vouchers: {count_distinct: voucher}
          result: {sum: amount, signs: Account}
"""
LEVELS = [f"account_{depth}" for depth in range(1, 5)]
ACCOUNTS = [
    (1, None, "Profit", "+"), (40, 1, "Revenue", "+"), (41, 40, "Sales", "+"), (42, 40, "Returns", "-"),
    (49, 40, "Other", "+"), (60, 1, "Expenses", "-"), (61, 60, "Goods", "+"), (62, 61, "Purchases", "+"),
    (63, 61, "Rebates", "-"), (65, 60, "Rent", "+"), (66, 60, "Travel", "+"), (69, 60, "Other", "+"),
    (80, 1, "Tax", "-"),
]  # fmt: skip
POSTINGS = [
    (41, "a", 1, 600), (41, "b", 1, 400), (42, "a", 1, 50), (49, "b", 1, 20), (62, "a", 1, 400), (63, "b", 1, 30),
    (65, "a", 2, 100), (69, "b", 2, 10), (60, "a", 2, 5), (80, "b", 1, 85),
]  # fmt: skip
RESULTS = {
    "Profit": 400, "Revenue": 970, "Sales": 1000, "Returns": 50, "Other (49)": 20, "Expenses": 485, "Goods": 370,
    "Purchases": 400, "Rebates": 30, "Rent": 100, "Other (69)": 10, "Tax": 85,
}  # fmt: skip


def accounts(*rows: tuple[object, ...]) -> list[dict[str, object]]:
    return [dict(zip(("id", "parent_id", "title", "sign"), row, strict=True)) for row in rows]


def postings(*rows: tuple[Any, ...]) -> list[dict[str, object]]:
    return [
        {"account": account, "company": company, "day": f"2025-{month:02}-15", "voucher": amount % 7, "amount": amount}
        for account, company, month, amount in rows
    ]


def fill(node: Any, company: str | None = None) -> Any:
    node.add("accounts", accounts(*ACCOUNTS))
    node.add("postings", postings(*(row for row in POSTINGS if company in (None, row[1]))))
    return node


def by_node(cube: Any, measures: Sequence[str] = ("result",), levels: Sequence[str] = LEVELS, **more: Any) -> Any:
    """Return the values of each node, from the subtotal in which it is the finest member and is not repeated."""
    found = {}
    for row in cube.query(list(measures), list(levels), totals="all", **more).rows:
        path, values = [member for member in row[: len(levels)] if member is not None], row[len(levels) :]
        if path and len({*path}) == len(path):
            found[path[-1]] = values if len(values) > 1 else values[0]
    return found


SHAPES = {"deep": (12, 2), "wide": (3, 40), "ragged": (6, 8)}
"""The largest depth of generated trees, and the number of recent nodes among which a new one finds its parent."""


@dataclass
class Chart:
    """Generated accounts and postings, with the numbers of each node by recursion."""

    depth: int
    rows: dict[int, tuple[int | None, str, str]]
    facts: list[tuple[int, str, int, int]]

    @staticmethod
    def draw(shape: str, chance: Random, size: int = 60) -> Chart:
        depth, recent = SHAPES[shape]
        chart = Chart(depth, {}, [])
        for key in chance.sample(range(1, 1000), size):
            parents = [each for each in chart.rows if len(chart.path(each)) < depth][-recent:]
            root = chance.choice([None, 0, key, 5000 + key])  # the last one is an orphan
            parent = chance.choice(parents) if parents and chance.random() < 0.93 else root
            chart.rows[key] = parent, f"n{chance.randrange(size * 3)}", chance.choice(["+", "-", "1", "-1", ""])
        keys = [*chart.rows, 7777]
        chart.facts = [
            (chance.choice(keys), chance.choice("ab"), chance.randint(1, 3), chance.randint(-50, 500))
            for _ in range(size * 2)
        ]
        return chart

    @property
    def model(self) -> str:
        return MODEL.replace("levels: 4", f"levels: {self.depth}")

    @property
    def levels(self) -> list[str]:
        return [f"account_{depth}" for depth in range(1, self.depth + 1)]

    def fill(self, node: Any, company: str | None = None) -> Any:
        node.add("accounts", accounts(*((key, *row) for key, row in self.rows.items())))
        node.add("postings", postings(*(row for row in self.facts if company in (None, row[1]))))
        return node

    def path(self, key: int) -> list[int]:
        parent = self.rows[key][0]
        return [*self.path(parent), key] if parent in self.rows and parent != key else [key]

    def name(self, key: int) -> str:
        title = self.rows[key][1]
        return title if sum(row[1] == title for row in self.rows.values()) == 1 else f"{title} ({key})"

    def move_branch(self, chance: Random) -> list[dict[str, object]]:
        """Give a node with children another parent, and return the changed row."""
        paths = {key: self.path(key) for key in self.rows}
        heights = {key: max(len(path) - path.index(key) for path in paths.values() if key in path) for key in paths}
        moves = [
            (key, parent)
            for key in paths
            for parent, above in paths.items()
            if heights[key] > 1 and key not in above and len(above) + heights[key] <= self.depth
        ]
        key, parent = chance.choice(moves)
        self.rows[key] = (parent, *self.rows[key][1:])
        return accounts((key, *self.rows[key]))

    def compute(self) -> Mapping[str, tuple[int, int, int]]:
        """Return `booked`, `vouchers` and `result` of each node with rows at or below it."""
        children = defaultdict(list)
        for key in self.rows:
            children[tuple(self.path(key)[-2:-1])].append(key)

        def below(key: int) -> Iterator[tuple[int, int]]:
            yield from ((amount, 1) for account, _, _, amount in self.facts if account == key)
            for child in children[key,]:
                sign = -1 if self.rows[child][2].startswith("-") else 1
                yield from ((amount, own * sign) for amount, own in below(child))

        found = {self.name(key): [*below(key)] for key in self.rows}
        return {
            name: (sum(a for a, _ in rows), len({a % 7 for a, _ in rows}), sum(a * sign for a, sign in rows))
            for name, rows in found.items()
            if rows
        }
