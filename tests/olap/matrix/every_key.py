"""The model of the couriers, which has every key of the model language, in the kinds of cube that have their own code.

A kind starts without the keys that it refuses at the start, and notes the reasons.
"""

from __future__ import annotations

import json
import re
import time
from contextlib import ExitStack, contextmanager
from copy import deepcopy
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path

import duckdb
import time_machine

from app_framework.database.errors import ModelError
from app_framework.distribution.autoconfigure import DistributionAutoConfiguration
from app_framework.engines.autoconfigure import EnginesAutoConfiguration
from app_framework.messaging.autoconfigure import MessagingAutoConfiguration
from tests.olap.access.couriers import read_model, write_world
from tests.olap.matrix.kinds import add_rule, open_clickhouse, open_postgresql, start_cluster, start_node

WORLD = 1
REFRESH_S = 3_600
SHARDS = {"a": ("bike", "boat"), "b": ("van", "mule")}
"""The services on each node of the query cube. Each firm has rows on both."""
CUBE_KEY = ""
"""The section of the keys that a cube has beside its measures and dimensions."""


def read_cubes():
    """Return the two cubes over parcels. The part gets the dimensions that its whole shares."""
    schemas = read_model()["schemas"]
    whole = schemas["Platform"]["cubes"]["platform"]
    shipping = whole["parts"]["shipping"]
    del shipping["base"]
    calendar = whole["dimensions"]["Time"]
    calendar["date"] = calendar["date"]["shipping"]
    shipping["dimensions"] = whole["dimensions"] | shipping["dimensions"]
    tracking = schemas["Tracking"]["cubes"]["tracking"]
    tracking["dimensions"]["Service"] = ["service"]
    return {"shipping": shipping, "tracking": tracking}


@dataclass
class Couriers:
    """Writes the files and settings of the model into a folder."""

    folder: Path
    seed: int = 0
    cubes: dict = field(default_factory=read_cubes)
    refused: list[tuple[str, str]] = field(default_factory=list)  # features, each with the error of the start

    def __post_init__(self):
        write_world(self.folder, WORLD, {})

    def write_table(self, name, where="true"):
        """Write the rows of a table that pass a condition, and return the path of their file."""
        columns = read_model()["database"]["tables"][name].get("columns")
        types = f", types={columns}" if columns else ""
        path = str(self.folder / (re.sub(r"\W", "", f"{name}_{where}") + ".parquet"))
        with duckdb.connect() as connection:
            connection.sql(f"FROM read_csv('{self.folder / name}.csv'{types}) WHERE {where}").write_parquet(path)
        return path

    def configure(self):
        """Return the settings of the plain cubes. The restricted reader is the firm `ant`."""
        database = read_model()["database"]
        for name, table in database["tables"].items():
            table["source"] = {"parquet": self.write_table(name)}
            table.pop("columns", None)
        schema = {"base": "parcels", "cubes": deepcopy(self.cubes)}
        settings = add_rule({"database": database, "schemas": {"Parcels": schema}})
        rules = settings["security"]["cube-rules"] = []
        for name, cube in self.cubes.items():
            hidden = [each for each in ("fees", "rating") if re.search(rf"\b{each}\b", json.dumps(cube))]
            rules.append({"cube": name, "groups": ["board"]})
            rules.append({"cube": name, "groups": ["staff"], "where": {"firm": ["ant"]}, "hide": hidden})
        return settings

    def drop_refused(self, error):
        """Remove the keys that the problems of a start name, and the measures that are built on them."""
        found = {}
        for problem in error.problems:
            if place := self._locate(problem):
                found.setdefault(place, problem.message)
        if not found:
            raise error
        self.refused += [(name_feature(*place), message) for place, message in found.items()]
        for cube, section, name in found:
            self._drop(self.cubes[cube], section, name)

    def _locate(self, problem):
        """Return the cube, the section and the name of the key that a problem is about."""
        words = [*map(str, problem.path), *re.findall(r"['`]([\w-]+)['`]", problem.message)]
        named = [name for name in self.cubes if any(word.partition("_")[0] == name for word in words)]
        for word in words:
            for cube in named or self.cubes:
                if place := self._find_key(cube, word):
                    return place
        return None

    def _find_key(self, cube, word):
        definition = self.cubes[cube]
        if word in definition["measures"]:
            return cube, "measures", word
        if word in definition["dimensions"]:
            return cube, "dimensions", word
        if word in definition.keys() - {"measures", "dimensions"}:
            return cube, CUBE_KEY, word
        return None

    def _drop(self, cube, section, name):
        (cube[section] if section else cube).pop(name, None)
        if section == "measures":
            for other, body in [*cube["measures"].items()]:
                if other in cube["measures"] and name in body.values():
                    self._drop(cube, section, other)
            for other, body in [*cube["dimensions"].items()]:
                if isinstance(body, dict) and body.get("elements") == name:
                    self._drop(cube, "dimensions", other)


