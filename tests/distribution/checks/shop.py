"""A shop whose regions are on different nodes."""

SHOP = {
    "database": {"tables": {"sales": {"columns": {"region": "varchar", "amount": "integer"}}}},
    "schemas": {
        "Shop": {
            "base": "sales",
            "cubes": {"sales": {"dimensions": {"Region": ["region"]}, "measures": {"total": {"sum": "amount"}}}},
        }
    },
    "distribution": {
        "data-cubes": {"sales": {"application": "shop"}},
        "query-cubes": {"world": {"applications": {"shop": {"distributing-levels": ["region"]}}}},
    },
}
