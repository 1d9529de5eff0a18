"""Clients that record their writes and results, and the search for one order of these that explains them all."""

from dataclasses import dataclass
from itertools import count
from random import Random

import httpx

from tests.distribution.log.planning import TABLES, send


@dataclass(frozen=True)
class Operation:
    began: int
    ended: int
    body: object  # rows, the mapping of a delete, or None for a query
    result: object  # the number of rows, or the cells


class History:
    """The operations of some clients on six shared keys. Each retries a write until it has taken note of a reply."""

    def __init__(self, seed, nodes, clients=3):
        self.nodes = nodes
        self.seen = {"written": 0, "repeated": 0, "answered": 0}
        self.operations = {table: [[] for _ in range(clients + 1)] for table in TABLES}
        self.calls = [lambda client=client: self._work(client) for client in range(clients)]
        self.has_extra = False  # whether rows may have the new column
        self._draws = [Random(f"{seed} {client}") for client in range(clients)]
        self._open = {}
        self._ticks = count()

    def finish(self):
        """Retry the writes without a reply."""
        for _ in range(20):
            for client in [*self._open]:
                self._work(client)
        assert not self._open

    def read_everywhere(self, **query):
        """Add the result of each node, unless it has a warning."""
        for node in self.nodes:
            for table in TABLES:
                assert self._read(-1, node, table, next(self._ticks), query), f"{node.name} has no response for {table}"

    def _work(self, client):
        draw = self._draws[client]
        table, body, began = self._open.setdefault(client, (draw.choice(TABLES), self._draw(draw), next(self._ticks)))
        try:
            response = send(self._choose_node(draw).client, body, table, key=f"write {began}")
        except httpx.TransportError:
            return
        assert response.status_code in (200, 503), response.text
        if response.is_error or draw.random() < 0.15:
            self.seen["repeated"] += 1
            return
        del self._open[client]
        self.seen["written"] += 1
        self.operations[table][client].append(Operation(began, next(self._ticks), body, response.json()["rows"]))
        if draw.random() < 0.5:
            self._read(client, self._choose_node(draw), table, began, {"min-version": response.json()["versions"]})
        else:
            self._read(client, self._choose_node(draw), table, next(self._ticks), {"fresh": True, "timeout": "8s"})

    def _draw(self, draw):
        if draw.random() < 0.25:
            return {"where": {"tag": draw.choice("xyz")}}
        extra = {"extra": 1} if self.has_extra else {}
        ids = draw.sample(range(6), draw.randint(1, 3))
        return [{"id": each, "tag": draw.choice("xyz"), "amount": draw.randrange(10**6), **extra} for each in ids]

    def _choose_node(self, draw):
        return draw.choice([each for each in self.nodes if each.alive] or self.nodes)

    def _read(self, client, node, table, began, query):
        body = {"measures": ["n", "total"], "levels": ["id", "tag"], **query}
        try:
            response = node.client.post(f"/cubes/{table}/query", json=body)
        except httpx.TransportError:
            return False
        if response.is_error or (not query and response.json()["partial"]):
            return False
        cells = {(id_, tag): (n, total) for id_, tag, n, total in response.json()["rows"]}
        self.seen["answered"] += 1
        self.operations[table][client].append(Operation(began, next(self._ticks), None, cells))
        return True


def list_outcomes(clients, *, has_key):
    """Return the rows after each order of the operations that respects their times and gives all their results."""
    states = {((0,) * len(clients), ())}
    for _ in range(sum(map(len, clients))):
        states = {after for state in states for after in _list_next_states(clients, *state, has_key)}
    return {rows for _, rows in states}


def _list_next_states(clients, done, rows, has_key):
    waiting = {client: each[done[client]] for client, each in enumerate(clients) if done[client] < len(each)}
    first_end = min(each.ended for each in waiting.values())
    for client, operation in waiting.items():
        after, result = _apply(rows, operation.body, has_key)
        if operation.began < first_end and result == operation.result:
            yield (*done[:client], done[client] + 1, *done[client + 1 :]), after


def _apply(rows, body, has_key):
    """Return the rows of a single table after an operation, and its result."""
    if isinstance(body, list):
        new = [(each["id"], each["tag"], each["amount"]) for each in body]
        replaced = {each[0] for each in new} if has_key else ()
        return tuple(sorted([*(each for each in rows if each[0] not in replaced), *new])), len(new)
    if body is not None:
        kept = tuple(each for each in rows if each[1] != body["where"]["tag"])
        return kept, len(rows) - len(kept)
    cells = {}
    for id_, tag, amount in rows:
        n, total = cells.get((id_, tag), (0, 0))
        cells[id_, tag] = n + 1, total + amount
    return rows, cells