def name_feature(cube, section, name):
    """Return the words of the manual for a key of the model."""
    if section == CUBE_KEY:
        return f"`{name}` of the cube"
    body = read_cubes()[cube][section][name]
    if section == "measures":
        kind, argument = next(iter(body.items()))
        if kind == "sum" and argument == "delays":
            return "`sum` of arrays"
        return f"`{kind}`" + "".join(f" with `{key}`" for key in ("each", "signs") if key in body)
    if is_measured(body):
        return "a level from a measure"
    return next((f"`{key}`" for key in ("through", "tree", "slicing", "elements") if key in body), "a level")


def is_measured(dimension):
    return '"per":' in json.dumps(dimension)


def take_measured_dimensions(cube):
    """Remove and return the dimensions that belong above the parts or data cubes."""
    names = [name for name, dimension in cube["dimensions"].items() if is_measured(dimension)]
    return {name: cube["dimensions"].pop(name) for name in names}


@contextmanager
def start_without_refused(couriers, start):
    """Call `start` until the model has only keys that it accepts, and yield its subject."""
    with ExitStack() as stack:
        while True:
            try:
                subject = stack.enter_context(start())
                break
            except Exception as error:
                cause = error
                while not isinstance(cause, ModelError) and cause.__cause__:
                    cause = cause.__cause__
                if not isinstance(cause, ModelError):
                    raise
                couriers.drop_refused(cause)
        yield subject


def insert_parcel(subject):
    row = {"firm": "ant", "service": "bike", "sent": "2025-01-02", "pieces": 7}
    subject.write("/cubes/shipping/tables/parcels/rows", [row])


# Each kind yields a subject, and a function that changes rows of the firm `ant`.


@contextmanager
def plain(couriers):
    with start_node(couriers, couriers.configure()) as subject:
        yield subject, partial(insert_parcel, subject)


@contextmanager
def whole(couriers):
    def start():
        settings = couriers.configure()
        schema = settings["schemas"]["Parcels"]
        del schema["base"]
        for name, cube in [*schema["cubes"].items()]:
            above = take_measured_dimensions(cube)
            # The second part has no level of the first one. So it changes no result, and its own results have hints.
            other = {"base": "factors", "dimensions": {"Target": ["into"]}, "measures": {"beside": {"sum": "factor"}}}
            parts = {f"{name}_part": {"base": "parcels", **cube}, f"{name}_beside": other}
            schema["cubes"][name] = {"dimensions": above, "parts": parts}
            settings["security"]["cube-rules"].append({"cube": f"{name}_beside", "groups": "*"})
        return start_node(couriers, settings, MessagingAutoConfiguration, DistributionAutoConfiguration)

    with start_without_refused(couriers, start) as subject:
        yield subject, partial(insert_parcel, subject)


@contextmanager
def query_cube(couriers):
    def start():
        settings = couriers.configure()
        cubes = settings["schemas"]["Parcels"]["cubes"]
        distribution = settings["distribution"] = {"data-cubes": {}, "query-cubes": {}}
        for name in couriers.cubes:
            cube = cubes[f"{name}_shard"] = cubes.pop(name)
            applications = {name: {"distributing-levels": ["service"]}}
            above = take_measured_dimensions(cube)
            distribution["query-cubes"][name] = {"applications": applications, "dimensions": above}
            distribution["data-cubes"][f"{name}_shard"] = {"application": name}
            settings["security"]["cube-rules"].append({"cube": f"{name}_shard", "groups": ["board"]})
        files = {node: couriers.write_table("parcels", f"service IN {services}") for node, services in SHARDS.items()}
        nodes = {node: {"database.tables.parcels.source.parquet": file} for node, file in files.items()}
        return start_cluster(couriers, settings, nodes)

    with start_without_refused(couriers, start) as subject:
        yield subject, partial(insert_parcel, subject)


@contextmanager
def placed(couriers):
    def start():
        placement = {"parcels": {"nodes": [*"ab"], "copies": 1}}
        return start_cluster(couriers, couriers.configure() | {"distribution": {"placement": placement}}, [*"ab"])

    with start_without_refused(couriers, start) as subject:  # the facts follow their source, and take no writes
        yield (
            subject,
            partial(subject.put_rows, "shipping", "services", [{"service": "bike", "speed": "new"}]),
        )


@contextmanager
def over_engine(opening, couriers):
    with opening() as engine:
        loaded = couriers.configure()
        engine.take_tables(loaded, f"{REFRESH_S}s")

        def start():
            settings = loaded | {name: each for name, each in couriers.configure().items() if name != "database"}
            return start_node(couriers, settings, EnginesAutoConfiguration)

        def insert_and_expire():
            engine.execute("INSERT INTO matrix.parcels SELECT * FROM matrix.parcels WHERE firm = 'ant'")
            later.enter_context(time_machine.travel(time.time() + REFRESH_S))

        with ExitStack() as later, start_without_refused(couriers, start) as subject:
            yield subject, insert_and_expire


KINDS = {
    "plain": plain,
    "whole": whole,
    "query_cube": query_cube,
    "postgresql": partial(over_engine, open_postgresql),
    "placed": placed,
    "clickhouse": partial(over_engine, open_clickhouse),
}
