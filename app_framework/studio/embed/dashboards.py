"""The dashboards of ``studio.embed``: their cards in the views file, and the checks of the start."""

from __future__ import annotations

import json
from collections.abc import Collection, Iterator, Sequence
from dataclasses import dataclass
from urllib.parse import parse_qs

from starlette.exceptions import HTTPException

from app_framework.errors import UserError, did_you_mean, near_matches
from app_framework.security import CubeRules
from app_framework.studio.properties import StudioProperties
from app_framework.studio.views_file import DASHBOARDS, SavedView, ViewsFile


@dataclass(eq=False)
class EmbeddedDashboardError(UserError):
    """Raised at the start when a dashboard could not be shown to its groups."""

    dashboard: str
    reason: str

    def __str__(self) -> str:
        return f"studio.embed.dashboards has {self.dashboard!r}, but {self.reason}"


def list_cards(dashboard: SavedView) -> list[tuple[str, str | None]]:
    """Return the cube of each card, with the name of its view if it has one. A damaged layout has no cards."""
    try:
        cards = json.loads(parse_qs(dashboard.address.removeprefix("#"))["cards"][0])
        return [(str(card["cube"]), str(card["view"]) if "view" in card else None) for card in cards]
    except (KeyError, TypeError, ValueError):
        return []


def check_dashboards(properties: StudioProperties, rules: CubeRules | None = None) -> None:
    """Refuse a dashboard that does not exist, and with `rules` one of which a group could not read a card.

    Raises:
        EmbeddedDashboardError: there is such a dashboard.
    """
    for name, groups in properties.embed.dashboards.items():
        if properties.views_file is None:
            raise EmbeddedDashboardError(name, "only dashboards of a file can be embedded. Set studio.views-file.")
        try:
            views = ViewsFile(properties.views_file).read()
        except HTTPException as error:
            raise EmbeddedDashboardError(name, f"the file is damaged. {error.detail}") from None
        for reason in _list_faults(name, groups, views, rules):
            raise EmbeddedDashboardError(name, reason)


def _list_faults(
    name: str, groups: Collection[str], views: Sequence[SavedView], rules: CubeRules | None
) -> Iterator[str]:
    dashboards = {view.name: view for view in views if view.cube == DASHBOARDS}
    if name not in dashboards:
        yield f"studio.views-file has no such dashboard. {did_you_mean(near_matches(name, dashboards))}".rstrip()
        return
    cards = list_cards(dashboards[name])
    if not cards:
        yield "it has no `cards`, or one without a `cube`."
    known = {(view.cube, view.name) for view in views}
    for cube, view in cards:
        if view is not None and (cube, view) not in known:
            yield f"studio.views-file lacks the view {view!r} of cube {cube!r}, which one of its cards shows."
        for group in groups:
            if rules is not None and not any(group in rule.groups for rule in rules.by_cube.get(cube, ())):
                yield (
                    f"it has a card of cube {cube!r}, for which no rule names the group {group!r}. Add one to"
                    " security.cube-rules, or remove the card."
                )
