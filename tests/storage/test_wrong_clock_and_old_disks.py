"""Numbers of changes come from clocks. A wrong one must lose nothing when old disks come back later."""

import pytest

from tests.examples import sample
from tests.storage.shop import STEMS, shop  # noqa: F401

CASES = [("365d", 0, True, True), (0, "-365d", False, False), ("365d", 0, True, False), ("365d", 0, False, True)]
"""The error of the clock before and after the restore, whether writes follow the snapshot at once, and whether the
returning node meets the bystander first."""


@pytest.mark.slow
@pytest.mark.parametrize(("before", "after", "writes_early", "is_cut"), sample(2, CASES))
def test_the_writes_before_and_after_a_restore_reach_all_nodes(shop, before, after, writes_early, is_cut):  # noqa: F811
    (a, b, c), distribution = shop.nodes, shop.distribution
    written = {stem: ["first"] for stem in STEMS}

    def write(prefix):
        for stem in STEMS:
            for key in (f"{prefix}{number}" for number in range(6)):
                shop.client.put(f"{stem}/{key}", json={"value": key}).raise_for_status()
                written[stem].append(key)
        distribution.advance(3)

    shop.create("first")
    disks = {node: distribution.snapshot(node) for node in (a, b)}
    if writes_early:
        write("early")
    distribution.kill(a)
    distribution.kill(b)
    distribution.shift_clock(a, before)
    shop.start(a)
    write("lost")
    distribution.kill(c)
    for node, disk in disks.items():
        distribution.restore(node, disk)
    distribution.shift_clock(a, after)
    shop.start(a, b)
    write("new")
    if is_cut:
        distribution.split([a], [b, c])
    shop.start(c)
    distribution.heal()
    distribution.advance(5)
    shop.replace(c)
    distribution.advance(30)
    write("last")
    paths = [f"{stem}/{key}" for stem, keys in written.items() for key in keys]
    assert [(node.name, path) for node in (a, b, c) for path in paths if not node.client.get(path).is_success] == []
