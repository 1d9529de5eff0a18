"""What a release offered is still there: names, arguments, commands, settings and routes."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from app_framework.cluster.membership.releases import OLDEST_PEER
from tests.compatibility.releases import RELEASES
from tests.compatibility.surface import Surface, broken, surface

pytestmark = pytest.mark.filterwarnings("ignore:.* is deprecated; use:DeprecationWarning")

CONTRADICTED = {"0.1.0": ["python: app_framework.feeds.FeedState takes problem at another position"]}
"""Promises that cannot be kept, because a later release has promised the same position to another argument."""


@pytest.fixture(scope="module")
def current() -> Surface:
    return surface()


def test_the_previous_release_is_recorded() -> None:
    assert any(release.name.startswith(f"{OLDEST_PEER}.") for release in RELEASES[:2])


@pytest.mark.slow
@pytest.mark.parametrize("released", RELEASES, ids=lambda path: path.name)
def test_everything_that_a_release_offered_is_still_there(released: Path, current: Surface) -> None:
    gone = list(broken(json.loads((released / "surface.json").read_text(encoding="utf-8")), current))
    assert gone == CONTRADICTED.get(released.name, [])


@pytest.mark.parametrize(
    ("part", "before", "now", "line"),
    [
        ("settings", {"a.b": None}, {}, "settings: a.b is gone"),
        ("commands", {"af x": ["--all"]}, {"af x": ["--most"]}, "commands: af x has no --all"),
        ("routes", {"GET /x": ["query limit"]}, {"GET /x": []}, "routes: GET /x has no query limit"),
        ("python", {"f": "a"}, {"f": None}, "python: f cannot be called"),
        ("python", {"f": "a, b=0"}, {"f": "b=0, a=0"}, "python: f takes a, b at another position"),
        ("python", {"f": "a"}, {"f": "a, b"}, "python: f(a=…) fails: missing a required argument: 'b'"),
        ("python", {"f": "a, *, b=0"}, {"f": "a"}, "python: f(a, b=…) fails: got an unexpected keyword argument 'b'"),
        ("python", {"f": "a"}, {"f": "b"}, "python: f(a=…) fails: missing a required argument: 'b'"),
    ],
)
def test_a_broken_promise_is_named(part: str, before: object, now: object, line: str) -> None:
    assert list(broken({part: before}, {part: now})) == [line]


def test_what_is_added_breaks_nothing() -> None:
    before = {"python": {"f": "a, b=0"}, "routes": {"GET /x": ["query limit"]}}
    now = {"python": {"f": "a=0, b=0, *, c=0", "g": ""}, "routes": {"GET /x": ["query limit", "query offset"]}}
    assert list(broken(before, now)) == []
