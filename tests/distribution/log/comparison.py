"""Generated histories that compare a cluster with one plain database."""

from collections import Counter
from random import Random

import httpx
from click.testing import CliRunner

from app_framework.cli.program import program
from app_framework.database import Condition, Database, Delete, Insert, Table
from app_framework.errors import UserError
from tests.distribution.log.committing import read_changes
from tests.distribution.log.planning import TABLES

COLUMNS = {"id": "bigint", "tag": "text", "amount": "int"}


class Comparison:
    """Makes the same commits and changes of branches on a cluster and in one database. Branches p and q follow."""

    def __init__(self, seed, nodes, *, can_approve=True):
        self._can_approve = can_approve  # False if release 0.8 may get the request, or has created the branch
        self.nodes = nodes
        self.seen = Counter()
        self._draw = Random(seed)
        tables = [Table(name, columns=COLUMNS, key=("id",) if name == "plans" else ()) for name in TABLES]
        self.plain = Database.open(tables=tables, inline=True)

    def close(self):
        self.plain.close()

    def work(self, count, nodes=None):
        for _ in range(count):
            node = self._draw.choice(nodes or [node for node in self.nodes if node.alive])
            dice = self._draw.random()
            name = self._draw.choice("pqrs")
            if name not in self.plain.branches:
                self.create(node, name)
            elif dice < 0.07:
                self.delete(node, name)
            elif dice < 0.15:
                self.fast_forward(node, name)
            elif dice < 0.3:
                self.write(node, self._draw.choice(["master", name]))
            else:
                self.commit(node, "master" if dice < 0.55 else name)

    def create(self, node, name):
        body = {"name": name, "follow": name in "pq"}
        path = self._draw.choice(["/cubes/plans/branches", "/database/branches"])
        made = self._compare(
            "create", self.plain.create_branch(name, follow=body["follow"]).result, node, "POST", path, body
        )
        assert made["logged"]

    def delete(self, node, name):
        self._compare("delete", self.plain.delete_branch(name).result, node, "DELETE", f"/database/branches/{name}")

    def commit(self, node, branch, changes=()):
        changes = changes or [self._draw_change() for _ in range(self._draw.randint(1, 4))]
        body = {"changes": changes, "branch": branch, "receipt": f"commit {self.seen.total()}"}
        rows = [*self.plain.commit(read_changes(self.plain, changes), branch=branch).rows]
        made = self._send(node, "POST", "/commit", body).json()
        assert made.get("repeated") or made.get("rows") == rows, (body, made)
        self.seen["commit"] += 1
        if any(rows) and self._draw.random() < 0.2:
            assert self._send(node, "POST", "/commit", body).json()["repeated"]
            self.seen["repeated"] += 1

    def write(self, node, branch, prefixes=("/database", "/cubes/{table}")):
        """Send one change twice, with a key."""
        change = self._draw_change()
        (rows,) = self.plain.commit(read_changes(self.plain, [change]), branch=branch).rows
        table = change.pop("table")
        path = f"/tables/{table}/{'rows' if 'rows' in change else 'delete'}?branch={branch}"
        for _ in range(2):
            prefix = self._draw.choice(prefixes).format(table=table)
            response = self._send(node, "POST", prefix + path, change.get("rows", change))
            assert response.json().get("rows") == rows, (change, response.text)
        self.seen["write"] += 1

    def fast_forward(self, node, name):
        path = f"/database/branches/{name}/fast-forward"
        if not self.plain.branches[name].follows:
            self._compare("fast-forward", lambda: self._forward_by_values(name), node, "POST", path, {})
        elif self._can_approve:
            self._compare("approval", lambda: self.plain.fast_forward(name).result(), node, "POST", path, {})

    def undo_imports(self, node, folder):
        """Undo commits that only the cluster gets with a restore. Then repeat the last one, which must count."""

        def run(*arguments):
            result = CliRunner().invoke(program, [*arguments, "--url", node.url])
            assert result.exit_code == 0, result.output

        self.commit(node, "master", [{"table": table, "rows": [{"id": 0, "amount": 1}]} for table in TABLES])
        run("backup", "--to", str(folder))
        for day in range(3):
            changes = [self._draw_change(), self._draw_change(), {"table": "plans", "rows": [{"id": 1, "amount": 9}]}]
            body = {"changes": changes, "receipt": f"import {self.seen.total()} {day}"}
            self._send(node, "POST", "/commit", body).raise_for_status()
        run("restore", str(folder), "--replace")
        self.check()
        rows = [*self.plain.commit(read_changes(self.plain, changes)).rows]
        assert self._send(node, "POST", "/commit", body).json() == {"rows": rows, "repeated": False}
        self.seen["restore"] += 1

    def replace_master(self, rows, order="DESC"):
        """Give the plain database some rows by table. Of equal rows, a restore removes the newest ones."""
        self.plain.commit([change for table in TABLES for change in self._write_difference(table, rows[table], order)])

    def read_rows(self, table, branch="master"):
        def read(cursor):
            return self.plain.read(
                cursor, lambda view: cursor.rows(f"FROM {view.sources.get(table) or table}"), branch=branch
            )

        return Counter(self.plain.submit_job(read).result())

    def check(self, nodes=None, **query):
        """Check that each node has every row of every branch, and answers by itself without a warning."""
        for node in nodes or [node for node in self.nodes if node.alive]:
            for table in TABLES:
                body = {"levels": ["@branch", "id", "tag"], "measures": ["n", "total"], **query}
                result = self._send(node, "POST", f"/cubes/{table}/query", body).json()
                assert result.get("partial") is False, (node.name, result)
                assert {name.partition("@")[0] for name in result["versions"]} == {node.name}
                assert {tuple(row[:3]): row[3:] for row in result["rows"]} == self._aggregate(table), (node.name, table)
                self.seen["result"] += 1

    def _aggregate(self, table):
        cells = {}
        for branch in ("master", *self.plain.branches):
            for (id_, tag, amount), count in self.read_rows(table, branch).items():
                known = cells.get((branch, id_, tag), [0, 0])
                cells[branch, id_, tag] = [known[0] + count, known[1] + count * amount]
        return cells

    def _draw_change(self):
        draw = self._draw
        table = draw.choice(TABLES)
        if draw.random() < 0.4:
            return {"table": table, "where": draw.choice([{"id": draw.randrange(6)}, {"tag": draw.choice("xy")}])}
        ids = draw.sample(range(6), 3) if table == "plans" else draw.choices(range(2), k=3)  # events has equal rows
        amounts = range(9) if table == "plans" else [1]
        rows = [{"id": id_, "tag": draw.choice(["x", "y", None]), "amount": draw.choice(amounts)} for id_ in ids]
        return {"table": table, "rows": rows}

    def _compare(self, kind, change_plain, node, method, path, body=None):
        response = self._send(node, method, path, body)
        refusal = ""
        try:
            change_plain()
        except UserError as error:
            refusal = str(error)
        if refusal:
            assert response.status_code == 409, (kind, response.text)
            assert kind != "approval" or response.json()["detail"] == refusal
            self.seen[f"refused {kind}"] += 1
        else:
            assert response.is_success, (kind, response.text)
            self.seen[kind] += 1
        return response.json()

    def _forward_by_values(self, name):
        """Unlike one database, a log knows no identity of equal rows, so it applies the difference by values."""
        branch = self.plain.branches[name]
        if branch.base != self.plain.version:
            self.plain.fast_forward(name).result()
        self.replace_master({table: self.read_rows(table, name) for table in TABLES}, "ASC")
        self.plain.delete_branch(name).result()
        self.plain.create_branch(name).result()

    def _write_difference(self, table, wanted, order):
        present = self.read_rows(table)
        for row, count in (present - wanted).items():
            equal = " AND ".join(f"{name} IS NOT DISTINCT FROM ?" for name in COLUMNS)
            picked = f'SELECT "#id" FROM main."#{table}" WHERE {equal} ORDER BY 1 {order} LIMIT {count}'
            yield Delete(table, Condition(f'"#id" IN ({picked})', row))
        yield Insert(table, [dict(zip(COLUMNS, row, strict=True)) for row in (wanted - present).elements()])

    def _send(self, node, method, path, body):
        """Send a request, and again while its outcome is open. Only writes of rows can be repeated."""
        headers = {"Idempotency-Key": f"request {self.seen.total()}"}
        for _ in range(20):
            try:
                response = node.client.request(method, path, json=body, headers=headers, timeout=90)
            except httpx.TransportError:
                node = self._draw.choice([other for other in self.nodes if other.alive])
                continue
            if response.status_code != 503 or "branches" in path:
                break
            if not node.alive:  # it was restarted meanwhile, and refuses writes until it has joined
                node = self._draw.choice([other for other in self.nodes if other.alive])
        return response
