"""A user for each role."""

from __future__ import annotations

USERS = {
    "security.users.ana.password": "reader-1",
    "security.users.ana.roles": ["reader"],
    "security.users.will.password": "writer-1",
    "security.users.will.roles": ["writer"],
    "security.users.ada.password": "admin-1",
    "security.users.ada.roles": ["admin"],
}
ROLES = {"reader": ("ana", "reader-1"), "writer": ("will", "writer-1"), "admin": ("ada", "admin-1")}
