"""A project's own `env.py` migrates the configured database, or is refused before it changes another one."""

from __future__ import annotations

import asyncio
import io
import logging
import textwrap
from argparse import Namespace
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest
import sqlalchemy as sa
from alembic import command
from alembic.config import Config

from app_framework.sql import MigrationError, Migrations
from app_framework.sql.database import DatabaseSettings, SqlDatabase, read_address
from app_framework.testing import fresh_database
from tests.sql.mariadb import create_database

MIGRATION = """
from alembic import op
revision, down_revision = "first", None
def upgrade(): op.execute("CREATE TABLE notes (id int)")
def downgrade(): op.drop_table("notes")
"""
PREAMBLE = """
import contextlib, sys, sqlalchemy as sa
from concurrent.futures import ThreadPoolExecutor
from alembic import context
GIVEN = context.config.get_main_option("sqlalchemy.url")
def migrate(address, first="SELECT 1", **options):
    with sa.create_engine(address, poolclass=sa.NullPool).begin() as connection:
        connection.exec_driver_sql(first)
        context.configure(connection=connection, **options)
        context.run_migrations()
def send(address, statement):
    with sa.create_engine(address, poolclass=sa.NullPool).begin() as connection:
        connection.exec_driver_sql(statement)
def in_thread(*call):
    with ThreadPoolExecutor() as pool:
        pool.submit(*call).result()
"""


@dataclass
class Project:
    folder: Path
    own: str
    other: str

    def write(self, script: str = "", template: str = "generic") -> None:
        if not self.folder.exists():
            settings = Config(self.folder.parent / "alembic.ini", stdout=io.StringIO(), cmd_opts=Namespace(quiet=True))
            command.init(settings, str(self.folder), template)
            (self.folder / "versions" / "first.py").write_text(MIGRATION)
        if script:
            (self.folder / "env.py").write_text(f"OTHER = {self.other!r}{PREAMBLE}{textwrap.dedent(script)}")

    def call(self, method: str, *arguments: str, address: str = "") -> Any:
        async def run() -> Any:
            database = SqlDatabase(DatabaseSettings("sql", read_address(address or self.own)))
            try:
                return await getattr(Migrations(database, self.folder), method)(*arguments)
            finally:
                await database.close()

        return asyncio.run(run())


def has_notes(address: str) -> bool:
    return sa.inspect(sa.create_engine(address, poolclass=sa.NullPool)).has_table("notes")


@pytest.fixture(params=["sqlite", pytest.param("postgresql", marks=pytest.mark.slow)])
def project(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[Project]:
    if request.param == "sqlite":
        yield Project(tmp_path / "migrations", f"sqlite:///{tmp_path}/own.db", f"sqlite:///{tmp_path}/other.db")
        return
    server = request.getfixturevalue("server")
    with fresh_database(server) as own, fresh_database(server) as other:
        yield Project(tmp_path / "migrations", own, other)


@pytest.mark.slow
@pytest.mark.parametrize("template", ["generic", "async"])
def test_the_templates_of_alembic_work_and_leave_logging_alone(project: Project, template: str) -> None:
    project.write(template=template)
    handlers = list(logging.getLogger().handlers)
    for address in (project.own, project.own.replace("+psycopg", "+asyncpg")):
        assert "CREATE TABLE notes" in project.call("statements", address=address)
        assert project.call("upgrade", address=address) == ["first"]
        assert has_notes(project.own)
        project.call("downgrade", "base", address=address)
        assert not has_notes(project.own)
    assert logging.getLogger().handlers == handlers


@pytest.mark.slow
def test_scripts_that_change_only_the_configured_database_run(project: Project) -> None:
    for script in (
        "migrate(GIVEN.replace('/own.db', '/migrations/../own.db'))",
        "send(OTHER, 'SELECT 1'); migrate(GIVEN)",
        "in_thread(migrate, GIVEN)",
        "migrate(GIVEN, version_table='history')",
        "assert context.config.config_file_name and not context.get_x_argument(); migrate(GIVEN)",
    ):
        project.write(script)
        assert (project.call("upgrade"), project.call("missing"), has_notes(project.own)) == (["first"], [], True)
        project.call("downgrade", "-1")
        assert not has_notes(project.own)


def test_another_database_is_never_changed(project: Project) -> None:
    project.write()
    project.call("upgrade")
    project.call("upgrade", address=project.other)
    for script in (
        "migrate(OTHER)",
        "in_thread(migrate, OTHER)",
        "send(OTHER, 'DROP TABLE notes')",
        "send(OTHER, 'SELECT 1; DROP TABLE notes')",
        "in_thread(send, OTHER, 'DROP TABLE notes')",
        "with contextlib.suppress(Exception): migrate(OTHER)",
    ):
        project.write(script)
        with pytest.raises(MigrationError, match=r"would change \S+, but sql\.url is \S+"):
            project.call("downgrade", "base")
        assert has_notes(project.other), script


@pytest.mark.slow
def test_a_script_that_migrates_nothing_reports_no_success(project: Project) -> None:
    for script in ("pass", "sys.exit(0)", "context.configure(url=GIVEN, as_sql=True); context.run_migrations()"):
        project.write(script)
        with pytest.raises(MigrationError, match=r"env\.py has"):
            project.call("upgrade")
    project.write("migrate(GIVEN)")
    project.call("upgrade")
    project.write("pass")
    with pytest.raises(MigrationError, match="without migrating"):
        project.call("downgrade", "base")


@pytest.mark.slow
@pytest.mark.parametrize("project", ["postgresql"], indirect=True)
def test_another_schema_has_to_be_named(project: Project) -> None:
    project.write("migrate(GIVEN, 'CREATE SCHEMA shop; SET search_path = shop')")
    with pytest.raises(MigrationError, match=r"the schema shop, but sql\.url uses public"):
        project.call("upgrade")
    project.write("migrate(GIVEN, 'CREATE SCHEMA IF NOT EXISTS a; SET search_path = a', version_table_schema='a')")
    assert (project.call("upgrade"), project.call("missing")) == (["first"], [])
    project.write(f"migrate({project.own!r}, version_table_schema='public')")
    with pytest.raises(MigrationError, match=r"the schema public, but sql\.url uses a"):
        project.call("downgrade", "base", address=f"{project.own}&options=-csearch_path%3Da")


@pytest.mark.slow
def test_versions_are_found_without_the_script(project: Project) -> None:
    project.write()
    (project.folder / "env.py").unlink()
    assert project.call("upgrade") == ["first"]


@pytest.mark.slow
@pytest.mark.parametrize("template", ["generic", "async"])
def test_the_templates_work_on_mariadb_with_an_async_driver(mariadb_server: str, tmp_path: Path, template: str) -> None:
    project = Project(tmp_path / "migrations", create_database(mariadb_server), create_database(mariadb_server))
    project.write(template=template)
    assert project.call("upgrade", address=project.own.replace("+pymysql", "+asyncmy")) == ["first"]
    assert has_notes(project.own)
