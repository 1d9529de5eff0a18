"""No byte of a response depends on other firms, whichever values the enumerated keys of the model have.

The keys and their values come from the JSON schema of the model, so a new one joins the check. A few variants of
`couriers.yml` have every pair of values. Each runs in two worlds, which differ only in what `ant` may not read.
"""

import io
import json
import re
import zipfile
from contextlib import contextmanager
from itertools import combinations, product

import pyarrow as pa
import pytest

from app_framework.olap import properties
from app_framework.olap.http.routes import FORMS
from app_framework.web.content.http_headers import ARROW, JSON
from tests.examples import sample
from tests.olap.access.couriers import SECRET, read_model, run_node

USERS = ("ant", "viewer")
NOT_VARIED = {
    "measures": "their options are not varied, and couriers.yml has each of them once",
    "part": "it only chooses the expression of a level",
    "auto": "it adds names that the rules would have to hide",
}
PLACES = {
    "replication": "whole",
    "aggregates": "part",
    "trends": "part",
    "slicing": "hierarchy",
    "visible": "hierarchy",
    "descending": "order",
}
MEASURES = ["shipped", "quota", "offered"]  # one of each part that `ant` may read
VARIED_LEVELS = ("note", "approval")  # the others are hidden or in a closed part
MEASURES_AT_ONCE = 12
STAMPS = re.compile(rb'"(versions": ?\{[^}]*\}|elapsed_ms": ?[\d.e-]+|request_?[iI]d": ?"[^"]*")')
MOMENTS = re.compile(rb"\d{13}|\d{4}-\d\d-\d\d[T ]\d\d:\d\d:\d\d")


def find_enumerated_keys(schema):
    """Return the keys of a JSON schema that have only some values, at any depth, each with these values."""
    found = {}
    if isinstance(schema, dict):
        for key, inner in schema.get("properties", {}).items():
            if key not in NOT_VARIED and len(values := list_values(inner)) > 1:
                found[key] = values
        schema = [inner for key, inner in schema.items() if key not in NOT_VARIED]
    if isinstance(schema, list):
        for inner in schema:
            found |= find_enumerated_keys(inner)
    return found


def list_values(schema):
    if schema.get("type") == "boolean":
        return [False, True]
    return schema.get("enum") or [value for inner in schema.get("anyOf", ()) for value in list_values(inner)]


def cover_pairs(keys):
    """Return few choices of a value for each key, among which every pair of values occurs."""
    choices = [tuple(zip(keys, values, strict=True)) for values in product(*keys.values())]
    uncovered = {pair for choice in choices for pair in combinations(choice, 2)}
    chosen = []
    while uncovered:
        best = max(choices, key=lambda choice: len(uncovered.intersection(combinations(choice, 2))))
        uncovered.difference_update(combinations(best, 2))
        chosen.append(dict(best))
    return chosen


KEYS = find_enumerated_keys(properties._CUBE)
CHOICES = cover_pairs(KEYS)


def write_variant(choice):
    """Return the model with some values: in the whole, in each part, and in the first plain hierarchy of each part."""

    def values_of(place):
        return {key: value for key, value in choice.items() if PLACES[key] == place}

    model = read_model()
    # Viewers are not among the users of "*".
    model["security"]["cube-rules"].append({"cube": "offers", "groups": ["firms"], "where": "all"})
    whole = model["schemas"]["Platform"]["cubes"]["platform"]
    whole |= values_of("whole")
    for part in whole["parts"].values():
        part.update(values_of("part"))
        dimensions = part.get("dimensions", {})
        for name in [name for name, columns in dimensions.items() if isinstance(columns, list)][:1]:
            levels = {
                column.rpartition(".")[2]: {"column": column, "order": values_of("order")}
                for column in dimensions[name]
            }
            dimensions[name] = {"levels": levels, **values_of("hierarchy")}
    return model


def shorten(model):
    """Return a model without the cube and the measures that queries of levels do not need, which starts faster."""
    del model["schemas"]["Tracking"]
    security = model["security"]
    security["cube-rules"] = [rule for rule in security["cube-rules"] if rule["cube"] != "tracking"]
    shipping = model["schemas"]["Platform"]["cubes"]["platform"]["parts"]["shipping"]
    needed = ("rows", "shipped", "fees", "wages", "delays")
    shipping["measures"] = {name: shipping["measures"][name] for name in needed}
    return model


@contextmanager
def run_worlds(folder, model):
    with run_node(folder / "0", 0, model) as one, run_node(folder / "1", 1, model) as other:
        yield one, other


