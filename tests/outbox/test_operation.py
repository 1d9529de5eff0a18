"""Dead letters, the actuator, `af messages`, and the tables beside the application's migrations."""

import json
import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Annotated

import pytest
import sqlalchemy as sa
from alembic import command
from alembic.config import Config
from click.testing import CliRunner
from pydantic import BaseModel, PlainSerializer, SecretStr

from app_framework import Application, component
from app_framework.cli.program import program
from app_framework.messaging import Messages, message, on_message
from app_framework.outbox import tables
from app_framework.sql import Migrations
from app_framework.sql.database import read_address
from app_framework.sql.migrations.locks import lock_tables
from app_framework.testing import Client, MessageTester, fresh_database
from app_framework.web import WebServer
from tests.outbox.shop import Invoices, OrderPlaced, Orders, create_tables, list_billed, make_runner, metadata, query


@component
class Mails:
    count = 0

    @on_message(durable="mails")
    async def send(self, order: OrderPlaced) -> None:
        self.count += 1


def test_a_dead_letter_holds_back_only_its_key_and_listener(address: str) -> None:
    settings = {"server.enabled": True, "server.port": 0, "management.endpoint.health.show-details": "always"}
    with make_runner(address, Invoices, Mails).properties(settings).run() as context, Client(context) as client:

        def af(*words: object, code: int = 0) -> str:
            done = CliRunner().invoke(program, ["messages", *map(str, words), "--url", context.addresses["http"]])
            assert done.exit_code == code, done.output
            return done.output

        tester, context[Invoices].broken = MessageTester(context), {0, 2}
        for number, customer in enumerate("aabbc"):
            context.call(context[Orders].place(number, customer))
        with pytest.raises(AssertionError, match="no tax rate"):
            tester.wait_until_delivered()
        assert (list_billed(address), context[Mails].count) == ([4], 5)
        first, second = json.loads(af("--output", "json"))["dead"]
        assert [each.attempt for each in context[Invoices].attempts if each.id == first["event"]] == [1, 2, 3]
        assert "KeyError: 'no tax rate'" in af()
        assert json.loads(af("show", first["id"]))["payload"] == '{"number":0,"customer":"a"}'
        health = client.get("/actuator/health").json()["components"]["messages"]["details"]
        assert (health["waiting"], health["dead"], health["oldestAgeSeconds"] > 0) == (2, 2, True)
        assert client.get("/actuator/metrics/messages.oldest.age").json()["measurements"][0]["value"] > 0
        for body in ({}, [], {"retry": True}, {"retry": 10**30}, {"retry": 1, "discard": 1}, {"retry": None}):
            assert client.post("/actuator/messages", json=body).status_code == 400
        assert "Did you mean: invoices" in af("retry", "invoces", code=1)

        context[Invoices].broken.clear()
        assert af("discard", second["id"]) == "Discarded 1 event.\n"
        af("discard", second["id"], code=1)
        tester.wait_until_delivered(allow_failures=True)
        assert af("retry", "invoices") == "Retrying 1 event.\n"
        tester.wait_until_delivered()
    assert list_billed(address) == [4, 3, 0, 1]


@pytest.mark.slow
def test_invalid_payloads_are_dead_at_once_and_renamed_listeners_are_reported(
    address: str, caplog: pytest.LogCaptureFixture
) -> None:
    payloads = [b"", b"\xff\0", b"[" * 9999, b'{"number": "x"}', b'{"number": 7}']
    with make_runner(address, Invoices).run() as context:
        for number, payload in [*enumerate(payloads)] * 2:
            context.call(context[Messages].accept(f"\0{number}", "orders.placed", payload))
        MessageTester(context).wait_until_delivered(allow_failures=True)
    assert list_billed(address) == [7]
    with make_runner(address, Mails).run() as context, Client(context) as client:
        assert "4 events wait for 'invoices'" in caplog.text
        assert [each["attempts"] for each in client.get("/actuator/messages").json()["dead"]] == [1] * 4
        assert client.post("/actuator/messages", json={"discard": "invoices"}).json() == {"discarded": 4}


@pytest.mark.slow
@pytest.mark.parametrize("path", ["/**", "/actuator/**", "/actuator/*", "/actuator/messages/**"])
def test_no_wildcard_opens_the_endpoint_and_nothing_opens_it_to_restricted_users(sqlite: str, path: str) -> None:
    settings = f"""
        database.tables.sales.columns: {{region: varchar}}
        schemas:
          Shop:
            base: sales
            cubes: {{sales: {{auto: true}}}}
        security:
          tokens:
            admin: {{token: {"a" * 40}, roles: [admin]}}
            writer: {{token: {"w" * 40}, roles: [writer], groups: [all]}}
            restricted: {{token: {"r" * 40}, roles: [writer], groups: [some]}}
          access-rules: [{{path: "{path}", methods: [GET, POST], role: reader, for: node}}]
          cube-rules: [{{cube: sales, groups: [all]}}, {{cube: sales, groups: [some], where: {{region: [EU]}}}}]
    """
    with make_runner(sqlite, Invoices).yaml(settings).run() as context, Client(context) as client:
        for letter, is_allowed in (("a", True), ("w", "messages" in path), ("r", False)):
            headers = {"Authorization": f"Bearer {letter * 40}"}
            answers = [client.get(f"/actuator/messages{rest}", headers=headers) for rest in ("", "/", "/1")]
            answers.append(client.post("/actuator/messages", json={"retry": 1}, headers=headers))
            assert [each.status_code for each in answers] == ([200, 200, 404, 404] if is_allowed else [403] * 4)


