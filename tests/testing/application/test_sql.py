"""`rolled_back`: tests of a running application that leave nothing in its database."""

from __future__ import annotations

from collections.abc import Iterator

import psycopg
import pytest
from sqlalchemy import Engine, event, make_url, text
from sqlalchemy.ext.asyncio import AsyncSession
from sqlalchemy.orm import Session

from app_framework import after_commit, component, scheduled
from app_framework.boot import ApplicationContext
from app_framework.errors import FrameworkError
from app_framework.sql import TransactionError, transaction, transactional
from app_framework.sql.autoconfigure import SqlAutoConfiguration
from app_framework.testing import ContextRunner, fresh_database, postgres, rolled_back


@component
class Notes:
    """Writes with both kinds of sessions."""

    def __init__(self, session: AsyncSession, blocking: Session) -> None:
        self.session, self.blocking = session, blocking
        self.mails = 0

    @transactional
    async def write(self, *, fails: bool = False) -> None:
        await self.session.execute(text("INSERT INTO notes VALUES (1)"))
        await self.mail()
        if fails:
            raise KeyError

    @transactional
    def write_in_thread(self) -> None:
        self.blocking.execute(text("INSERT INTO notes VALUES (1)"))

    @transactional
    async def count(self) -> int:
        return await self.session.scalar(text("SELECT count(*) FROM notes")) or 0

    @after_commit
    async def mail(self) -> None:
        self.mails += 1


@pytest.fixture
def context(tmp_path_factory: pytest.TempPathFactory) -> Iterator[ApplicationContext]:
    address = f"sqlite:///{tmp_path_factory.mktemp('notes')}/notes.db"
    with ContextRunner(auto=[SqlAutoConfiguration], sources=[Notes]).properties({"sql.url": address}).run() as context:
        with context[Engine].begin() as connection:
            connection.execute(text("CREATE TABLE notes (id int)"))
        yield context


@pytest.mark.slow
def test_the_application_commits_and_nothing_remains(context: ApplicationContext) -> None:
    notes = context[Notes]
    with rolled_back(context):
        context.call(notes.write())
        with pytest.raises(KeyError):
            context.call(notes.write(fails=True))
        assert (context.call(notes.count()), notes.mails) == (1, 1)
    assert context.call(notes.count()) == 0


def test_an_application_without_async_is_rolled_back_too(context: ApplicationContext) -> None:
    with rolled_back(context, blocking=True):
        context[Notes].write_in_thread()
        with transaction():
            assert context[Session].scalar(text("SELECT count(*) FROM notes")) == 1
    assert context.call(context[Notes].count()) == 0


def test_one_connection_is_for_one_kind_of_session(context: ApplicationContext) -> None:
    with rolled_back(context), pytest.raises(TransactionError, match=r"fresh_database\(address\)"):
        context[Notes].write_in_thread()


@pytest.mark.slow
def test_scheduled_tasks_must_be_off(tmp_path_factory: pytest.TempPathFactory) -> None:
    class Job:
        @scheduled(every="1h", initial_delay="1h")
        async def run(self) -> None: ...

    address = f"sqlite:///{tmp_path_factory.mktemp('notes')}/notes.db"
    runner = ContextRunner(auto=[SqlAutoConfiguration], sources=[Job]).properties({"sql.url": address})
    refused = pytest.raises(FrameworkError, match=r"Set scheduling\.enabled to false")
    with runner.run() as context, refused, rolled_back(context):
        pass
    with runner.properties({"scheduling.enabled": False}).run() as context, rolled_back(context):
        pass


@pytest.mark.slow
def test_runs_against_a_given_server_share_no_rows_unless_its_database_is_prepared(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    def add_row(address: str) -> int:
        with psycopg.connect(address.replace("+psycopg", "")) as connection:
            connection.execute("CREATE TABLE IF NOT EXISTS runs ()")
            connection.execute("INSERT INTO runs DEFAULT VALUES")
            return len(connection.execute("SELECT 1 FROM runs").fetchall())

    def run_tests() -> int:
        with postgres() as address:
            return add_row(address)

    with postgres() as server, fresh_database(server) as given:
        monkeypatch.setenv("APP_TEST_SQL_URL", given)
        assert [run_tests(), run_tests()] == [1, 1]
        add_row(given)
        assert run_tests() == 2


@pytest.mark.slow
def test_a_given_database_is_used_if_no_other_can_be_reached(monkeypatch: pytest.MonkeyPatch) -> None:
    def refuse_others(_dialect: object, _entry: object, _arguments: object, options: dict[str, object]) -> None:
        """Do as a pooler or a `pg_hba.conf` that lists one database."""
        if options["dbname"] != make_url(given).database:
            raise psycopg.OperationalError("no such database")

    with postgres() as server, fresh_database(server) as given:
        monkeypatch.setenv("APP_TEST_SQL_URL", given)
        event.listen(Engine, "do_connect", refuse_others)
        try:
            with postgres() as address:
                assert address == given
        finally:
            event.remove(Engine, "do_connect", refuse_others)