def list_level_queries(node):
    """Yield a query for each level beside a measure of each part, and some that filter by a varied hierarchy."""
    path = "/cubes/platform"
    dimensions = node.send((path, None))[1]["dimensions"]
    hierarchies = [hierarchy for dimension in dimensions for hierarchy in dimension["hierarchies"]]
    levels = [level["name"] for hierarchy in hierarchies for level in hierarchy["levels"]]
    assert {*VARIED_LEVELS} <= {*levels}
    yield f"{path}/query", {"measures": MEASURES}
    for level in levels:
        yield f"{path}/query", {"measures": MEASURES, "levels": [level]}
    for level in VARIED_LEVELS:
        first, *_ = node.send((f"{path}/members?level={level}", None))[1]["members"]
        yield f"{path}/query", {"measures": MEASURES, "where": {level: [first]}}


def list_downloads(node, user):
    """Yield requests for results of every type, most of whose cells are null."""
    measures = [measure["name"] for measure in node.send(("/cubes/shipping", None))[1]["measures"]]
    every_day = {"levels": ["year", "date"], "all-members": ["date"], "totals": "grand"}
    yield "/cubes/shipping/query", {"measures": measures[:MEASURES_AT_ONCE], **every_day}
    yield "/cubes/platform/query", {"measures": MEASURES, "levels": ["driver", "date"], "totals": "all"}
    yield "/cubes/tracking/drillthrough", {"order": [{"by": "pieces"}], "limit": 7}
    if user != "viewer":
        for start in range(MEASURES_AT_ONCE, len(measures), MEASURES_AT_ONCE):
            yield "/cubes/shipping/query", {"measures": measures[start : start + MEASURES_AT_ONCE], **every_day}
        yield "/cubes/shipping/drillthrough", {"order": [{"by": "scanned"}], "limit": 13}
        shown = ", ".join(f"MEASURE({measure})" for measure in MEASURES)
        yield "/sql", {"sql": f"SELECT driver, {shown} FROM platform GROUP BY 1 ORDER BY 1"}


def read_bytes(response):
    """Return the body of a response without its versions and times."""
    body = response.content
    if response.headers["content-type"] == ARROW:
        schema = pa.ipc.open_stream(body).schema
        metadata = {key: value for key, value in schema.metadata.items() if key != b"versions"}
        schema_end = 8 + int.from_bytes(body[4:8], "little")
        return repr((schema.names, schema.types, metadata)).encode() + body[schema_end:]
    if body.startswith(b"PK"):
        with zipfile.ZipFile(io.BytesIO(body)) as files:
            return b"".join(MOMENTS.sub(b"", files.read(name)) for name in files.namelist())
    return STAMPS.sub(b"", body)


def assert_same_bytes(nodes, request, user, accept):
    """Compare the responses of both worlds. Refusals would prove nothing."""
    responses = [node.fetch(request, user, accept) for node in nodes]
    one, other = map(read_bytes, responses)
    context = f"{user} requests {accept} from {json.dumps(request)}"
    assert [response.status_code for response in responses] == [200, 200], f"{context}: {one[:500]}"
    assert SECRET.encode() not in one + other, context
    assert one == other, context


@pytest.mark.promise
def test_every_enumerated_key_has_a_place_in_the_variants():
    assert KEYS.keys() == PLACES.keys(), "add the key to PLACES"
    for (key, values), (other_key, other_values) in combinations(KEYS.items(), 2):
        assert {(choice[key], choice[other_key]) for choice in CHOICES} == {*product(values, other_values)}


@pytest.mark.slow
@pytest.mark.parametrize("choice", sample(3, CHOICES), ids=lambda choice: "-".join(map(str, choice.values())))
@pytest.mark.parametrize("user", ["viewer", pytest.param("ant", marks=pytest.mark.acceptance)])
def test_no_pair_of_values_lets_a_firm_tell_the_worlds_apart(tmp_path, choice, user):
    with run_worlds(tmp_path, shorten(write_variant(choice))) as nodes:
        for request in list_level_queries(nodes[0]):
            assert_same_bytes(nodes, request, user, JSON)


@pytest.mark.slow
def test_no_format_has_a_byte_that_depends_on_other_firms(tmp_path):
    with run_worlds(tmp_path, write_variant(CHOICES[0])) as nodes:
        for user, accept in product(USERS, FORMS):
            for request in list_downloads(nodes[0], user):
                if accept == ARROW:  # another user leaves values in the memory of the node
                    for node in nodes:
                        node.fetch(("/cubes/shipping/drillthrough", {}), "host", ARROW).raise_for_status()
                assert_same_bytes(nodes, request, user, accept)
        proof = "/cubes/shipping/prove", {"measures": ["shipped"]}
        assert_same_bytes(nodes, proof, "ant", "application/zip")
