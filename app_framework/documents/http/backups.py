"""The route that backs up a document database. Nodes without a replica forward it."""

from __future__ import annotations

from fastapi import APIRouter
from starlette.responses import Response

from app_framework.backup.http.routes import BINARY, BackupRequest, Backups, send_backup
from app_framework.documents.http.replica_routes import AnyMemberRoute
from app_framework.documents.http.requests import Name
from app_framework.web.api_docs.openapi import BINARY as FILE, answers
from app_framework.web.content.request_body import JsonBody

router = APIRouter(tags=["backups"], route_class=AnyMemberRoute)


@router.post("/backups/databases/{database}")
@answers(None, "UNAVAILABLE", formats={BINARY: FILE})
async def back_up_database(database: Name, body: JsonBody[BackupRequest], backups: Backups) -> Response:
    """Back up a document database. With the position of the backup before, the file has only what has changed since."""
    return await send_backup(backups, "databases", database, body)
