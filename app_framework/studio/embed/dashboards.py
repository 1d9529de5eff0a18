"""The dashboards of ``studio.embed``: their cards in the views file, and the checks of the start and of changes."""

from __future__ import annotations

import json
from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from itertools import chain
from typing import TYPE_CHECKING, Any, NamedTuple
from urllib.parse import parse_qs, unquote_plus

from starlette.exceptions import HTTPException

from app_framework.errors import ServiceUnavailableError, UserError, did_you_mean, near_matches
from app_framework.olap.model.level_names import level_names
from app_framework.security import CubeRules, Principal
from app_framework.studio.properties import StudioProperties
from app_framework.studio.views_file import DASHBOARDS, SavedView, ViewsFile

if TYPE_CHECKING:
    from app_framework.olap import Manager


@dataclass(eq=False)
class EmbeddedDashboardError(UserError):
    """Raised at the start when a dashboard could not be shown to its groups."""

    dashboard: str
    reason: str

    def __str__(self) -> str:
        return f"studio.embed.dashboards has {self.dashboard!r}, but {self.reason}"


class Card(NamedTuple):
    """A card of a dashboard. It has either the name of a view, or a layout of its own."""

    cube: str
    view: str | None
    layout: str


def list_cards(dashboard: SavedView) -> list[Card]:
    """Return the cards of a dashboard. A damaged layout has none."""
    try:
        cards = json.loads(parse_qs(dashboard.address.removeprefix("#"))["cards"][0])
        return [
            Card(str(card["cube"]), str(card["view"]) if "view" in card else None, str(card.get("layout", "")))
            for card in cards
        ]
    except KeyError, TypeError, ValueError:
        return []


def check_dashboards(
    properties: StudioProperties, rules: CubeRules | None = None, manager: Manager | None = None
) -> None:
    """Refuse a dashboard that does not exist, and with the other arguments one whose cards a group cannot read.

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
        for reason in _list_faults(name, groups, views, rules, manager):
            raise EmbeddedDashboardError(name, reason)


def check_change(
    properties: StudioProperties,
    rules: CubeRules | None,
    manager: Manager,
    before: Sequence[SavedView],
    after: Sequence[SavedView],
) -> None:
    """Refuse a change of the views that the next start would refuse. Faults that the file has already can be repaired.

    Raises:
        HTTPException: the change adds a fault to an embedded dashboard, or renames a view that it shows.
    """
    for name, groups in properties.embed.dashboards.items():
        known = set(_list_faults(name, groups, before, rules, manager))
        if not any(view.cube == DASHBOARDS and view.name == name for view in (*before, *after)):
            continue  # its fault suggests similar names, which may change
        faults = _list_faults(name, groups, after, rules, manager)
        for reason in chain(faults, _list_renamed_cards(name, before, after)):
            if reason not in known:
                text = f"Customers see the dashboard {name!r} (studio.embed.dashboards), so nothing was changed."
                raise HTTPException(400, f"{text} After this change, {reason}")


def _list_renamed_cards(name: str, before: Sequence[SavedView], after: Sequence[SavedView]) -> Iterator[str]:
    """Yield a reason for each card whose view loses its name. The card could follow, but not the customer's page."""
    views = {(view.cube, view.name): view for view in before}
    lost = views.keys() - {(view.cube, view.name) for view in after}
    if dashboard := views.get((DASHBOARDS, name)):
        for card in list_cards(dashboard):
            if (card.cube, card.view) in lost:
                yield f"its card {card.view!r} has another title than `texts` and `onSelect` of your pages expect."


def _list_faults(
    name: str, groups: Collection[str], views: Sequence[SavedView], rules: CubeRules | None, manager: Manager | None
) -> Iterator[str]:
    dashboards = {view.name: view for view in views if view.cube == DASHBOARDS}
    if name not in dashboards:
        yield f"studio.views-file has no such dashboard. {did_you_mean(near_matches(name, dashboards))}".rstrip()
        return
    cards = list_cards(dashboards[name])
    if not cards:
        yield "it has no `cards`, or one without a `cube`."
    known = {(view.cube, view.name): view.address for view in views}
    for cube, view, layout in cards:
        if view is not None and (cube, view) not in known:
            yield f"studio.views-file lacks the view {view!r} of cube {cube!r}, which one of its cards shows."
            continue
        for group in groups:
            if rules is not None and not any(group in rule.groups for rule in rules.by_cube.get(cube, ())):
                yield (
                    f"it has a card of cube {cube!r}, for which no rule names the group {group!r}. Add one to"
                    " security.cube-rules, or remove the card."
                )
            elif manager is not None:
                used = _list_used_names(layout if view is None else known[cube, view])
                for hidden in sorted(used & _list_hidden_names(manager, cube, group)):
                    yield f"a card of cube {cube!r} shows {hidden!r}, which a rule hides from the group {group!r}."


def _list_used_names(layout: str) -> set[str]:
    """Return the levels and measures that a layout shows or filters, without a calculation such as ``~total``."""
    parts = dict(part.partition("=")[::2] for part in layout.removeprefix("#").split("&"))
    shown = [unquote_plus(name) for key in ("rows", "columns", "values") for name in parts.get(key, "").split(",")]
    with suppress(TypeError, ValueError):  # the card reports a damaged layout
        shown += [*map(str, json.loads(unquote_plus(parts.get("where", "{}"))))]
    return {name.partition("~")[0] for name in shown}


def _list_hidden_names(manager: Manager, cube: str, group: str) -> set[str]:
    """Return the names of a cube that a viewer in only one group lacks; none if the cube is not there yet."""
    viewer = Principal.viewer(group, tenant=group, groups=[group])
    try:
        whole, own = (_list_names(one.describe(cube)) for one in (manager.unrestricted(), manager.seen_by(viewer)))
    except ServiceUnavailableError, UserError:
        return set()
    return whole - own


def _list_names(cube: Mapping[str, Any]) -> set[str]:
    return {*level_names(cube), *(measure["name"] for measure in cube["measures"])}
