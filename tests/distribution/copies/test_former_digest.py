"""Nodes of the last release see the same model in the same configuration."""

import pytest
import yaml

from app_framework.database import Database, Table
from app_framework.distribution.copies.former_digest import digest_former_model
from app_framework.olap import Cube, CubeDefinition

MEASURES = yaml.safe_load("""
total: {sum: amount}
middle: {quantile: amount, q: 0.5}
seats: {sum: teams.seats, each: teams}
ratio: {formula: total / middle}
whole: {total: total}
part: {share: total}
above: {parent_value: total}
place: {rank: total}
peers: {siblings: total, hierarchy: Team, aggregate: sum}
before: {shift: total, level: month}
running: {cumulative: total, level: date, window: P30D}
last: {closing: total, level: date}
first: {opening: total, level: date}
earlier: {date_shift: total, level: date, by: P1M}
north: {filter: total, where: {region: north}}
south: {at: total, members: {region: south}}
peak: {per: [month], aggregate: max, of: total}
best: {max_member: total, level: month}
""")
RELEASED = "62917ac8f759eb9299e05df3862418c7"
"""The result of `digest_model(model, None)` in release 0.10.0."""


def digest(function) -> str:
    tables = [
        Table("sales", columns={"day": "date", "region": "text", "amount": "int"}),
        Table("teams", key="name", columns={"name": "text", "team": "text", "seats": "int"}),
    ]
    dimensions = {
        "Date": {"date": "day", "levels": ["year", "month", "date"]},
        "Team": ["teams.team", "region"],
        "Initial": {"levels": {"initial": {"expression": "left(region, 1)"}}},
        "Size": {"levels": {"size": {"per": ["region"], "of": "total"}}},
    }
    with Database.open(tables=tables, references=["sales.region -> teams.name"]) as database:
        cube = Cube.of(CubeDefinition.of("sales", base="sales", dimensions=dimensions, measures=MEASURES), database)
        return function(cube.model, None)


@pytest.mark.slow
def test_the_announced_digest_is_that_of_the_last_release() -> None:
    """If a class of the model gets another field, list its former ones in `former_digest.py`."""
    assert digest(digest_former_model) == RELEASED
