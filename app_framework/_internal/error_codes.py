"""The codes of errors, with the status that stands for each in HTTP and in the service API of NATS."""

from __future__ import annotations

from collections.abc import Mapping

CODES: Mapping[str, tuple[int, str]] = {
    "INVALID_REQUEST": (400, "Bad request"),
    "INVALID_QUERY": (400, "Invalid query"),
    "UNKNOWN_MEASURE": (400, "There is no such measure"),
    "UNKNOWN_LEVEL": (400, "There is no such level"),
    "UNKNOWN_BRANCH": (400, "There is no such branch"),
    "INVALID_ROWS": (400, "Invalid rows"),
    "INVALID_MODEL": (400, "Invalid model"),
    "UNAUTHENTICATED": (401, "Authentication required"),
    "FORBIDDEN": (403, "Forbidden"),
    "NOT_FOUND": (404, "Not found"),
    "UNKNOWN_CUBE": (404, "There is no such cube"),
    "UNKNOWN_TABLE": (404, "There is no such table"),
    "METHOD_NOT_ALLOWED": (405, "Method not allowed"),
    "NOT_ACCEPTABLE": (406, "Not acceptable"),
    "CONFLICT": (409, "The state has changed"),
    "CONCURRENCY": (409, "Someone else changed it first"),
    "ALREADY_EXISTS": (409, "Already exists"),
    "NO_OWNER": (409, "No node owns these rows"),
    "UNKNOWN_VERSION": (410, "That version is gone"),
    "CURSOR_EXPIRED": (410, "Begin again with the first page"),
    "TOO_LARGE": (413, "Too large"),
    "UNSUPPORTED_MEDIA_TYPE": (415, "Unsupported media type"),
    "WRONG_NODE": (421, "Another node answers this"),
    "OVERLOADED": (429, "Too many requests"),
    "INTERNAL": (500, "Internal server error"),
    "SERVICE_UNAVAILABLE": (503, "Service unavailable"),
    "NO_QUORUM": (503, "No majority"),
    "NOT_LEADER": (503, "This node is not the leader"),
    "UNSTABLE": (503, "The cluster is changing"),
    "UNAVAILABLE": (503, "Service unavailable"),
    "MAYBE_WRITTEN": (503, "The write may count"),
    "PARTLY_WRITTEN": (503, "Only some nodes have the change"),
    "TIMEOUT": (504, "Timeout"),
}
"""Status and title by code. Codes never change their meaning. Titles are texts for people."""
