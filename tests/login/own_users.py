"""A node whose users are in its configuration."""

from __future__ import annotations

from pathlib import Path

from app_framework.database.autoconfigure import DatabaseAutoConfiguration
from app_framework.login.autoconfigure import LoginAutoConfiguration
from app_framework.olap.autoconfigure import OlapAutoConfiguration
from app_framework.security.autoconfigure import SecurityAutoConfiguration
from app_framework.studio.autoconfigure import StudioAutoConfiguration
from app_framework.testing import ContextRunner
from app_framework.web.autoconfigure import WebAutoConfiguration

AUTO = [
    WebAutoConfiguration,
    StudioAutoConfiguration,
    OlapAutoConfiguration,
    DatabaseAutoConfiguration,
    SecurityAutoConfiguration,
    LoginAutoConfiguration,
]
MODEL = """
database: {path: ":memory:", tables: {sales: {columns: {item: text}}}}
schemas: {Till: {base: sales, cubes: {till: {dimensions: {Item: [item]}, measures: {sold: {count: "*"}}}}}}
security:
  users:
    ana: {password: ana-pass-1234, roles: reader, groups: sales}
    ben: {password: ben-pass-1234, roles: admin}
"""
BROWSER = {"user-agent": "Mozilla/5.0 (X11; Linux x86_64) Chrome/131.0 Safari/537.36", "accept": "text/html,*/*"}


def runner(folder: Path, **properties: object) -> ContextRunner:
    return ContextRunner(AUTO).yaml(MODEL).properties({"server.port": 0, "app.data-dir": str(folder), **properties})
