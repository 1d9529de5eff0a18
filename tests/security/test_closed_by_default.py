"""A slip in a protected configuration stops the start or locks somebody out. It never lets somebody in."""

import itertools
import random
import re

import pytest

from app_framework.boot.lifecycle import ComponentCreationError
from app_framework.database import ModelError
from app_framework.security.errors import UnmatchedRulesError
from app_framework.testing import Client
from tests.examples import sample
from tests.security import closed_shop as shop

pytestmark = pytest.mark.slow


def find_gains(settings, chance):
    """Return what the users get, which is nothing if the node refuses its rules."""
    try:
        with shop.start(settings).run() as context:
            shop.fill(context)
            return shop.collect_gains(context, chance)
    except ComponentCreationError as error:
        if not isinstance(error.__cause__, ModelError | UnmatchedRulesError):
            raise
        return set()


def list_intended(kind):
    """Return the users who get more because a line says so."""
    if kind == "no where":
        return {"owner"}  # only a viewer needs `where: all`
    return {"clerk", "editor"} if kind == "new part" else set()


@pytest.mark.parametrize("seed", sample(1, range(4)))
def test_no_slip_gives_a_user_anything_new(seed):
    """The first seed tries one slip of each kind, and the others try all."""
    chance = random.Random(seed)
    settings = shop.configure(chance)
    granted = find_gains(settings, chance)
    for customer in ("owner", "viewer"):
        assert {(customer, "secret-sale-alp"), (customer, "secret-open-alp")} <= granted
    closed = re.compile(r"secret-(salary|key|wage|People|Catalog)")
    assert [gain for gain in granted if closed.match(gain[1])] == []
    assert [gain for gain in granted if gain[0] in ("owner", "viewer", "nobody") and gain[1].endswith("-bay")] == []

    slips = sorted(shop.list_slips(chance, settings), key=lambda slip: slip[0])
    for kind, group in itertools.groupby(slips, key=lambda slip: slip[0]):
        variants = [changed for _, changed in group]
        for changed in variants if seed else [chance.choice(variants)]:
            gains = find_gains(changed, chance)
            assert gains or kind.startswith("misspelt") or kind in ("no /**", "new part"), f"{kind} is refused"
            assert {gain for gain in gains - granted if gain[0] not in list_intended(kind)} == set(), (
                kind,
                changed["security"],
            )


@pytest.mark.parametrize("headers", shop.PROXY_HEADERS)
def test_without_logins_a_proxy_gets_nothing_from_the_node(headers):
    settings = shop.configure(random.Random(0))
    del settings["security"]
    with shop.start(settings).run() as context:
        client = Client(context)
        requests = [request for request in shop.list_requests() if not request[1].startswith(shop.OWN_PATHS)]
        for method, path, body in [*requests, *shop.WRITES]:
            assert client.request(method, path, json=body, headers=headers).status_code == 403, path