@pytest.mark.slow
@pytest.mark.parametrize("has_environment", [False, True])
def test_migrations_leave_the_tables_alone(address: str, tmp_path: Path, has_environment: bool) -> None:
    folder = tmp_path / "migrations"
    if has_environment:
        command.init(Config(tmp_path / "alembic.ini"), str(folder))
        script = folder / "env.py"
        script.write_text(
            script.read_text().replace(
                "target_metadata = None", "from tests.outbox.shop import metadata as target_metadata"
            )
        )
    settings = {"sql.migrations": str(folder), "sql.migrate": "never"}
    with make_runner(address, Invoices, metadata).properties(settings).run() as context:
        context.call(context[Migrations].check())
        query(address, "DROP TABLE invoices")
        written = context.call(context[Migrations].create("invoices")).read_text()
    assert "create_table" in written
    assert "af_" not in written


@pytest.mark.slow
def test_the_tables_come_with_the_first_listener_and_are_upgraded_once(
    sqlite: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    with make_runner(sqlite).run() as context:
        context.call(context[Orders].place(1))
    assert query(sqlite, "SELECT name FROM sqlite_master WHERE name LIKE 'af%'") == []
    later = [lambda connection: connection.exec_driver_sql("ALTER TABLE af_deliveries ADD COLUMN added TEXT")]
    for upgrades in ([], later, later, []):
        monkeypatch.setattr(tables, "UPGRADES", upgrades)
        with Application("shop", sources=[Invoices]).open(properties={"sql.url": sqlite}) as shop:
            shop[Messages].publish(OrderPlaced(number=1))
    assert query(sqlite, "SELECT added FROM af_deliveries") == [None] * 4


@pytest.mark.slow
def test_a_worker_starts_while_another_process_migrates(server: str) -> None:
    with fresh_database(server) as address:
        runner = make_runner(create_tables(address), Invoices)
        with runner.run():
            pass

        def work() -> None:
            with runner.run() as shop:
                shop.call(shop[Orders].place(1))
                MessageTester(shop).wait_until_delivered()

        engine = sa.create_engine(read_address(address), poolclass=sa.NullPool)
        with ThreadPoolExecutor(1) as pool, engine.connect() as migrating, lock_tables(migrating, threading.Event()):
            pool.submit(work).result(60)
        assert list_billed(address) == [1]


@pytest.mark.slow
def test_a_dead_letter_shows_no_secret(sqlite: str, caplog: pytest.LogCaptureFixture) -> None:
    @message("codes.sent")
    class CodesSent(BaseModel):
        codes: list[Annotated[SecretStr, PlainSerializer(SecretStr.get_secret_value)]]

    @component
    class Broken:
        @on_message(durable="codes", attempts=1)
        async def send(self, event: CodesSent) -> None:
            raise ValueError(event)

    with make_runner(sqlite, Broken).run() as context, Client(context) as client:
        context[Messages].publish(CodesSent(codes=["hunter2"]))
        MessageTester(context).wait_until_delivered(allow_failures=True)
        for path in ("/actuator/messages", "/actuator/messages/1"):
            assert "codes.sent" in (shown := client.get(path).text)
            assert "hunter2" not in shown + caplog.text


@pytest.mark.slow
@pytest.mark.parametrize(
    ("exposed", "advice"), [("messages", "List them: af messages"), ("health", "Add `messages` to management")]
)
def test_the_command_distinguishes_an_unknown_name_from_a_missing_endpoint(
    sqlite: str, exposed: str, advice: str
) -> None:
    settings = {"server.enabled": True, "server.port": 0, "management.endpoints.web.exposure.include": exposed}
    with make_runner(sqlite, Invoices).properties(settings).run() as context:
        url = context[WebServer].url
        for words in ("show 7", "retry 7", "discard nobody", "retire nobody", "retire invoices --type none"):
            result = CliRunner().invoke(program, ["messages", *words.split(), "--url", url])
            assert result.exit_code == 1, words
            assert advice in " ".join(result.output.split()), words
        result = CliRunner().invoke(program, ["messages", "show", "7", "--base-path", "/manage", "--url", url])
        assert "with --base-path" in " ".join(result.output.split())


@pytest.mark.slow
def test_the_command_suggests_a_similar_target(sqlite: str) -> None:
    with make_runner(sqlite, Invoices).properties({"server.enabled": True, "server.port": 0}).run() as context:
        result = CliRunner().invoke(program, ["messages", "retry", "invoice", "--url", context[WebServer].url])
    assert "there is no target 'invoice'. Did you mean: invoices?" in result.output
