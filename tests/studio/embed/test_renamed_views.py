"""New names for the views of embedded dashboards."""

import pytest

from app_framework.testing import Client
from tests.studio.embed.shops import STAFF, prepare


@pytest.mark.slow
def test_the_view_of_an_embedded_card_keeps_its_name(tmp_path):
    """The card could follow, but the customer's page knows it by that name."""
    with prepare(tmp_path, **{"server.enabled": False}).run() as node, Client(node, token=STAFF) as staff:
        before = (tmp_path / "views.json").read_bytes()
        views = {view["name"]: view | {"overwrite": True} for view in staff.get("/studio/views/file").json()}
        dashboard = views["Sales"] | {"layout": views["Sales"]["layout"].replace("%22Products%22", "%22Goods%22")}
        more = [views["Products"] | {"name": "Goods"}, dashboard]
        response = staff.post("/studio/views/file", json=views["Products"] | {"layout": None, "more": more})
    assert (response.status_code, "its card 'Products' has another title" in response.text) == (400, True)
    assert (tmp_path / "views.json").read_bytes() == before
