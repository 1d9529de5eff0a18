"""The outcomes that the manual promises for PostgreSQL and MySQL, decided from what their drivers report.

These tests need no server, so they run everywhere. The slow ones beside them show that real servers report this.
"""

from types import SimpleNamespace
from unittest.mock import Mock

import pytest
from sqlalchemy import create_engine, event, make_url, text
from sqlalchemy.exc import DBAPIError, DisconnectionError

from app_framework.errors import ServiceUnavailableError
from app_framework.sql import TransactionError
from app_framework.sql.database import _recognize_lost_servers, read_address
from app_framework.sql.dialects import mysql, postgresql, switchover
from app_framework.sql.dialects.postgresql_address import split_parameters

pytestmark = pytest.mark.promise
PRIMARY = make_url("postgresql://shop@db/shop")


class ServerError(Exception):
    sqlstate = "25006"  # a write to a read-only server


def connect(system, **driver):
    """Return a connection of SQLAlchemy whose driver has some attributes, and accepts every statement."""
    connection = Mock(invalidated=False, info={}, get_execution_options=dict)
    connection.dialect = SimpleNamespace(name=system, loaded_dbapi=SimpleNamespace(Error=ServerError))
    connection.connection.driver_connection = SimpleNamespace(**driver)
    return connection


@pytest.mark.parametrize(
    ("driver", "name", "default"),
    [("psycopg", "prepare_threshold", None), ("asyncpg", "prepared_statement_cache_size", 0)],
)
def test_statements_are_prepared_only_if_the_address_asks_for_it(driver, name, default):
    addresses = [read_address(f"postgresql+{driver}://db/shop{query}") for query in ("", f"?{name}=5")]
    assert [split_parameters(address)[1][name] for address in addresses] == [default, 5]


@pytest.mark.parametrize("is_at_commit", [False, True])
def test_a_lost_connection_is_unavailable_unless_the_commit_may_have_succeeded(is_at_commit):
    engine = create_engine("sqlite://")
    event.listen(engine, "handle_error", lambda context: setattr(context, "is_disconnect", True))
    _recognize_lost_servers(engine, "sql")
    with engine.connect() as connection:
        connection.execute(text("SELECT 1"))
        connection.connection.driver_connection.close()
        with pytest.raises(DBAPIError) as raised:
            connection.commit() if is_at_commit else connection.execute(text("SELECT 1"))
    assert isinstance(raised.value, ServiceUnavailableError) != is_at_commit
    engine.dispose()


def check_out(role, entry, read_only):
    connection = Mock()
    connection.cursor().fetchall.return_value = [(read_only,)]
    role._check_connection(connection, entry, None)


def test_writes_leave_a_former_primary_after_the_first_refusal():
    role = switchover.ServerRole("sql", PRIMARY)
    entry = SimpleNamespace(info={})
    check_out(role, entry, "off")
    connection = connect("postgresql", info=SimpleNamespace(parameter_status=lambda _: "on"))
    refusal = role._recognize_refusal(SimpleNamespace(connection=connection, original_exception=ServerError()))
    assert isinstance(refusal, ServiceUnavailableError)
    assert role.has_lost_primary
    with pytest.raises(DisconnectionError):
        check_out(role, entry, "on")
    check_out(role, SimpleNamespace(info={}), "off")
    assert not role.has_lost_primary


def test_a_replica_that_never_took_writes_is_no_lost_primary():
    role = switchover.ServerRole("sql", PRIMARY)
    check_out(role, SimpleNamespace(info={}), "on")
    role._recognize_refusal(SimpleNamespace(connection=connect("postgresql"), original_exception=ServerError()))
    assert (role.is_read_only, role.has_lost_primary) == (True, False)


def test_of_several_hosts_the_primary_is_preferred_unless_the_address_chooses():
    both = "postgresql://shop@/shop?host=db1:5432&host=db2:5432"
    assert switchover.has_open_choice(read_address(both))
    assert not switchover.has_open_choice(read_address(f"{both}&target_session_attrs=any"))
    dialect = Mock()
    dialect.connect.side_effect = ["primary", ServerError()]
    assert [switchover._connect_to_primary(dialect, None, [], {}) for _ in range(2)] == ["primary", None]
    dialect.connect.assert_called_with(target_session_attrs="read-write")


def test_a_transaction_that_postgresql_has_aborted_is_not_committed():
    connection = connect("postgresql", info=SimpleNamespace(transaction_status=postgresql.LIBPQ_IN_ERROR))
    with pytest.raises(TransactionError, match="has aborted it"):
        postgresql.refuse_aborted(connection, "sql")


@pytest.mark.parametrize(("number", "has_ended"), [(1213, True), (1062, False)], ids=["deadlock", "duplicate"])
def test_a_deadlock_ends_the_whole_transaction_on_mysql(number, has_ended):
    assert mysql._has_ended(connect("mysql", server_status=1), ServerError(number, "")) is has_ended


@pytest.mark.parametrize("statement", ["CREATE TABLE t (id int)", "TRUNCATE t", "LOCK TABLES t WRITE"])
def test_mysql_gets_no_statement_that_would_commit_earlier_writes(statement):
    connection = connect("mysql", server_status=1)
    mysql._PendingWrites("sql").admit(connection, statement)
    writes = mysql._PendingWrites("sql")
    writes.admit(connection, "INSERT INTO t VALUES (1)")
    with pytest.raises(TransactionError, match="would commit a part"):
        writes.admit(connection, statement)


def test_a_procedure_that_ends_the_transaction_after_a_write_fails_the_work():
    connection = connect("mysql", server_status=1)
    writes = mysql._PendingWrites("sql")
    writes.admit(connection, "INSERT INTO t VALUES (1)")
    writes.admit(connection, "CALL pay()")
    connection.connection.cursor().execute.side_effect = ServerError(1305, "the savepoint does not exist")
    writes.ask_server(connection)
    with pytest.raises(TransactionError, match="its earlier writes may be stored"):
        writes.refuse_ended()
