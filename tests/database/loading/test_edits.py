"""Generated edits of an application. Whatever becomes of their start, written values and waiting events stay."""

import copy
import itertools
import json
import os
import random
import re
import sqlite3
from contextlib import ExitStack, closing, contextmanager
from dataclasses import dataclass, field
from zlib import crc32

import pytest

from app_framework import Application, component, runner
from app_framework.boot import Lifecycle
from app_framework.database import Database, Insert
from app_framework.messaging import Messages
from app_framework.outbox import subscriptions
from app_framework.testing import ContextRunner
from tests.outbox.deployments import ONLY_STORES, OrderPaid, make_listener
from tests.outbox.shop import OrderPlaced, wait_until
from tests.sql.starter import add_sql_starter

SOURCES = ("none", "never", "if-changed", "on-start", "sql")  # the three in the middle are files with this `reload`
STEPS = ("setting", "model", "factory", "lifecycle", "runner")


@dataclass
class Declared:
    source: str
    columns: dict = field(default_factory=lambda: {"id": "bigint", "amount": "bigint", "cost": "bigint"})
    has_key: bool = True

    def describe(self, name):
        table = {
            "columns": self.columns,
            **({"key": next(iter(self.columns))} if self.has_key or self.source == "sql" else {}),
        }
        if self.source == "sql":
            values = ", ".join(f"n as {each}" for each in self.columns)
            return {**table, "source": {"sql": f"select {values} from numbers", "database": "erp"}}
        return table if self.source == "none" else {**table, "source": {"csv": f"{name}.csv", "reload": self.source}}


@dataclass
class Model:
    tables: dict
    cube: str = "cube"


def edit(model, chance, new):
    """Make one ordinary edit. `new` is a name that was never used."""
    name = chance.choice([*model.tables])
    table = model.tables[name]
    column = chance.choice([*table.columns])
    match chance.choice(["source"] * 3 + ["rename column"] * 2 + ["column", "type", "key", "table", "cube"]):
        case "source":
            table.source = chance.choice([each for each in SOURCES if each != table.source])
        case "rename column":
            table.columns = {new if each == column else each: kind for each, kind in table.columns.items()}
        case "column" if len(table.columns) > 2:
            table.columns.popitem()
        case "column":
            table.columns[new] = "bigint"
        case "type":
            table.columns[column] = "smallint" if table.columns[column] == "bigint" else "bigint"
        case "key":
            table.has_key = not table.has_key
        case "table":
            if len(model.tables) > 2 or chance.random() < 0.7:
                del model.tables[name]
            if len(model.tables) < 2 or chance.random() < 0.5:
                model.tables[name.swapcase() if name not in model.tables and chance.random() < 0.3 else new] = table
        case "cube":
            model.cube = new


def make_obstacle(step):
    def fail_in(own):
        if step == own:
            raise RuntimeError("another service does not answer")

    @component
    class Obstacle(Lifecycle):
        phase = 980  # after the copies and the subscriptions

        def __init__(self, database: Database, messages: Messages) -> None:
            fail_in("factory")

        async def start(self):
            fail_in("lifecycle")

        async def stop(self):
            pass

        @runner
        async def run(self) -> None:
            fail_in("runner")

    return Obstacle


