"""Generated models with several fact tables and bridges, their rows and queries, and the results of naive SQL.

A seed decides the keys, the ways from facts to accounts, the places of bridges, the dates, the measures and the
aggregates. Every reference has rows without a key, and rows whose key has no match.
"""

from __future__ import annotations

import itertools
import random
import sqlite3
import statistics
from collections.abc import Iterator, Mapping, Sequence
from contextlib import closing
from dataclasses import dataclass, field
from datetime import date, timedelta
from pathlib import Path
from typing import Any

import pyarrow as pa
import pyarrow.csv

from tests.distribution.model.subscriptions import USERS, write_rules

Document = dict[str, Any]
Cells = dict[tuple[Any, ...], list[float | None]]
"""The values of the measures, by the members that a row does not roll up."""

NODES = ["north", "south"]
SIZE = 6
"""The number of rows of a table that others refer to."""
KEY_TYPES = [["int"], ["varchar"], ["int", "varchar"]]
TIMES_OF_DAY = {"date": "", "timestamp": " 23:30:00", "timestamptz": " 23:30:00+00"}
AGGREGATIONS = {
    "sum": "sum(amount)",
    "avg": "avg(amount)",
    "min": "min(amount)",
    "max": "max(amount)",
    "median": "median(amount)",
    "count": "count(amount)",
    "count_distinct": "count(DISTINCT amount)",
}


@dataclass
class Table:
    """A table with the values from which its rows are drawn."""

    name: str
    key: list[str] = field(default_factory=list)
    types: dict[str, str] = field(default_factory=dict)
    values: dict[str, list[Any]] = field(default_factory=dict)
    references: dict[str, list[str]] = field(default_factory=dict)  # its columns, by the table that they refer to
    rows: list[Document] = field(default_factory=list)

    def add_column(self, name: str, kind: str, values: Sequence[Any]) -> None:
        self.types[name] = kind
        self.values[name] = [*values]

    def make_key(self, number: int) -> list[Any]:
        """Return the key of a row. Neither column of a composite key is unique."""
        numbers = divmod(number, 2) if len(self.key) == 2 else [number]
        return [n if self.types[name] == "int" else f"k{n}" for name, n in zip(self.key, numbers, strict=True)]


@dataclass
class Part:
    """A part of the cube, and the SQL of its rows with all that they refer to."""

    base: Table
    source: str
    levels: dict[str, str]  # the SQL of each
    date: str


@dataclass
class Measure:
    """An aggregation of one part."""

    part: str
    definition: Document
    sql: str


