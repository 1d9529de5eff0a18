"""A shop that responds over HTTP, and generated requests to it."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest
from hypothesis import strategies as st

from app_framework.boot import ApplicationContext
from app_framework.database.autoconfigure import DatabaseAutoConfiguration
from app_framework.olap.autoconfigure import OlapAutoConfiguration
from app_framework.testing import Client, ContextRunner
from app_framework.web.autoconfigure import WebAutoConfiguration

ROWS = """day,at,city,amount,price,weight
2013-01-01,2013-01-01T05:00:00Z,Oslo,3,1.50,0.5
2013-01-01,2013-01-01T06:30:00Z,Rome,5,2.25,NaN
2013-01-02,2013-01-02T07:00:00Z,,7,0.10,2.5
"""
MODEL = """
database:
  tables:
    sales:
      source: {csv: sales.csv}
      columns: {day: date, at: timestamptz, city: string, amount: bigint, price: "decimal(15,2)", weight: double}
schemas:
  Shop:
    base: sales
    cubes:
      sales:
        dimensions: {Place: [city], Day: [day], Moment: [at]}
        measures:
          lines: {count: "*"}
          amount: {sum: amount}
          price: {sum: price}
          weight: {max: weight}
"""
QUERY = {"measures": ["lines", "price"], "levels": ["city", "day"], "totals": "grand"}
ARROW = "application/vnd.apache.arrow.stream"


@pytest.fixture(scope="module")
def context(tmp_path_factory: pytest.TempPathFactory) -> Iterator[ApplicationContext]:
    """A running node with one small cube."""
    folder: Path = tmp_path_factory.mktemp("shop")
    (folder / "sales.csv").write_text(ROWS)
    (folder / "application.yml").write_text(MODEL)
    auto = [WebAutoConfiguration, OlapAutoConfiguration, DatabaseAutoConfiguration]
    with ContextRunner(auto).directory(folder).properties({"server.enabled": False}).run() as context:
        yield context


@pytest.fixture(scope="module")
def client(context: ApplicationContext) -> Iterator[Client]:
    with Client(context) as client:
        yield client


SCALARS = st.none() | st.booleans() | st.integers() | st.floats(allow_nan=False) | st.text(max_size=8)
NAMES = st.sampled_from(
    ["lines", "price", "weight", "city", "day", "at", "Place.city", "Place.Place.city", "*", "ct'y\"", ""]
)
MEMBERS = SCALARS | st.sampled_from(["Oslo", "2013-01-01", "2013-01-01T05:00:00Z", "x' or 1=1 --"])
FILTERS = st.one_of(
    MEMBERS,
    st.lists(MEMBERS, max_size=3),
    st.dictionaries(
        st.sampled_from(["not", "from", "to", "prefix", "path", "x"]), MEMBERS | st.lists(MEMBERS, max_size=2)
    ),
)
TIMEOUTS = st.sampled_from(["30s", "1 day", "0s"]) | SCALARS.filter(
    lambda value: type(value) is not float or not 0 < value < 30
)
"""Of those that are taken none is so short that it ends before the response: that is another error."""
QUERIES = st.fixed_dictionaries(
    {"measures": st.lists(NAMES, max_size=3)},
    optional={
        "levels": st.lists(NAMES, max_size=3),
        "where": st.dictionaries(NAMES, FILTERS, max_size=2),
        "totals": st.sampled_from(["none", "grand", "all", "most"]),
        "order": st.lists(st.fixed_dictionaries({"by": NAMES}, optional={"descending": st.booleans()}), max_size=2),
        "limit": st.integers(-1, 3) | SCALARS,
        "offset": st.integers(-1, 3) | SCALARS,
        "branch": st.sampled_from(["master", "other"]),
        "version": SCALARS,
        "timeout": TIMEOUTS,
        "unavailable": st.sampled_from(["fail", "partial"]),
    },
)
DOCUMENTS = st.recursive(
    SCALARS, lambda inner: st.lists(inner, max_size=3) | st.dictionaries(st.text(max_size=6), inner)
)
