"""Pages of the Studio for document databases.

| page | shows |
| --- | --- |
| `/studio/databases` | all databases of the cluster, and where they live |
| `/studio/databases/{database}` | documents by collection |
| `/studio/databases/{database}/docs/{id}` | one document with an editor, and its revisions |
| `/studio/databases/{database}/conflicts` | the open conflicts of a database |
| `/studio/databases/{database}/tasks` | the ongoing tasks of a database |
| `/studio/databases/{database}/conflicts/{id}` | the versions of one document side by side, and a draft |
| `/studio/conflicts`, `/studio/replication` | conflicts and links of all databases of this node |
"""

from __future__ import annotations

import asyncio
import re
from collections.abc import Callable, Sequence
from difflib import SequenceMatcher
from pathlib import Path
from typing import Annotated, Any

from fastapi import APIRouter, Query
from starlette.requests import Request
from starlette.responses import Response

from app_framework.boot import ApplicationContext
from app_framework.cluster.http.forwarder import FORWARDED_BY
from app_framework.cluster.service import ClusterService
from app_framework.documents.database import DocumentDatabase
from app_framework.documents.databases import DocumentDatabases
from app_framework.documents.errors import UnknownDatabaseError
from app_framework.documents.http.conflicts import (
    ShownConflict,
    conflict_entry,
    conflict_of,
    revision_entry,
    revisions_of,
)
from app_framework.documents.http.databases import describe_database
from app_framework.documents.http.replica_routes import Handler, ReplicaRoute
from app_framework.documents.http.requests import Databases, Id, Name
from app_framework.documents.model.versions import Version
from app_framework.documents.placement.record import DatabaseRecord
from app_framework.documents.storage.database_file import StoredDocument
from app_framework.documents.storage.document import document_text, time_text
from app_framework.documents.storage.listing import list_documents
from app_framework.documents.tasks.ongoing_task import OngoingTasks
from app_framework.documents.tasks.runner import DatabaseTasks
from app_framework.web.access import AccessCheck, access_of
from app_framework.web.autowired import Autowired
from app_framework.web.content.encoding import json_text
from app_framework.web.errors import NoReplicaRespondsError
from app_framework.web.pages import json_page, render_page
from app_framework.web.studio.frame import describe_node
from app_framework.web.studio.routes import Format

TEMPLATES = Path(__file__).parent / "templates"
PAGE_DOCUMENTS = 50
PAGE_CONFLICTS = 100
REVISIONS_SHOWN = 20
TASK_KINDS = {
    "backup": "backup",
    "etl": "table",
    "replication": "external replication",
    "subscription": "subscription",
}
"""The kinds of tasks as the page names them."""
EDITED_CHARS_MAX = 1 << 20
"""The largest document that the page shows in its editor."""


class StudioRoute(ReplicaRoute):
    """A page about the documents of a database. If no node has them now, the page says why."""

    def handler(self, handle: Handler) -> Handler:
        """Return the handler of a request."""
        respond = super().handler(handle)

        async def shown(request: Request) -> Response:
            try:
                return await respond(request)
            except (NoReplicaRespondsError, UnknownDatabaseError) as error:
                if request.query_params.get("format") == "json" or FORWARDED_BY in request.headers:
                    raise
                if isinstance(error, UnknownDatabaseError):
                    access_of(request).limit_suggestions(error, "GET", f"/databases/{error.name}")
                members = error.members if isinstance(error, NoReplicaRespondsError) else {}
                page = render_page(
                    TEMPLATES / "unavailable.html",
                    node={"ready": True, "reasons": []},
                    database=request.path_params["database"],
                    reason=str(error),
                    members=members,
                )
                page.status_code = 503 if members else 404
                return page

        return shown


def databases_pages(context: ApplicationContext, find: Callable[[], ClusterService]) -> APIRouter:
    """Return the routes of the pages.

    Args:
        context: the running application.
        find: returns the membership service.
    """
    router = APIRouter(include_in_schema=False)
    _add_lists(router, context, find)
    pages = APIRouter(include_in_schema=False, route_class=StudioRoute)
    _add_documents(pages, context)
    _add_conflicts(pages, context)
    _add_tasks(pages, context)
    router.routes.extend(pages.routes)
    return router


