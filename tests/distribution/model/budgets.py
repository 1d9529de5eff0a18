"""A shop with daily sales and a monthly budget, whose items have labels."""

import json

from app_framework.distribution.autoconfigure import DistributionAutoConfiguration
from app_framework.messaging.autoconfigure import MessagingAutoConfiguration
from app_framework.sql_endpoint.autoconfigure import SqlEndpointAutoConfiguration
from app_framework.testing import ContextRunner
from tests.studio.shop import AUTO

FILES = {
    "items": "item,family,weight\ntea,drink,1\nmilk,food,2\nbread,food,4\n",
    "labels": "item,name,value\ntea,origin,india\ntea,grade,fine\n"
    "milk,origin,alps\nmilk,grade,fine\nbread,grade,plain\n",
    "sales": "item,day,amount\ntea,2025-01-10,40\nmilk,2025-01-20,30\nbread,2025-02-05,20\ntea,2025-02-06,5\n",
    "budget": "family,month,target\ndrink,2025-01-01,50\nfood,2025-01-01,35\nfood,2025-02-01,25\n",
}


def prepare(folder, change=lambda shop: None, **more):
    """Return the runner of a node. `change` gets the definition of the cube `shop`."""
    for name, text in FILES.items():
        (folder / f"{name}.csv").write_text(text)
    tables = {name: {"source": {"csv": f"{name}.csv"}} for name in FILES}
    tables["items"]["key"] = "item"
    selling = {
        "base": "sales",
        "dimensions": {"Label": {"through": "labels", "levels": ["name", "value"]}},
        "measures": {"sold": {"sum": "amount"}, "weights": {"sum": "items.weight", "each": "items"}},
    }
    planning = {
        "base": "budget",
        "dimensions": {"Product": ["family"], "Time": {"date": "month", "levels": ["year", "month"]}},
        "measures": {"target": {"sum": "target"}, "plans": {"count": "*"}},
    }
    shop = {
        "dimensions": {
            "Product": ["family", "item"],
            "Time": {"date": {"selling": "day"}, "levels": ["year", "month", "date"]},
        },
        "parts": {"planning": planning, "selling": selling},
        "measures": {"variance": {"formula": "coalesce(sold, 0) - coalesce(target, 0)"}},
    }
    change(shop)
    settings = {
        "server": {"port": 0},
        "database": {"tables": tables, "references": [f"{name}.item -> items.item" for name in ("sales", "labels")]},
        "schemas": {"Shop": {"cubes": {"shop": shop}}},
    }
    (folder / "application.yml").write_text(json.dumps(settings | more))
    own = [MessagingAutoConfiguration, DistributionAutoConfiguration, SqlEndpointAutoConfiguration]
    return ContextRunner([*AUTO, *own]).directory(folder)
