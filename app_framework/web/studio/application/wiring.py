"""The content of the pages about startup decisions: components, conditions, configuration and routes."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterator

from app_framework.boot.actuator.endpoint import UnknownNameError
from app_framework.web.studio.application.formats import format_value
from app_framework.web.studio.application.visit import Json, Visit, unwrap_context

_CORE = frozenset({"actuator", "health", "logging", "metrics", "scheduling"})
"""The auto-configurations without which a node with a web server does not start."""


async def describe_components(visit: Visit) -> Json:
    """Return the components that match the search, the user's own first, or the one in `name` with its neighbours."""
    if (document := await visit.read("beans")) is None:
        return {}
    beans = {name: {"name": name, **bean} for name, bean in unwrap_context(document)["beans"].items()}
    needs = {name: {*bean["dependencies"], *bean["lazyDependencies"]} for name, bean in beans.items()}
    for name, bean in beans.items():
        for handler in bean["handlers"]:
            needs.get(_find_component(handler), set()).add(name)
        bean["handlers"] = {key: at for key, at in bean["handlers"].items() if _find_component(key) not in beans}
    ordered = sorted(beans.values(), key=lambda bean: not bean["own"])
    if name := visit.get("name"):
        if name not in beans:
            raise UnknownNameError("component", name, beans)
        return {
            "component": beans[name],
            "needs": [bean for bean in ordered if bean["name"] in needs[name]],
            "usedBy": [bean for bean in ordered if name in needs[bean["name"]]],
        }
    usage_counts = Counter(name for needed in needs.values() for name in needed)
    rows = [
        {**bean, "needs": len(needs[bean["name"]]), "usedBy": usage_counts[bean["name"]] + len(bean["handlers"])}
        for bean in ordered
        if _is_shown(visit, bean) and visit.matches(bean["name"], bean["type"], bean["resource"])
    ]
    return {**visit.paginate(rows), "off": await _list_off(visit)}


async def _list_off(visit: Visit) -> list[str]:
    """Return the names of what matches the search, but is off because of a condition."""
    if not visit.get("search") or (document := await visit.read("conditions")) is None:
        return []
    decisions = [*_list_decisions(document), *_list_undecided(document)]
    return sorted(
        decision["name"]
        for decision in decisions
        if not decision["on"]
        and _is_shown(visit, decision)
        and visit.matches(decision["name"], decision["resource"], *decision["provides"])
    )


def _find_component(handler: str) -> str:
    """Return the component of a handler that is a marked method; empty for a function.

    >>> _find_component("method invoices.bill"), _find_component("main.list_orders")
    ('invoices', '')
    """
    return handler.rpartition(" ")[2].rpartition(".")[0] if " " in handler else ""


def _is_shown(visit: Visit, row: Json) -> bool:
    return visit.get("show") != ("framework" if row["own"] else "own")


async def describe_conditions(visit: Visit) -> Json:
    """Return the decisions, with those about beans nested under their auto-configuration, except in a search."""
    if (document := await visit.read("conditions")) is None:
        return {}
    search = visit.get("search").casefold()
    decisions = [*_list_decisions(document), *_list_undecided(document)]
    decisions.sort(
        key=lambda decision: (
            decision["name"] != search,
            not decision["own"],
            search not in decision["name"],
            decision["name"],
        )
    )
    if not search and not visit.get("show"):
        parents = {
            decision["name"]: decision for decision in decisions if not decision["own"] and not decision["parent"]
        }
        for decision in decisions:
            if decision["parent"] in parents:
                parents[decision["parent"]].setdefault("beans", []).append(decision)
        decisions = [decision for decision in decisions if decision["parent"] not in parents]
    rows = [
        decision
        for decision in decisions
        if visit.get("show") != ("off" if decision["on"] else "on")
        and visit.matches(
            decision["name"],
            decision["description"],
            decision["resource"],
            *decision["provides"],
            *decision["remedies"],
            *(reason["message"] for reason in decision["reasons"]),
        )
    ]
    return visit.paginate(rows)