class GeneratedModel:
    """The cube `whole` of a seed, with two or three fact tables and one or two bridges."""

    def __init__(self, seed: int) -> None:
        self._random = chance = random.Random(seed)
        self.tables: dict[str, Table] = {}
        self.parts: dict[str, Part] = {}
        self.measures: dict[str, Measure] = {}
        self.bridges: list[Table] = []
        self._homes: dict[str, Table] = {}  # the table with the column of each shared level
        self._members: dict[str, list[Any]] = {"year": [2024, 2025, None], "month": [12, 1, 2, None]}
        self._add_dimension_tables()
        self.facts = [self._add_facts(f"facts{number}") for number in range(chance.randint(2, 3))]
        reached = sorted({target for facts in self.facts for _, target in self._walk(facts)})
        for level in ["tag", "label"][: chance.randint(1, 2)]:
            self._add_bridge(level, chance.choice(reached))
        for facts in self.facts:
            for column in [name for name in ("opened", "closed") if name in facts.types] or [""]:
                self._add_part(f"{facts.name}_{column or 'undated'}", facts, column)
        self._operands = chance.sample(sorted(self.measures), 2)
        self.formulas = {"difference": {"formula": " - ".join(self._operands)}}
        self._cube = self._define_cube()

    def _add_dimension_tables(self) -> None:
        regions = self._add_keyed("regions", "continent")
        accounts = self._add_keyed("accounts", "industry")
        users = self._add_keyed("users", "job")
        products = self._add_keyed("products", "brand")
        self._refer(accounts, regions)
        self._refer(users, accounts)
        self._add_level(self._random.choice([accounts, accounts, regions]), "tenant", "varchar", NODES)
        accounts.add_column("seats", "int", [0])
        for table in (regions, accounts, users, products):
            table.rows = [self.draw_row(table, number) for number in range(SIZE)]
        for number, row in enumerate(accounts.rows):
            row["seats"] = 2**number  # so that SQL finds each account once with DISTINCT
        for name in accounts.key:
            self._homes[name] = accounts
            self._members[name] = [*dict.fromkeys(row[name] for row in accounts.rows), None]

    def _add_keyed(self, name: str, level: str) -> Table:
        types = {f"{name}_key{i}": kind for i, kind in enumerate(self._random.choice(KEY_TYPES))}
        table = self.tables[name] = Table(name, [*types], types)
        self._add_level(table, level, "varchar", ["a", "b", None])
        return table

    def _add_level(self, table: Table, name: str, kind: str, members: list[Any]) -> None:
        table.add_column(name, kind, members)
        self._homes[name] = table
        self._members[name] = [*dict.fromkeys([*members, None])]

    def _refer(self, table: Table, target: Table) -> None:
        prefix = self._random.choice(["", f"{table.name}_"])
        table.references[target.name] = [prefix + name for name in target.key]
        table.types |= {prefix + name: target.types[name] for name in target.key}

    def _add_facts(self, name: str) -> Table:
        chance = self._random
        table = self.tables[name] = Table(name, ["id"], {"id": "int"})
        targets = chance.choice([["accounts"], ["users"], ["accounts", "users"]])
        for target in [*targets, *chance.choice([[], ["products"]])]:
            self._refer(table, self.tables[target])
        table.add_column("amount", chance.choice(["int", "decimal(9,2)", "double"]), [None, *range(-1, 7)])
        table.add_column("site", "varchar", NODES)
        if chance.random() < 0.6:
            table.add_column("channel", "varchar", ["shop", "web", None])
        days = [date(2024, 12, 1) + timedelta(offset) for offset in (0, 9, 30, 31, 61, 62, 70)]
        for column in ["opened", "closed"][: chance.choice([0, 1, 1, 1, 2])]:
            kind = chance.choice([*TIMES_OF_DAY])
            table.add_column(column, kind, [None, *(f"{day}{TIMES_OF_DAY[kind]}" for day in days)])
        table.rows = [self.draw_row(table, number) for number in range(chance.choice([0, 3, 30, 30, 30, 30]))]
        self._members |= {level: table.values[level] for level in ("site", "channel") if level in table.types}
        return table

    def _add_bridge(self, level: str, target: str) -> None:
        """Add a bridge without a key, in which pairs repeat and members may be null."""
        table = self.tables[f"{level}s"] = Table(f"{level}s")
        self._refer(table, self.tables[target])
        kind, members = self._random.choice([("varchar", ["beta", "o'k", "vip", None]), ("int", [0, 1, 2])])
        self._add_level(table, level, kind, members)
        table.rows = [self.draw_row(table, number) for number in range(self._random.choice([0, 12, 12, 12, 12]))]
        self.bridges.append(table)

    def draw_row(self, table: Table, number: int) -> Document:
        """Return a row whose key is made from a number."""
        chance = self._random
        row = {name: chance.choice(values) for name, values in table.values.items()}
        if table.key:
            row |= zip(table.key, table.make_key(number), strict=True)
        for target, columns in table.references.items():
            key = self.tables[target].make_key(chance.randrange(SIZE + 1))
            row |= dict.fromkeys(columns) if chance.random() < 0.08 else dict(zip(columns, key, strict=True))
        return row

    def _walk(self, base: Table) -> Iterator[tuple[Table, str]]:
        """Yield the references on the shortest way to each table."""
        reached = [base]
        for table in reached:
            for target in table.references:
                if self.tables[target] not in reached:
                    reached.append(self.tables[target])
                    yield table, target

    def _write_match(self, table: Table, target: str) -> str:
        pairs = zip(table.references[target], self.tables[target].key, strict=True)
        return " AND ".join(f"{table.name}.{own} = {target}.{key}" for own, key in pairs)

    def _add_part(self, name: str, base: Table, date_column: str) -> None:
        joins = {target: self._write_match(table, target) for table, target in self._walk(base)}
        for (table, target), bridge in itertools.product(self._walk(base), self.bridges):
            if target in bridge.references:
                pairs = zip(table.references[target], bridge.references[target], strict=True)
                joins[bridge.name] = " AND ".join(f"{table.name}.{own} = {bridge.name}.{key}" for own, key in pairs)
        source = " LEFT JOIN ".join([base.name, *(f"{table} ON {match}" for table, match in joins.items())])
        levels = {level: f"{home.name}.{level}" for level, home in self._homes.items() if home.name in joins}
        levels |= {level: level for level in ("site", "channel") if level in base.types}
        if date_column:
            levels |= {"year": f"substr({date_column}, 1, 4) + 0", "month": f"substr({date_column}, 6, 2) + 0"}
        self.parts[name] = Part(base, source, levels, date_column)
        offered = {kind: Measure(name, {kind: "amount"}, sql) for kind, sql in AGGREGATIONS.items()}
        offered["rows"] = Measure(name, {"count": "*"}, "count(*)")
        offered["seats"] = Measure(name, {"sum": "accounts.seats", "each": "accounts"}, "sum(DISTINCT seats)")
        offered["accounts"] = Measure(name, {"count": "*", "each": "accounts"}, "count(DISTINCT seats)")
        self.measures |= {f"{name}_{kind}": offered[kind] for kind in self._random.sample([*offered], 3)}

    def _define_cube(self) -> Document:
        dimensions: Document = {}
        for level in self._list_levels([*self.parts]):
            home = self._homes.get(level)
            if level in ("year", "month"):
                dates = {name: part.date for name, part in self.parts.items() if part.date}
                dimensions["Time"] = {"date": dates, "levels": ["year", "month"]}
            elif home is not None and home in self.bridges:
                dimensions[level.title()] = {"through": home.name, "levels": [level]}
            elif home is self.tables["regions"]:  # some facts reach them in two ways
                dimensions[level.title()] = [f"accounts.regions.{level}"]
            else:
                dimensions[level.title()] = [f"{home.name}.{level}" if home else level]
        parts = {}
        for name, part in self.parts.items():
            plain = [level for level in part.levels if self._homes.get(level) not in self.bridges]
            parts[name] = {
                "base": part.base.name,
                "aggregates": self._random.choice(["none", [plain], [self._random.sample(plain, 4)]]),
                "measures": {key: measure.definition for key, measure in self.measures.items() if measure.part == name},
            }
        return {"dimensions": dimensions, "parts": parts, "measures": self.formulas}

    def _list_levels(self, parts: Sequence[str]) -> list[str]:
        return [*dict.fromkeys(level for part in parts for level in self.parts[part].levels)]

    def configure(self, folder: Path, site: str = "") -> Document:
        """Write the files of a node, which has the facts of one site or of all, and return its settings."""
        folder.mkdir(exist_ok=True)
        tables = {}
        references = []
        for name, table in self.tables.items():
            rows = [row for row in table.rows if site in ("", row.get("site", site))]
            file = str(folder / f"{name}.csv")
            pyarrow.csv.write_csv(pa.table({column: [row[column] for row in rows] for column in table.types}), file)
            tables[name] = {"source": {"csv": file}, "columns": table.types} | ({"key": table.key} if table.key else {})
            for target, columns in table.references.items():
                references.append(f"{name}.({', '.join(columns)}) -> {target}.({', '.join(self.tables[target].key)})")
        return {
            "database": {"tables": tables, "references": references},
            "schemas": {"Generated": {"cubes": {"whole": self._cube}}},
            "security": {"tokens": USERS, "cube-rules": write_rules("whole")},
        }

    def draw_changes(self) -> Iterator[tuple[Table, Document]]:
        """Add a row to the accounts, the bridges and the facts, and yield each. Some keys get their first match."""
        for table in [self.tables["accounts"], *self.bridges, *self.facts]:
            row = self.draw_row(table, len(table.rows))
            if "seats" in row:
                row["seats"] = 2 ** len(table.rows)
            table.rows.append(row)
            yield table, row

    def draw_query(self, part: str = "") -> Document:
        """Return a query of the whole, or of one part. About half have a bridge as a level or as a filter."""
        chance = self._random
        measures = [name for name, measure in self.measures.items() if part in ("", measure.part)]
        levels = self._list_levels([part] if part else [*self.parts])
        weights = [3 if self._homes.get(level) in self.bridges else 1 for level in levels]
        where: Document = {}
        for level in chance.choices(levels, weights, k=chance.choice([0, 0, 1, 1, 2])):
            members = chance.sample(self._members[level], chance.randint(1, 2))
            where[level] = {"not": members} if chance.random() < 0.3 else members
        return {
            "measures": chance.sample(measures if part else [*measures, *self.formulas], chance.randint(1, 3)),
            "levels": [*dict.fromkeys(chance.choices(levels, weights, k=chance.randint(0, 3)))],
            "where": where,
            "totals": chance.choice(["none", "grand", "all"]),
        }

    def compute(self, query: Document, tenant: str = "") -> Cells:
        """Return the cells of a query. SQLite computes each measure and grouping in a statement of its own."""
        levels = query["levels"]
        depths = {"none": [len(levels)], "grand": [0, len(levels)], "all": range(len(levels) + 1)}[query["totals"]]
        filters = [*query["where"].items(), *([("tenant", [tenant])] if tenant else [])]
        read = [used for name in query["measures"] for used in (self._operands if name in self.formulas else [name])]
        cells: Cells = {}
        with closing(self._open_database()) as connection:
            for depth in depths:
                found = {name: self._aggregate(connection, name, levels[:depth], filters) for name in read}
                for members in {key for values, _ in found.values() for key in values} if depth else [()]:
                    row = {name: values.get(members, empty) for name, (values, empty) in found.items()}
                    first, second = map(row.get, self._operands)
                    row["difference"] = None if first is None or second is None else first - second
                    cells[members] = [_round(row[name]) for name in query["measures"]]
        return cells

    def _open_database(self) -> sqlite3.Connection:
        connection = sqlite3.connect(":memory:")
        connection.create_aggregate("median", 1, _Median)
        for name, table in self.tables.items():
            connection.execute(f"CREATE TABLE {name} ({', '.join(table.types)})")
            connection.executemany(f"INSERT INTO {name} VALUES (:{', :'.join(table.types)})", table.rows)
        return connection

    def _aggregate(
        self, connection: sqlite3.Connection, name: str, shown: Sequence[str], filters: Sequence[tuple[str, Any]]
    ) -> tuple[dict[tuple[Any, ...], Any], int | None]:
        """Return the values of a measure by members, and its value in the cells that only other measures have."""
        measure = self.measures[name]
        part = self.parts[measure.part]
        if not {*shown, *(level for level, _ in filters)} <= part.levels.keys():
            return {}, None
        conditions = ["true"]
        parameters = []
        for level, filter_ in filters:
            negation, members = ("NOT", filter_["not"]) if isinstance(filter_, Mapping) else ("", filter_)
            conditions.append(f"{negation} ({' OR '.join(f'{part.levels[level]} IS ?' for _ in members)})")
            parameters += members
        columns = ["id", "amount", "seats", *(f"{part.levels[level]} AS {level}" for level in shown)]
        once = f"SELECT DISTINCT {', '.join(columns)} FROM {part.source} WHERE {' AND '.join(conditions)}"
        sql = f"SELECT {', '.join([*shown, measure.sql])} FROM ({once}) GROUP BY {', '.join(shown) or 'NULL'}"
        values = {row[:-1]: row[-1] for row in connection.execute(sql, parameters)}
        return values, 0 if measure.sql.startswith("count") else None


class _Median:
    def __init__(self) -> None:
        self._values: list[int] = []

    def step(self, value: int | None) -> None:
        if value is not None:
            self._values.append(value)

    def finalize(self) -> Any:
        return statistics.median(self._values) if self._values else None


def read_cells(query: Document, response: Mapping[str, Any]) -> Cells:
    """Return the cells of a response as `GeneratedModel.compute` does."""
    assert response.get("partial") is False, (query, response)
    count = len(query["levels"])
    cells = {}
    for row, grouping in zip(response["rows"], response.get("grouping") or [0] * len(response["rows"]), strict=True):
        members = tuple(row[: count - grouping.bit_count()])
        assert members not in cells, f"{members} occurs twice in {query}"
        cells[members] = [*map(_round, row[count:])]
    return cells


def _round(value: float | None) -> float | None:
    return None if value is None else round(float(value), 6)
