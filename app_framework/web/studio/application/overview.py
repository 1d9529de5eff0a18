"""The content of the Overview: health, starters, profiles, requests and the steps of the start."""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Iterator, Sequence

from app_framework.boot.config.masking import MASK
from app_framework.web.studio.application.section import BASE
from app_framework.web.studio.application.visit import Json, Visit

ROWS_SHOWN = 8
_STEPS = {
    "environment": "read the configuration",
    "starters": "import the starters",
    "configuration": "check the configuration",
    "assemble": "evaluate conditions",
    "wire": "resolve dependencies",
}
# A path or the template of a route, possibly behind the prefix of a proxy. Applications have routes below /assets too.
_PAGE_REQUEST = re.compile(rf"({BASE}(/[^/]*)?|/studio/status|/assets/(\*\*|.*\.(css|js|svg)))$")
_REQUESTS = "http.server.requests"


async def describe_application(visit: Visit) -> Json:
    """Return the parts of the page. One is None if its endpoint is closed."""
    health, info, env, startup, metrics = [
        await visit.read(endpoint) for endpoint in ("health", "info", "env", "startup", "metrics")
    ]

    async def read_meter(name: str, **query: Sequence[str]) -> Json | None:
        return await visit.read("metrics", name, **query) if metrics and name in metrics["names"] else None

    requests = await read_meter(_REQUESTS, by=["method", "uri", "outcome"])
    uptime = await read_meter("process.uptime")
    memory = await read_meter("process.memory.rss")
    return {
        "status": health and health["status"],
        "checks": sorted(_list_checks(health or {}), key=lambda check: (check["status"] == "UP", check["name"])),
        "starters": info and info["starters"],
        "profiles": env and (env["activeProfiles"] or env["defaultProfiles"]),
        "uptime": uptime and _read_statistics(uptime).get("VALUE"),
        "memory": memory and _read_statistics(memory).get("VALUE"),
        "requests": requests and _summarise_requests(requests["groups"]),
        "startup": startup and _summarise_startup(startup["timeline"]),
    }


def is_page_request(path: str) -> bool:
    """Return whether these pages request a path themselves, which says nothing about the application."""
    return _PAGE_REQUEST.search(path) is not None


def _list_checks(report: Json, prefix: str = "") -> Iterator[Json]:
    for name, part in report.get("components", {}).items():
        if "components" in part:
            yield from _list_checks(part, f"{prefix}{name}/")
        else:
            yield {"name": prefix + name, "status": part["status"], "details": part.get("details", {})}


def _read_statistics(meter: Json) -> Json:
    return {measurement["statistic"]: measurement["value"] for measurement in meter["measurements"]}


def _summarise_requests(groups: list[Json]) -> Json:
    by_route: defaultdict[tuple[str, str], list[Json]] = defaultdict(list)
    for group in groups:
        tags = group["tags"]
        if not is_page_request(tags["uri"]):
            by_route[tags["method"], tags["uri"]].append({**tags, **_read_statistics(group)})
    routes: list[Json] = [
        {"method": method, "path": path, **_add_up(route_groups)} for (method, path), route_groups in by_route.items()
    ]
    routes.sort(key=lambda route: (-route["serverErrors"], -route["count"]))
    return {**_add_up([group for route in by_route.values() for group in route]), "routes": routes[:ROWS_SHOWN]}


def _add_up(groups: list[Json]) -> Json:
    def add(statistic: str, outcome: str = "") -> float:
        values = (group[statistic] for group in groups if outcome in ("", group["outcome"]))
        return sum(value for value in values if isinstance(value, float))  # digits that spell a secret are masked

    count = int(add("COUNT"))
    return {
        "count": count,
        "clientErrors": int(add("COUNT", "CLIENT_ERROR")),
        "serverErrors": int(add("COUNT", "SERVER_ERROR")),
        "mean": add("TOTAL_TIME") / count if count else None,
        "recentMax": max((group["MAX"] for group in groups if isinstance(group["MAX"], float)), default=0) or None,
    }


def _summarise_startup(timeline: Json) -> Json:
    """Return the length of the start, and the slowest of the steps that contain no others."""
    steps = [
        {**event["startupStep"], "seconds": float(event["duration"][2:-1])}
        for event in timeline["events"]
        if MASK not in event["duration"]
    ]
    parents = {step.get("parentId") for step in steps}
    slowest = sorted((step for step in steps if step["id"] not in parents), key=lambda step: -step["seconds"])
    return {
        "seconds": sum(step["seconds"] for step in steps if "parentId" not in step),
        "steps": [
            {
                "name": _STEPS.get(step["name"], step["name"]),
                "component": next((tag["value"] for tag in step["tags"] if tag["key"] == "component"), None),
                "seconds": step["seconds"],
            }
            for step in slowest[:ROWS_SHOWN]
        ],
    }
