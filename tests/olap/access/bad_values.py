"""Clinics whose model computes with texts, and a clinic whose texts are neither numbers nor dates."""

from __future__ import annotations

from pathlib import Path

import yaml

from app_framework.boot import ApplicationContext
from app_framework.olap import CubeQuery, Drillthrough, Manager
from app_framework.security import Principal
from app_framework.testing import ContextRunner
from tests.olap.access import viewer_shop

OWN = {
    "visits": "id,shop,patient,room,booked,fee\n1,alp,1,12,2025-01-05,40\n2,alp,2,27,2025-03-07,50\n",
    "patients": "id,zip,born\n1,1010,1980-02-03\n2,8020,1990-04-05\n",
    "shops": "code,owner\nalp,alp\nbay,bay\n",
}
FOREIGN = {"visits": "3,bay,3,attic,soon,free\n", "patients": "3,SW1A,unknown\n", "shops": ""}
TABLES = {
    "visits": {"key": "id", "columns": {"room": "text", "booked": "text", "fee": "text"}},
    "patients": {"key": "id", "columns": {"zip": "text", "born": "text"}},
    "shops": {"key": "code"},
}
REFERENCES = ["visits.patient -> patients.id", "visits.shop -> shops.code"]
CUBE = yaml.safe_load("""
dimensions:
  Shop: [shop]
  Owner: [shops.owner]
  Area: {levels: {area: "cast(patients.zip as integer) // 1000", zip: "cast(patients.zip as integer)"}}
  Floor: {levels: {floor: "cast(room as integer) // 10"}}
  Time: {date: "cast(booked as date)", levels: [year, month, date]}
  Birth: {levels: {birth_year: "year(cast(patients.born as date))"}}
measures:
  fees: {sum: "cast(fee as integer)"}
  visits: {count: "*"}
  areas: {count_distinct: "cast(patients.zip as integer) // 1000"}
  southern: {filter: fees, where: {area: 8}}
  so_far: {cumulative: fees, level: month}
  ytd: {cumulative: fees, level: date}
  at8: {at: fees, members: {area: 8}}
  best: {per: [zip], of: fees, aggregate: max}
  closing: {closing: fees, level: date}
  share: {share: fees, hierarchy: Area}
""")
RULES = {
    "column": {"shop": {"user": "shop"}},
    "joined": {"owner": {"user": "shop"}},
    "computed": {"area": {"from": 1}, "floor": [1, 2], "shop": {"user": "shop"}},
    "long": {"owner": ["alp", *map(str, range(30))]},
}
KINDS = ("plain", "whole", "world")


def prepare(
    folder: Path, *, with_foreign: bool, kinds: tuple[str, ...] = KINDS, cube: dict[str, object] = CUBE, **more: object
) -> ContextRunner:
    """Return an application with the cube in some kinds, and a group of viewers for each rule."""
    cubes = {"plain": cube}
    settings = {
        "server.port": 0,
        "database": {
            "tables": {name: {"source": {"csv": f"{name}.txt"}, **table} for name, table in TABLES.items()},
            "references": REFERENCES,
        },
        "schemas": {"Clinics": {"base": "visits", "cubes": cubes}},
        "security": {
            "cube-rules": [
                {"cube": kind, "groups": [group], "where": where, "columns": ["id", "fee"]}
                for kind in kinds
                for group, where in RULES.items()
            ]
        },
        **more,
    }
    if "whole" in kinds:
        cubes["whole"] = {"parts": {"part": {**cube, "base": "visits"}}}
    if "world" in kinds:
        settings["distribution"] = {
            "data-cubes": {"plain": {"application": "clinics"}},
            "query-cubes": {"world": {"applications": {"clinics": {"distributing-levels": ["shop"]}}}},
        }
    for name, rows in OWN.items():
        (folder / f"{name}.txt").write_text(rows + FOREIGN[name] if with_foreign else rows)
    return viewer_shop.prepare(folder, yaml.safe_dump(settings, sort_keys=False))


def view_as(node: ApplicationContext, group: str, shop: str = "alp") -> Manager:
    return node[Manager].seen_by(Principal.viewer("ana", tenant=shop, groups=[group], attributes={"shop": [shop]}))


def check_filter(seen: Manager, cube: str, where: dict[str, object]) -> None:
    """Check that a filter keeps the second visit, in a query and in a drillthrough."""
    assert seen.query_sync(cube, CubeQuery.parse({"measures": ["visits"], "where": where})).rows == [(1,)], where
    with seen.cube(cube).drillthrough_sync(Drillthrough(where=where, columns=["id"])) as rows:
        assert list(rows) == [(2,)], where