def _add_lists(router: APIRouter, context: ApplicationContext, find: Callable[[], ClusterService]) -> None:
    @router.get("/studio/databases")
    async def show_databases(request: Request, databases: Databases, form: Format = "html") -> Response:
        """Return the databases of the cluster."""
        view = find().view()
        access = access_of(request)
        nodes = {node.id: node for node in view.nodes}
        listed = []
        for record in await visible(databases, access):
            topology = record.as_topology({}, {name: node.tag for name, node in nodes.items()})
            members = [{**member, "active": _is_active(nodes, str(member["node"]))} for member in _list_nodes(topology)]
            others = [name for name, node in nodes.items() if record.member(name) is None and node.type != "witness"]
            listed.append({**describe_database(record, databases), "nodes": members, "others": others})
        if form == "json":
            return json_page({**describe_node(context), "databases": listed})
        return render_page(
            TEMPLATES / "databases.html",
            node=describe_node(context),
            here=databases.node,
            databases=listed,
            copies_max=max(1, len([node for node in view.nodes if node.type != "witness"])),
            can_decide=not view.enabled or view.has_quorum,
            may_change=access.may("POST", "/databases"),
        )

    @router.get("/studio/conflicts")
    async def show_all_conflicts(request: Request, databases: Databases, form: Format = "html") -> Response:
        """Return the number of open conflicts of each database."""
        listed = []
        for record in await visible(databases, access_of(request)):
            count = None
            if record.name in databases:
                count = len(databases[record.name].file.conflicted(limit=PAGE_CONFLICTS + 1, is_open=True))
            listed.append(
                {"name": record.name, "conflicts": count, "members": [member.node for member in record.members]}
            )
        if form == "json":
            return json_page({**describe_node(context), "databases": listed})
        return render_page(
            TEMPLATES / "conflicts.html",
            node=describe_node(context),
            here=databases.node,
            databases=listed,
            most=PAGE_CONFLICTS,
            may_change=access_of(request).may("POST", "/databases"),
        )

    @router.get("/studio/replication")
    async def show_replication(request: Request, databases: Databases, form: Format = "html") -> Response:
        """Return from which nodes the databases of this node get changes, and how far they are behind."""
        nodes = {node.id: node for node in find().view().nodes}
        listed = [
            {
                "name": record.name,
                "position": databases[record.name].file.end,
                "members": [
                    {"node": member.node, "state": member.state, "reason": member.reason} for member in record.members
                ],
                "links": _links(databases, record.name, nodes),
            }
            for record in await visible(databases, access_of(request))
            if record.name in databases
        ]
        if form == "json":
            return json_page({**describe_node(context), "databases": listed})
        urls = {name: node.url for name, node in nodes.items()}
        return render_page(
            TEMPLATES / "replication.html",
            node=describe_node(context),
            here=databases.node,
            databases=listed,
            urls=urls,
            may_change=access_of(request).may("POST", "/databases"),
        )


