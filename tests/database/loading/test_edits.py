"""Generated edits of an application. Whatever becomes of their start, written values and waiting events stay.

A dry run comes before each start, and must predict whether it is refused and which tables lose values.
"""

import copy
import itertools
import json
import os
import random
import re
import sqlite3
from contextlib import ExitStack, chdir, closing, contextmanager
from dataclasses import dataclass, field, replace
from zlib import crc32

import pytest
from click.testing import CliRunner

from app_framework import Application, component, runner
from app_framework.boot import Lifecycle
from app_framework.cli.program import program
from app_framework.database import Database, Insert
from app_framework.messaging import Messages
from app_framework.outbox import subscriptions
from app_framework.testing import ContextRunner
from tests.docs.conftest import announce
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
    digits: str = "27"  # the file has a row for each
    suffix: str = ".csv"
    encoding: str = ""
    touches: int = 0
    former_name: str = ""
    former_columns: dict = field(default_factory=dict)

    def describe(self, name):
        table = {"columns": dict(self.columns), "renamed-from": self.former_name}
        for column in self.former_columns.keys() & self.columns.keys():
            table["columns"][column] = {"type": self.columns[column], "renamed-from": self.former_columns[column]}
        if self.has_key or self.source == "sql":
            table["key"] = next(iter(self.columns))
        if self.source == "sql":
            values = ", ".join(f"n as {column}" for column in self.columns)
            table["source"] = {"sql": f"select {values} from numbers", "database": "erp"}
        elif self.source != "none":
            table["source"] = {"csv": name + self.suffix, "reload": self.source, "encoding": self.encoding}
        return table

    def write_file(self, folder, name):
        rows = (self.columns, *(digit * len(self.columns) for digit in self.digits))
        content = "".join(",".join(row) + "\n" for row in rows).encode(self.encoding or "utf-8")
        file = folder / (name + self.suffix)
        file.write_bytes(content)
        os.utime(file, (0, crc32(content) // 4 + self.touches))  # going back restores the file


@dataclass
class Model:
    tables: dict
    cube: str = "cube"
    feed: str = "feed"
    fed: tuple = ("", "fed")  # the former and the present name of the table of the feed


HARMLESS = ("touch", "move", "encode", "add reload", "carry column", "carry table", "feed")


def edit_harmlessly(model, chance, new, kind):
    """Make an edit that gives no source other rows, and that says what it renames."""
    with_files = [name for name, table in model.tables.items() if table.source in SOURCES[1:4]]
    name = chance.choice([*model.tables] if kind.startswith("carry") or not with_files else with_files)
    table = model.tables[name]
    match kind:
        case "touch":
            table.touches += 1
        case "move":
            table.suffix = f".{new}.csv"
        case "encode":
            table.encoding = "" if table.encoding else chance.choice(["utf-16", "windows-1252"])
        case "add reload" if table.source == "never":
            table.source = "if-changed"
        case "carry column":
            old = chance.choice([*table.columns])
            table.columns = {new if column == old else column: held for column, held in table.columns.items()}
            table.former_columns = {new: old}
        case "carry table":
            table.former_name = name
            model.tables = {new if other == name else other: value for other, value in model.tables.items()}
        case "feed":
            model.feed = new


def edit(model, chance, new):
    """Make one ordinary edit. `new` is a name that was never used."""
    name = chance.choice([*model.tables])
    table = model.tables[name]
    column = chance.choice([*table.columns])
    kinds = ["source"] * 3 + ["rename column"] * 2 + ["column", "type", "key", "table", "cube", "rows", "harmless"]
    match chance.choice(kinds):
        case "rows":
            table.digits = "28" if table.digits == "27" else "27"
        case "harmless":
            edit_harmlessly(model, chance, new, chance.choice(HARMLESS))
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
                model.tables[name.swapcase() if name not in model.tables and chance.random() < 0.3 else new] = replace(
                    table, columns=dict(table.columns), former_name=""
                )
        case "cube":
            model.cube = new


def make_obstacle(step):
    def fail_in(own):
        if step == own:
            raise RuntimeError("another service does not respond")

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
        self.model = Model({"orders": Declared("none"), "plan": Declared(SOURCES[1 + (seed + 1) % 4])})
        self.values = set()  # table, branch, column and value
        self.placed, self.heard = [], []
        self.fed = []  # the numbers in the files of the feed
        (folder / "inbox").mkdir()
        with closing(sqlite3.connect(folder / "erp.db")) as erp:
            erp.executescript("create table numbers (n integer); insert into numbers values (1), (5)")

    def configure(self, model, step=None, given_up=""):
        for name, table in model.tables.items():
            table.write_file(self.folder, name)
        base, table = next(iter(model.tables.items()))
        measures = {"total": {"sum": "misspelt" if step == "model" else [*table.columns][-1]}}
        tables = {name: each.describe(name) for name, each in model.tables.items()}
        tables[model.fed[1]] = {"columns": {"n": "int"}, "renamed-from": model.fed[0]}
        document = {
            "app": {"name": "shop"},
            "feeds": {
                model.feed: {"table": model.fed[1], "directory": "inbox", "afterwards": "keep", "interval": "20ms"}
            },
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
                self.predict()
                try:
                    context = stack.enter_context(attempt)
                    assert self.prediction.exit_code == 0, self.prediction.output
                    break
                except Exception as error:
                    self.refusal = str(error.__cause__ or error)
                    assert EXPECTED.search(self.refusal), self.refusal
                    is_foreseeable = "another service" not in self.refusal
                    assert self.prediction.exit_code == is_foreseeable, (self.refusal, self.prediction.output)
                    if not (advice := re.search(r"--database\.discard=(\S+)", self.refusal)):
                        break
                    given_up = advice[1]
                    assert advice[0] in self.prediction.output
            if context is not None:
                self.rename(model)
                self.check(model, context[Database], given_up.split(","))
            yield context

    def predict(self):
        def read_stored():
            return {file: file.read_bytes() for file in self.folder.glob("shop.duckdb*")}

        before = read_stored()
        with chdir(self.folder):
            self.prediction = CliRunner().invoke(program, ["config", "check", "--data"])
        assert read_stored() == before

    def list_predicted(self, action):
        return {table.lower() for table in re.findall(rf"^(\S+) +{action} ", self.prediction.stdout, re.MULTILINE)}

    def rename(self, model):
        tables = {table.former_name.lower(): name for name, table in model.tables.items()}
        columns = {
            (name, old): new
            for name, table in model.tables.items()
            for new, old in table.former_columns.items()
            if new in table.columns
        }
        renamed = set()
        for former, branch, column, value in self.values:
            table = tables.get(former.lower(), former)
            renamed.add((table, branch, columns.get((table, column), column), value))
        self.values = renamed

    def check(self, model, database, given_up):
        """Check that only values are gone that a name has given up, and that the dry run has said so."""
        declared = {name.lower() for name in database.tables}
        lost = {value for value in self.values if value[0].lower() in declared} - read_values(database)
        for table, branch, column, _ in lost:
            names = {f"{table}.{column}", table if branch == "master" else f"{table}@{branch}"}
            assert names & {*given_up}, self.prediction.output
        losing = {table.lower() for table, *_ in lost}
        assert losing <= self.list_predicted("lose"), self.prediction.output
        if not any(given_up):
            assert losing == self.list_predicted("lose"), self.prediction.output
        self.values -= lost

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
        self.fed.append(next(self.numbers))
        (self.folder / "inbox" / f"{self.fed[-1]}.csv").write_text(f"n\n{self.fed[-1]}\n")
        fed = f"FROM {self.model.fed[1]} ORDER BY n"
        wait_until(lambda: (self.fed[-1],) in database.query(fed), 60)  # the earlier files come first
        assert database.query(fed) == [(number,) for number in self.fed]
        self.placed.append(next(self.numbers))
        context[Messages].publish(OrderPaid(number=0))  # only failed starts have listened to this one
        context[Messages].publish(OrderPlaced(number=self.placed[-1]))


EXPECTED = re.compile(
    "does not respond|misspelt|prot|--database.discard|"
    "without column|the key of|same key|is null|not unique|was renamed"
)


def read_values(database):
    def read(cursor, table, branch):
        rows = database.read(cursor, lambda view: cursor.rows(f"FROM {view.sources.get(table, table)}"), branch=branch)
        cells = (each for row in rows for each in zip(database.tables[table].columns, row, strict=True))
        return {(table, branch, column, value) for column, value in cells if value is not None}

    tables = [name for name in database.tables if not name.startswith("fed")]
    places = [*itertools.product(tables, ["master", *database.branches])]
    return database.submit_job(lambda cursor: set().union(*(read(cursor, *each) for each in places))).result()


def make_harmless_edits(shop, edited, is_first):
    """Make several harmless edits at once. Their start succeeds, and only an earlier change can cost values."""
    outdated = re.findall(r"table (\S+) keeps (?:its|the) rows", shop.prediction.stderr)
    for kind in HARMLESS:
        if is_first or shop.chance.random() < 0.6:
            edit_harmlessly(edited, shop.chance, f"name{next(shop.numbers)}", kind)
    if shop.chance.random() < 0.5:
        edited.fed = edited.fed[1], f"fed{next(shop.numbers)}"
    with shop.run(edited) as context:
        assert context is not None or outdated, shop.refusal
    if context is not None:
        former, shop.model = shop.model, edited
        assert not shop.list_predicted("lose"), shop.prediction.output
        if not outdated and (is_first or shop.chance.random() < 0.7):
            roll_back(shop, former)


def roll_back(shop, former):
    """Deploy the model from before some renames, with the fixes that refusals name. All values must be back."""
    with shop.run(shop.model) as context:
        shop.write(context)
    names = {}
    for (new, renamed), (old, table) in zip(shop.model.tables.items(), former.tables.items(), strict=True):
        names[new] = old
        names |= {(new, column): before for column, before in zip(renamed.columns, table.columns, strict=True)}
    shop.values = {
        (names.get(table, table), branch, names.get((table, column), column), value)
        for table, branch, column, value in shop.values
    }
    for _ in range(3):  # tables are refused first, and then their columns
        with shop.run(former) as context:
            if context is not None:
                always_reloaded = {name.lower() for name, table in former.tables.items() if table.source == "on-start"}
                assert shop.list_predicted("lose") <= always_reloaded, shop.prediction.output
                shop.model = former
                return
        follow_renaming_advice(former, shop.refusal)
    pytest.fail(shop.refusal)


def follow_renaming_advice(model, refusal):
    for column, table, present in re.findall(r"(?:column '(\w+)' of )?table '(\w+)' was renamed to '(\w+)'", refusal):
        if column:
            model.tables[table].former_columns[column] = present
        elif table in model.tables:
            model.tables[table].former_name = present
        else:
            model.fed = present, table


def mark_seed(seed):
    if seed == 0:
        return pytest.param(seed, marks=pytest.mark.slow)
    return pytest.param(seed, marks=pytest.mark.acceptance if seed < 10 else pytest.mark.soak)


@pytest.mark.parametrize("seed", [*map(mark_seed, range(100))])
def test_edits_lose_nothing_that_was_not_given_up_by_name(tmp_path, monkeypatch, seed):
    monkeypatch.setattr(subscriptions, "FRESH_S", 0.0)  # no other process has to learn of new listeners
    announce(tmp_path / "starters", "sql", monkeypatch)
    shop = Shop(tmp_path, seed)
    chance, before = shop.chance, None
    steps = [*chance.sample([*STEPS, *[None] * 3], 8), "harmless", "harmless"]
    chance.shuffle(steps)
    if seed == 0:  # the only one in every run of the suite
        steps = ["model", "lifecycle"]
    for number, step in enumerate(["harmless", "runner", None, *steps, "end"]):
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
        if step == "harmless":
            make_harmless_edits(shop, edited, is_first=number == 0)
            before = None
            continue
        if number < 3:  # every history has the worst edit: first given up in a start that fails, and then not
            next(iter(edited.tables.values())).source = "sql"
            gives_up = number == 1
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