def _list_decisions(document: Json) -> Iterator[Json]:
    report = unwrap_context(document)
    negative = report["negativeMatches"]
    # A bean that lacks a component is turned on by whatever turns on that component.
    indirect: dict[str, list[str]] = {}
    for provider in document["subjects"].values():
        for provided in provider["provides"]:
            indirect.setdefault(f"on_component({provided})", []).extend(provider["remedies"])
    for name, subject in document["subjects"].items():
        owner = subject["autoConfiguration"]
        is_on = name not in negative
        reasons = report["positiveMatches"].get(name, []) if is_on else negative[name]["notMatched"]
        if subject["blockedBy"] in negative:
            reasons = [*reasons, *negative[subject["blockedBy"]]["notMatched"]]
        if owner is None and not reasons:
            continue  # a plain component
        changes = subject["remedies"] or [
            remedy for reason in reasons for remedy in indirect.get(reason["condition"], ())
        ]
        remedies = [change[:1].upper() + change[1:] for change in dict.fromkeys(changes)]
        if is_on:
            remedies = [f"Add `{name}` to `app.autoconfigure.exclude`"] if name == owner and name not in _CORE else []
            remedies[:0] = filter(None, (_advise_against(reason["condition"], reason["message"]) for reason in reasons))
        yield {
            "name": name,
            "on": is_on,
            "own": owner is None,
            "parent": None if owner == name else owner,
            "description": subject["description"].replace("``", "`"),
            "resource": subject["resource"],
            "provides": subject["provides"],
            "reasons": reasons,
            "remedies": remedies,
        }


def _advise_against(condition: str, message: str) -> str:
    """Return the change after which a condition no longer matches; empty if none is known."""
    if match := re.fullmatch(r"on_property\(([^=]+)(=.*)?\)", condition):
        if match[2]:
            return f"Set `{match[1]}` to another value"
        is_switch = re.search(r"(which is enough|found '?(true|on|yes|1)'?)$", message, re.IGNORECASE)
        return f"Set `{match[1]}` to `false`" if is_switch else f"Remove `{match[1]}`"
    if match := re.fullmatch(r"on_missing_component\((.+)\)", condition):
        return f"Define your own `{match[1]}`"
    return ""


def _list_undecided(document: Json) -> Iterator[Json]:
    """Yield the auto-configurations whose conditions were never evaluated."""

    def describe(name: str, reason: str, remedy: str) -> Json:
        explanation = {"description": "", "reasons": [{"condition": "", "message": reason}], "remedies": [remedy]}
        return {"name": name, "on": False, "own": False, "parent": None, "resource": "", "provides": [], **explanation}

    for name in unwrap_context(document)["exclusions"]:
        yield describe(name, "It is excluded", f"Remove `{name}` from `app.autoconfigure.exclude`")
    for name in document["disabled"]:
        yield describe(name, "Auto-configuration is turned off", "Set `app.autoconfigure.enabled` to `true`")
    for name, missing in document["notInstalled"].items():
        yield describe(name, f"{missing['starter']} is not installed", f"Run `{missing['command']}`")


async def describe_configuration(visit: Visit) -> Json:
    """Return the settings that a source sets. A search also finds those that have their default."""
    if (document := await visit.read("env", by=["key"])) is None:
        return {}
    has_defaults = visit.get("show") == "all" or visit.get("search")
    rows = [
        {"key": key, **values[0], "overrides": values[1:]}
        for key, values in document["properties"].items()
        if (has_defaults or not values[0]["default"])
        and (visit.get("show") != "overriding" or any(not value["default"] for value in values[1:]))
        and visit.matches(key, format_value(values[0]["value"]), *(value["origin"] for value in values))
    ]
    rows.sort(key=lambda row: row["default"])
    return {**visit.paginate(rows), "showsValues": document["showsValues"]}


async def describe_routes(visit: Visit) -> Json:
    """Return a row for each method of each route, the user's own first."""
    if (document := await visit.read("mappings")) is None:
        return {}
    rows = [
        {
            "method": method,
            "path": route["details"]["requestMappingConditions"]["patterns"][0],
            "handler": route["handler"],
            "own": route["own"],
            "callers": _describe_callers(access),
        }
        for route in unwrap_context(document)["mappings"]["dispatcherHandlers"]["webHandler"]
        for method, access in route["access"].items()
        if _is_shown(visit, route)
    ]
    rows.sort(key=lambda row: (not row["own"], row["path"]))
    return visit.paginate(
        [row for row in rows if visit.matches(row["method"], row["path"], row["handler"], row["callers"])]
    )


def _describe_callers(access: Json) -> str:
    needs = [f"role {access['role']}"] if access["role"] else []
    needs += [f"group {' or '.join(alternatives)}" for alternatives in access["groups"]]
    return ", and ".join(needs) or ("any logged-in user" if access["login"] else "anyone")