def _add_documents(router: APIRouter, context: ApplicationContext) -> None:
    @router.get("/studio/databases/{database}")
    async def show_documents(
        database: Name,
        request: Request,
        databases: Databases,
        collection: Annotated[str, Query(max_length=512)] = "",
        prefix: Annotated[str, Query(max_length=512)] = "",
        after: Annotated[str, Query(max_length=512)] = "",
        form: Format = "html",
    ) -> Response:
        """Return the documents of a collection, or of all, in the order of their ids."""
        found = databases[database]
        listed = await asyncio.to_thread(
            list_documents, found.file, collection=collection, prefix=prefix, after=after, limit=PAGE_DOCUMENTS + 1
        )
        shown = listed[:PAGE_DOCUMENTS]
        content: dict[str, Any] = {
            "database": database,
            "node": databases.node,
            "collections": dict(found.file.counts()),
            "conflicts": len(found.file.conflicted(limit=PAGE_CONFLICTS + 1, is_open=True)),
            "collection": collection,
            "prefix": prefix,
            "documents": [
                {
                    "id": document.id,
                    "collection": document.collection,
                    "lastModified": time_text(document.modified_ms),
                    "changeVector": document.vector,
                    "beginning": document.beginning
                    if len(document.beginning) == document.chars
                    else f"{document.beginning}…",
                }
                for document in shown
            ],
            "next": shown[-1].id if len(listed) > len(shown) else None,
        }
        if form == "json":
            return json_page(content)
        del content["node"], content["database"]
        return render_page(
            TEMPLATES / "documents.html", node=describe_node(context), **_describe_database(request, found), **content
        )

    @router.get("/studio/databases/{database}/new")
    async def show_new(
        database: Name,
        request: Request,
        databases: Databases,
        id_: Annotated[str, Query(alias="id", max_length=512)] = "",
    ) -> Response:
        """Return an editor with an empty document."""
        return render_page(
            TEMPLATES / "document.html",
            node=describe_node(context),
            **_describe_database(request, databases[database]),
            id=id_,
            is_new=True,
            text='{\n  "Name": ""\n}',
            vector="",
            modified="",
            revisions=[],
            is_too_large=False,
        )

    @router.get("/studio/databases/{database}/docs/{id:path}")
    async def show_document(
        database: Name, id_: Id, request: Request, databases: Databases, form: Format = "html"
    ) -> Response:
        """Return a document with an editor, and its revisions."""
        found = databases[database]
        stored = found.read(id_)
        if stored is not None and stored.resolution.version is None:
            return await _render_conflict_page(context, request, found, id_, form)
        revisions = await asyncio.to_thread(revisions_of, found, id_, REVISIONS_SHOWN + 1)
        revisions, has_older = revisions[:REVISIONS_SHOWN], len(revisions) > REVISIONS_SHOWN
        version = stored.resolution.version if stored is not None else None
        if version is None or version.body is None:
            if not revisions:
                found.load(id_)  # raises the error for an unknown document
            version = None
        if form == "json":
            return json_page({
                "database": database,
                "node": databases.node,
                "id": id_,
                "document": json_text(document_text(id_, version)) if version else None,
                "revisions": [revision_entry(revision) for revision in revisions],
            })  # fmt: skip
        text = document_text(id_, version) if version else "{}"
        is_too_large = len(text) > EDITED_CHARS_MAX
        return render_page(
            TEMPLATES / "document.html",
            node=describe_node(context),
            **_describe_database(request, found),
            id=id_,
            is_new=version is None,
            text="" if is_too_large else await asyncio.to_thread(indented, text),
            vector=str(version.vector) if version else "",
            modified=time_text(version.modified_ms) if version else "",
            revisions=[_describe_revision(revision.version, revision.reason) for revision in revisions],
            has_older=has_older,
            is_too_large=is_too_large,
        )


def _add_tasks(router: APIRouter, context: ApplicationContext) -> None:
    @router.get("/studio/databases/{database}/tasks")
    async def show_tasks(
        database: Name,
        request: Request,
        databases: Databases,
        ongoing: Autowired[OngoingTasks],
        tasks: Autowired[DatabaseTasks],
        form: Format = "html",
    ) -> Response:
        """Return the ongoing tasks of a database, with a form for administrators."""
        found = databases[database]
        listed = [task.as_answer() for task in await ongoing.of(database)]
        if form == "json":
            return json_page({"database": database, "node": databases.node, "tasks": listed})
        records = {record.name: record for record in tasks.records(database)}
        shown = []
        for task in listed:
            record = records.get(str(task["name"])) if task["kind"] in ("replication", "etl") else None
            is_webhook = record is not None and "webhook" in record.document
            kind = "webhook" if is_webhook else TASK_KINDS[str(task["kind"])]
            refused = tasks.refused(database, record.name) if record is not None else 0
            shown.append({**task, "shown_kind": kind, "may_delete": record is not None, "refused": refused})
        return render_page(
            TEMPLATES / "database_tasks.html",
            node=describe_node(context),
            **_describe_database(request, found),
            tasks=shown,
            collections=list(found.file.counts()),
            may_change=access_of(request).may("PUT", f"/databases/{database}/tasks/name"),
        )


