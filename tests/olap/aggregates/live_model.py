"""The model of a cube whose rows keep changing."""

from __future__ import annotations

from tests.olap.aggregates.live_shop import COLUMNS, DIMENSIONS, MEASURES, REFERENCES

MODEL = {
    "database": {
        "tables": {name: {"columns": columns, "key": "id"} for name, columns in COLUMNS.items()},
        "references": REFERENCES,
        "versions": {"keep": 3},
    },
    "schemas": {"Shop": {"base": "sales", "cubes": {"sales": {"dimensions": DIMENSIONS, "measures": MEASURES}}}},
}
