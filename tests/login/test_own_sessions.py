"""Only its user lists and ends a session, and every node can end it."""

from dataclasses import replace

import pytest

from app_framework.login.autoconfigure import LoginAutoConfiguration
from app_framework.login.browser_sessions import BrowserSessions
from app_framework.login.session import name_account
from app_framework.login.session_records import SessionDetails, SessionRecord
from app_framework.security import Principal
from app_framework.security.autoconfigure import SecurityAutoConfiguration
from app_framework.testing import ContextRunner
from app_framework.web.autoconfigure import WebAutoConfiguration

pytestmark = pytest.mark.promise
USER = Principal.of("carl", ["reader"])
TOKEN = replace(USER, account="token carl")
ACCOUNT = replace(USER, account=name_account("u1"))


@pytest.fixture
def node(tmp_path):
    runner = ContextRunner([WebAutoConfiguration, SecurityAutoConfiguration, LoginAutoConfiguration])
    users = {"carl": {"password": "a long password", "roles": ["reader"]}}
    with runner.properties(
        {"server.enabled": False, "app.data-dir": str(tmp_path), "security.users": users}
    ).run() as node:
        records = node[BrowserSessions].records
        now_s = records.now_s()
        for id_, subject in (("local", ""), ("company", "u1")):
            node.call(records.begin(SessionRecord(id_, "carl", now_s, now_s + 3600, subject=subject), SessionDetails()))
        yield node


def list_ids(node, user):
    return [record.id for record in node[BrowserSessions].of_same_user(user)]


def test_a_token_neither_lists_nor_ends_the_sessions_of_a_namesake(node):
    for id_ in ("local", "company"):
        node.call(node[BrowserSessions].end_own(TOKEN, id_))
    assert [list_ids(node, user) for user in (TOKEN, USER, ACCOUNT)] == [[], ["local"], ["company"]]


def test_a_node_ends_a_session_before_it_has_received_the_record(node, monkeypatch):
    sessions = node[BrowserSessions]
    with monkeypatch.context() as patch:
        patch.setattr(sessions.records._store, "known", lambda _: [])
        for id_ in ("local", "company"):
            node.call(sessions.end_own(USER, id_))
    assert [list_ids(node, user) for user in (USER, ACCOUNT)] == [[], ["company"]]