class Shop:
    """An application in a folder, and everything that its users have written."""

    def __init__(self, folder, seed):
        self.folder, self.chance, self.numbers = folder, random.Random(seed), itertools.count(100)
        self.model = Model({"orders": Declared("none"), "plan": Declared(self.chance.choice(SOURCES[1:]))})
        self.values = set()  # table, branch, column and value
        self.placed, self.heard = [], []
        with closing(sqlite3.connect(folder / "erp.db")) as erp:
            erp.executescript("create table numbers (n integer); insert into numbers values (1), (5)")

    def configure(self, model, step=None, given_up=""):
        for name, table in model.tables.items():
            lines = "".join(",".join(row) + "\n" for row in (table.columns, *(n * len(table.columns) for n in "27")))
            (file := self.folder / f"{name}.csv").write_text(lines)
            os.utime(file, (0, crc32(lines.encode()) // 4))  # going back restores the file
        base, table = next(iter(model.tables.items()))
        measures = {"total": {"sum": "misspelt" if step == "model" else [*table.columns][-1]}}
        tables = {name: each.describe(name) for name, each in model.tables.items()}
        document = {
            "server": {"enabled": False, **({"prot": 1} if step == "setting" else {})},
            "sql": {"url": "sqlite:///shop.db", "databases": {"erp": {"url": "sqlite:///erp.db"}}},
            "database": {"path": "shop.duckdb", "threads": 1, "discard": given_up, "tables": tables},
            "schemas": {"Shop": {"base": base, "cubes": {model.cube: {"measures": measures}}}},
        }
        (self.folder / "application.yml").write_text(json.dumps(document))
        listener = make_listener(self.heard, kind=OrderPaid if step else OrderPlaced)
        application = Application("shop", sources=[listener, make_obstacle(step)])
        return add_sql_starter(ContextRunner.of(application)).directory(self.folder)

    @contextmanager
    def run(self, model, step=None, *, gives_up=False):
        """Yield the context, or None if the start fails. If it `gives_up`, it follows the advice of a refusal."""
        with ExitStack() as stack:
            context, given_up = None, ""
            for _ in range(1 + gives_up):
                attempt = self.configure(model, step, given_up).properties(ONLY_STORES).run()
                try:
                    context = stack.enter_context(attempt)
                    break
                except Exception as error:
                    self.refusal = str(error.__cause__ or error)
                    assert EXPECTED.search(self.refusal), self.refusal
                    if not (advice := re.search(r"--database\.discard=(\S+)", self.refusal)):
                        break
                    given_up = advice[1]
            if context is not None:
                self.forget(model, given_up.split(","))
                self.check(context[Database])
            yield context

    def forget(self, model, names):
        reloaded = {name.lower() for name, each in model.tables.items() if each.source in ("if-changed", "on-start")}
        self.values = {
            (table, branch, column, value)
            for table, branch, column, value in self.values
            if {f"{table}.{column}", table if branch == "master" else f"{table}@{branch}"}.isdisjoint(names)
            and not (branch == "master" and table.lower() in reloaded)
        }

    def check(self, database):
        declared = {name.lower() for name in database.tables}
        assert {each for each in self.values if each[0].lower() in declared} - read_values(database) == set()

    def write(self, context):
        database = context[Database]
        for name, table in self.model.tables.items():
            branch = self.chance.choice(["following", "frozen", *["master"] * 3 * (table.source != "sql")])
            branch = branch if self.values else "master"
            if branch != "master" and branch not in database.branches:
                database.create_branch(branch, follow=branch == "following").result()
            row = {each: next(self.numbers) * (1000 if kind == "bigint" else 1) for each, kind in table.columns.items()}
            database.commit([Insert(name, [row])], branch=branch)
            self.values |= {(name, branch, *each) for each in row.items()}
        self.values |= {each for each in read_values(database) if each[1] == "frozen"}
        self.placed.append(next(self.numbers))
        context[Messages].publish(OrderPaid(number=0))  # only failed starts have listened to this one
        context[Messages].publish(OrderPlaced(number=self.placed[-1]))


EXPECTED = re.compile(
    "does not answer|misspelt|prot|--database.discard|without column|the key of|same key|is null|not unique"
)


def read_values(database):
    def read(cursor, table, branch):
        rows = database.read(cursor, lambda view: cursor.rows(f"FROM {view.sources.get(table, table)}"), branch=branch)
        cells = (each for row in rows for each in zip(database.tables[table].columns, row, strict=True))
        return {(table, branch, column, value) for column, value in cells if value is not None}

    places = [*itertools.product(database.tables, ["master", *database.branches])]
    return database.submit_job(lambda cursor: set().union(*(read(cursor, *each) for each in places))).result()


@pytest.mark.parametrize(
    "seed", [pytest.param(seed, marks=pytest.mark.soak if seed else pytest.mark.slow) for seed in range(100)]
)
def test_edits_lose_nothing_that_was_not_given_up_by_name(tmp_path, monkeypatch, seed):
    monkeypatch.setattr(subscriptions, "FRESH_S", 0.0)  # no other process has to learn of new listeners
    shop = Shop(tmp_path, seed)
    chance, before = shop.chance, None
    for number, step in enumerate(["runner", None, *chance.sample([*STEPS, *[None] * 3], 8), "end"]):
        with shop.run(shop.model) as context:
            assert context is not None, shop.refusal
            if before is not None:  # the last start has failed
                assert before ^ read_values(context[Database]) == set()
            shop.write(context)
            is_reloaded = any(each.source == "on-start" for each in shop.model.tables.values())
            before = None if is_reloaded else read_values(context[Database])
        if step == "end":
            break
        edited = copy.deepcopy(shop.model)
        if number < 2:  # every history has the worst edit: first given up in a start that fails, and then not
            edited.tables["orders"].source, gives_up = "sql", number == 0
        else:
            gives_up = chance.random() < 0.5
            for _ in range(chance.randint(1, 2)):
                edit(edited, chance, f"name{next(shop.numbers)}")
        with shop.run(edited, step, gives_up=gives_up) as context:
            assert context is None or step is None
        if context is not None:
            before, former, shop.model = None, shop.model, edited
            if chance.random() < 0.5:  # going back is an edit, too
                with shop.run(former, gives_up=chance.random() < 0.5) as context:
                    shop.model = edited if context is None else former
    with shop.configure(shop.model).run():
        wait_until(lambda: len(shop.heard) == len(shop.placed), 60)
    assert shop.heard == shop.placed
