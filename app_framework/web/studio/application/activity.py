"""The content of the pages about what is going on: tasks, messages and logs."""

from __future__ import annotations

from app_framework.boot.actuator.logs import LIMIT_MAX
from app_framework.web.studio.application.visit import Json, Visit


async def describe_tasks(visit: Visit) -> Json:
    """Return the scheduled tasks and the background tasks, those with failures first."""
    scheduled = await visit.read("scheduledtasks")
    running = await visit.read("tasks")
    timed = [{"name": task["runnable"]["target"], **task} for tasks in (scheduled or {}).values() for task in tasks]

    def select(tasks: list[Json]) -> list[Json]:
        found = (task for task in tasks if visit.matches(task["name"]))
        return sorted(found, key=lambda task: (not task["failures"], task["name"]))

    return {"scheduled": scheduled and select(timed), "background": running and select(running["background"])}


async def describe_messages(visit: Visit) -> Json:
    """Return the backlogs, and the dead letters after the id in `after`."""
    if not visit.has_built_in("messages"):
        return {}
    if (document := await visit.read("messages", after=[visit.get("after") or "0"])) is None:
        return {}
    return {**document, "readOnly": visit.find_refusal("POST", "messages")}


async def describe_logs(visit: Visit) -> Json:
    """Return the latest lines that match the filters, and the loggers."""
    filters = {name: [visit.get(name)] for name in ("level", "requestId", "search", "limit") if visit.get(name)}
    return {
        "log": await visit.read("logs", **filters) if visit.has_built_in("logs") else None,
        "limitMax": LIMIT_MAX,
        "loggers": await visit.read("loggers"),
        "readOnly": visit.find_refusal("POST", "loggers", "ROOT"),
    }
