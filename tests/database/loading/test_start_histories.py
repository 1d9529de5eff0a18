"""Generated histories of commits and starts. A restart changes no result, and a refused start changes nothing."""

import copy
import random
import shutil
from datetime import date, timedelta

import pytest

from app_framework.database import Database, DatabaseLimits, Insert, ModelError, Source, Table
from app_framework.olap import Cube, CubeDefinition, CubeQuery, delete_where

DAYS = {int(f"{day:%Y%m%d}"): day for day in (date(2025, 1, 1) + timedelta(25 * n) for n in range(5))}
TYPES = ["int", "bigint", "decimal(21,2)"]
DIMENSIONS = {"Time": {"date": "jours.d", "levels": ["year", "date"]}, "Half": ["jours.half"], "Shop": ["shops.size"]}
QUERY = {"measures": ["total", "to_date"], "levels": ["year", "date", "half", "size"]}


class Shop:
    """A database file with its configuration, and a model of the table that is loaded from a file."""

    def __init__(self, folder, seed):
        self.folder, self.chance, self.path = folder, random.Random(seed), folder / "0.duckdb"
        self.columns = {"id": "int", "k": "int", "shop": "int", "v": "int"}
        self.file, self.reloads = {1: 1, 2: 2}, False
        self.shops = {"master": dict(self.file)}  # a following branch has only its changes; None for a deleted row
        self.start()

    def start(self, summed="v", more=()):
        lines = "".join(f"{key},{size}\n" for key, size in self.file.items())
        (self.folder / "shops.csv").write_text(f"id,size\n{lines}")
        source = Source.of(csv=self.folder / "shops.csv", reload="on-start" if self.reloads else "never")
        tables = [
            Table("sales", key="id", columns=self.columns),
            Table("jours", key="k", columns={"k": "int", "d": "date", "half": "int"}),
            Table("shops", source, key="id"),
            *more,
        ]
        references, limits = ["sales.k -> jours.k", "sales.shop -> shops.id"], DatabaseLimits(1, versions_kept=3)
        discard = ["shops"] if self.reloads else []
        if discard:  # a name counts again after a start without it
            Database.open(self.path, limits=limits).close()
        self.database = Database.open(
            self.path, tables=tables, references=references, limits=limits, provisional=True, discard=discard
        )
        measures = {"total": {"sum": summed}, "to_date": {"cumulative": "total", "level": "date"}}
        self.cube = Cube.of(
            CubeDefinition.of("c", base="sales", dimensions=DIMENSIONS, measures=measures), self.database
        )
        self.database.confirm().result()

    def stop(self):
        """Close the database. Half of the time, go on with the files that a crash would have left."""
        if self.chance.random() < 0.5:
            old, self.path = self.path, self.path.with_stem(str(int(self.path.stem) + 1))
            for file in self.folder.glob(f"{old.name}*"):
                shutil.copy(file, self.folder / file.name.replace(old.name, self.path.name))
        self.database.close()

    def read_shops(self, branch):
        def read(cursor):
            rows = lambda view: cursor.rows(f"FROM {view.sources.get('shops', 'shops')} ORDER BY id")  # noqa: E731
            return self.database.read(cursor, rows, branch=branch)

        return self.database.submit_job(read).result()

    def answer(self):
        """Return the result in each version and branch, after comparing the branches with the model."""
        for name, own in self.shops.items():
            rows = self.shops["master"] | own if name == "following" else own
            assert self.read_shops(name) == sorted(each for each in rows.items() if each[1] is not None)
        states = [("master", version) for version in self.database.versions]
        states += [(name, branch.version) for name, branch in self.database.branches.items()]
        return {at: self.cube.query_sync(CubeQuery(**QUERY, branch=at[0], version=at[1])).rows for at in states}

    def write(self):
        pick, database = self.chance.choice, self.database
        branch, key, day = pick(["master", "master", "frozen", "following"]), pick([1, 2, 3]), pick([*DAYS])
        if branch not in self.shops:
            database.create_branch(branch, follow=branch == "following").result()
            self.shops[branch] = {} if branch == "following" else dict(self.shops["master"])
        size = pick([None, 7, 8])
        shop = (
            Insert("shops", [{"id": key, "size": size}])
            if size
            else delete_where(database.tables["shops"], {"id": key})
        )
        sale = {"id": pick(range(6)), "k": day, "shop": key, "v": pick(range(99))}
        changes = [shop, Insert("sales", [sale]), Insert("jours", [{"k": day, "d": DAYS[day], "half": day % 2}])]
        if database.commit(changes, branch=branch).rows[0]:
            self.shops[branch][key] = size

    def change_columns(self):
        name = self.chance.choice(["id", "v"])
        wider = self.chance.choice(TYPES[TYPES.index(self.columns[name]) :])
        self.columns = {f"new{len(self.columns)}": "text", **self.columns, name: wider}

    def change_file(self):
        self.file = {key: self.chance.randint(1, 2) for key in self.chance.sample([1, 2, 3], self.chance.randint(1, 3))}
        self.reloads = True


def restart(shop):
    before = shop.answer()
    shop.stop()
    if shop.chance.random() < 0.5:
        shop.change_columns()
    shop.start()
    assert shop.answer() == before


def reload(shop):
    before = shop.answer()
    shop.stop()
    shop.change_file()
    shop.start()
    shop.shops["master"], shop.reloads = dict(shop.file), False
    after = shop.answer()
    assert {at for at in before.keys() - after.keys() if at[0] != "following"} <= {next(iter(before))}
    assert all(after[at] == before[at] for at in before.keys() & after.keys())


def refuse(shop):
    def describe():
        return shop.answer(), shop.database.query(
            "SELECT table_name, list((column_name, data_type) ORDER BY column_index) FROM duckdb_columns()"
            " WHERE schema_name = 'main' AND NOT internal AND (table_name NOT LIKE '#%' OR table_name LIKE '%(%')"
            " GROUP BY ALL ORDER BY ALL"
        )

    before = describe()
    shop.stop()
    for _ in range(shop.chance.randint(1, 2)):
        wrong = copy.copy(shop)
        wrong.change_columns()
        wrong.change_file()
        with pytest.raises(ModelError, match="misspelt"):
            wrong.start("misspelt", [Table("notes", columns={"text": "text"})])
        wrong.stop()
        shop.path = wrong.path
    shop.start()
    assert describe() == before


@pytest.mark.parametrize(
    "seed", [pytest.param(seed, marks=pytest.mark.soak if seed else pytest.mark.slow) for seed in range(50)]
)
def test_starts_change_no_result(tmp_path, seed):
    shop = Shop(tmp_path, seed)
    try:
        for law in shop.chance.sample([restart, reload, refuse] * 2, 6):
            for _ in range(shop.chance.choice([0, 3, 6])):
                shop.write()
            law(shop)
    finally:
        shop.database.close()
