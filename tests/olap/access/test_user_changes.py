"""Components change data with the rights of their user, and never with those of a user whom they have lost."""

from concurrent.futures import ThreadPoolExecutor
from contextvars import copy_context
from types import SimpleNamespace

import pytest

from app_framework._internal.current_user import acting_as
from app_framework.database.errors import WriteRefusedError
from app_framework.olap.access.caller import UnknownUserError, find_caller
from app_framework.olap.access.user_changes import check_user_change
from app_framework.olap.errors import QueryError
from app_framework.security import AccessRule, Principal, Role
from app_framework.security.access_rules import AccessRules
from app_framework.security.changes import DataChange
from app_framework.security.cube_rules import CubeRule, CubeRules

pytestmark = pytest.mark.promise
ANA = Principal.of("ana", ["writer"], ["sales"])
ADA = Principal.of("ada", ["admin"], ["finance"])


def test_a_component_changes_neither_restricted_rows_nor_a_protected_branch():
    rules = CubeRules(
        [CubeRule("sales", frozenset({"sales"}), {"region": "EU"}), CubeRule("sales", frozenset({"finance"}))]
    )
    whole = SimpleNamespace(rules=rules, tables_behind=lambda cube: ["orders"])
    access_rules = AccessRules([AccessRule("/database/branches/budget/**", Role.ADMIN)])
    manager = SimpleNamespace(unrestricted=lambda: whole, access_rules=access_rules)
    check_user_change(manager, ANA, DataChange("insert", "master", ["notes"]))
    for change, error in [
        (DataChange("insert", "master", ["orders"], "sales"), WriteRefusedError),
        (DataChange("insert", "budget", ["notes"]), QueryError),
    ]:
        check_user_change(manager, ADA, change)
        with pytest.raises(error):
            check_user_change(manager, ANA, change)


def test_a_thread_without_the_context_of_its_request_has_no_rights():
    with acting_as(ANA), ThreadPoolExecutor(1) as pool:
        assert pool.submit(copy_context().run, find_caller, None).result() == ANA
        with pytest.raises(UnknownUserError):
            pool.submit(find_caller, None).result()