def _add_conflicts(router: APIRouter, context: ApplicationContext) -> None:
    @router.get("/studio/databases/{database}/conflicts")
    async def show_conflicts(
        database: Name,
        request: Request,
        databases: Databases,
        after: Annotated[str, Query(max_length=512)] = "",
        form: Format = "html",
    ) -> Response:
        """Return the documents of a database with an open conflict."""
        found = databases[database]
        ids = found.file.conflicted(after=after, limit=PAGE_CONFLICTS + 1, is_open=True)
        rows = []
        for id_ in ids[:PAGE_CONFLICTS]:
            stored = found.read(id_)
            if stored is not None and stored.resolution.version is None:
                newest = max(version.modified_ms for version in stored.versions)
                row = {"id": id_, "versions": len(stored.versions), "lastModified": time_text(newest)}
                rows.append({**row, "reason": stored.resolution.reason})
        content = {"conflicts": rows, "next": ids[PAGE_CONFLICTS - 1] if len(ids) > PAGE_CONFLICTS else None}
        if form == "json":
            return json_page({"database": database, "node": databases.node, **content})
        return render_page(
            TEMPLATES / "database_conflicts.html",
            node=describe_node(context),
            **_describe_database(request, found),
            **content,
        )

    @router.get("/studio/databases/{database}/conflicts/{id:path}")
    async def show_conflict(
        database: Name, id_: Id, request: Request, databases: Databases, form: Format = "html"
    ) -> Response:
        """Return the versions of a document side by side, with a merged draft."""
        return await _render_conflict_page(context, request, databases[database], id_, form)


async def _render_conflict_page(
    context: ApplicationContext, request: Request, database: DocumentDatabase, id_: str, form: str
) -> Response:
    stored = database.read(id_)
    if stored is None:
        database.load(id_)  # raises the error for an unknown document
    assert stored is not None, "it was loaded"
    if form == "json":
        entry = await asyncio.to_thread(conflict_entry, database, stored)
        return json_page({"database": database.name, "node": database.node, **entry})
    conflict, lines = await asyncio.to_thread(_compare_versions, database, stored)
    is_too_large = sum(len(version.version.body or "") for version in conflict.versions) > EDITED_CHARS_MAX
    return render_page(
        TEMPLATES / "conflict.html",
        node=describe_node(context),
        **_describe_database(request, database),
        id=id_,
        is_open=stored.resolution.version is None,
        reason=stored.resolution.reason,
        versions=[
            {
                "vector": str(version.version.vector),
                "modified": time_text(version.version.modified_ms),
                "node": version.node,
                "is_ancestor": version.is_ancestor,
                "is_deletion": version.version.body is None,
                "text": version.version.body or "",
                "lines": marked_lines,
            }
            for version, marked_lines in zip(conflict.versions, lines, strict=True)
        ],
        draft="" if is_too_large else indented(conflict.merged or "{}"),
        is_too_large=is_too_large,
        vector=str(stored.resolution.vector),
    )


def _compare_versions(
    database: DocumentDatabase, stored: StoredDocument
) -> tuple[ShownConflict, list[list[tuple[str, bool]]]]:
    """Return a conflict, and the lines of each version. Each line is flagged if another version does not have it."""
    conflict = conflict_of(database, stored)
    texts = [version.version.body or "" for version in conflict.versions]
    if sum(map(len, texts)) > EDITED_CHARS_MAX:
        return conflict, [[(f"{len(text):,} characters", False)] for text in texts]
    return conflict, marked([indented(text) for text in texts])


def _describe_database(request: Request, database: DocumentDatabase) -> dict[str, object]:
    """Return what every page about a database shows. `may` decides on the controls for a path below the database."""
    access = access_of(request)
    return {
        "database": database.name,
        "may": lambda method, path: access.may(method, f"/databases/{database.name}/{path}"),
        "shown_by": database.node if FORWARDED_BY in request.headers else "",
        "forwarded_by": request.headers.get(FORWARDED_BY, ""),
    }


def _describe_revision(version: Version, reason: str) -> dict[str, object]:
    text = indented(version.body) if version.body is not None and len(version.body) <= EDITED_CHARS_MAX else ""
    return {
        "vector": str(version.vector),
        "modified": time_text(version.modified_ms),
        "text": text,
        "is_deletion": version.body is None,
        "is_conflicted": reason == "conflicted",
    }


def _links(databases: DocumentDatabases, name: str, nodes: dict[str, Any]) -> list[dict[str, object]]:
    """Return the links of a database. An idle one does not notice by itself that the other node is gone."""
    silent = "the node does not respond, so it may have changes that are not here"
    return [
        {
            "from": link.state.source,
            "position": link.state.position,
            "lag": link.state.lag,
            "documents": link.state.documents,
            "trouble": link.state.failure or ("" if _is_active(nodes, link.state.source) else silent),
        }
        for link in databases.local.links.get(name, {}).values()
    ]


def _list_nodes(topology: dict[str, Any]) -> list[dict[str, object]]:
    return list(topology["nodes"])


def _is_active(nodes: dict[str, Any], name: str) -> bool:
    return name not in nodes or nodes[name].status == "ACTIVE"


async def visible(databases: DocumentDatabases, access: AccessCheck) -> list[DatabaseRecord]:
    """Return the databases that the reader may see, by name."""
    records = await databases.registry.list_records()
    return [record for record in records if access.allows("GET", f"/databases/{record.name}")]


LINES_COMPARED_MAX = 2_000

_PART = re.compile(r'"(?:[^"\\]|\\.)*"|[{}\[\],:]|[^\s{}\[\],:"]+')


def indented(text: str) -> str:
    """Return a JSON text with one value on each line.

    >>> print(indented('{"Name":"Ada","Price":1.10,"Tags":["a",{}]}'))
    {
      "Name": "Ada",
      "Price": 1.10,
      "Tags": [
        "a",
        {}
      ]
    }
    """
    parts: list[str] = []
    depth = 0
    previous = ""
    for found in _PART.finditer(text):
        part = found[0]
        if part in ("}", "]"):
            depth -= 1
            if previous not in ("{", "["):
                parts.append("\n" + "  " * depth)
        elif previous in ("{", "[", ","):
            parts.append("\n" + "  " * depth)
        parts.append(": " if part == ":" else part)
        depth += part in ("{", "[")
        previous = part
    return "".join(parts)


def marked(texts: Sequence[str]) -> list[list[tuple[str, bool]]]:
    """Return the lines of several texts. Each line is flagged if another text does not have it.

    >>> marked([indented('{"Age": 1}'), indented('{"Age": 2}')])[0]
    [('{', False), ('  "Age": 1', True), ('}', False)]
    """
    lines = [text.split("\n") for text in texts]
    if sum(map(len, lines)) > LINES_COMPARED_MAX:
        return [[(line, False) for line in text_lines] for text_lines in lines]
    result = []
    for number, own in enumerate(lines):
        differs = [False] * len(own)
        for other in (*lines[:number], *lines[number + 1 :]):
            common = {
                line
                for block in SequenceMatcher(
                    None, _strip_commas(own), _strip_commas(other), autojunk=False
                ).get_matching_blocks()
                for line in range(block.a, block.a + block.size)
            }
            differs = [before or line not in common for line, before in enumerate(differs)]
        result.append(list(zip(own, differs, strict=True)))
    return result


def _strip_commas(lines: Sequence[str]) -> list[str]:
    """Return lines without the comma at the end. It depends on the next line, so it is not a difference."""
    return [line.removesuffix(",") for line in lines]
