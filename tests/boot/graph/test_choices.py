"""Which component a hint or a condition chooses, and what the start says when it finds none."""

import pytest

from app_framework import component
from app_framework.boot import WiringError, on_component
from app_framework.errors import UserError
from app_framework.testing import ContextRunner


class User: ...


class Ledger:
    def __init__(self, audit: Audit | None) -> None:
        self.audit = audit


class Audit:
    def __init__(self, ledger: Ledger) -> None:
        self.ledger = ledger


def is_created(condition, *sources):
    guarded = component(condition)(type("Guarded", (), {}))
    with ContextRunner(sources=[*sources, guarded]).run() as context:
        return bool(context.all(guarded))


def test_a_cycle_through_an_optional_parameter_of_the_exact_type_stops_the_start():
    with pytest.raises(WiringError, match="cycle"), ContextRunner(sources=[Ledger, Audit]).run():
        pass


@pytest.mark.parametrize(
    ("name", "matches"),
    [(f"{User.__module__}:User", True), ("tests.boot:User", True), ("tests.boot:Order", False), ("json:User", False)],
)
def test_a_class_is_named_by_its_module_or_a_package_above_it(name, matches):
    assert is_created(on_component(name), User) is matches


def test_a_condition_of_the_user_sees_the_components_of_later_scanned_modules(project):
    audit = """
        from app_framework.boot import on_condition

        @component(on_condition(lambda context: context.find("shop.ledger:Ledger") != ()))
        class Audit: ...
    """
    ledger = "@component\nclass Ledger: ..."
    project.write({"shop/audit.py": audit, "shop/ledger.py": ledger, "main.py": 'app = Application(scan="shop")'})
    with project.runner().run() as context:
        assert {"audit", "ledger"} <= context.definitions.keys()


def test_an_unknown_exclusion_lists_the_installed_auto_configurations():
    runner = ContextRunner().only("web").properties({"app.autoconfigure.exclude": ["qqq"]})
    with pytest.raises(UserError, match=r"Installed are: .*web"), runner.run():
        pass


def test_the_container_has_no_components_after_the_stop():
    with ContextRunner(sources=[User]).run() as context:
        container = context.container
        assert "user" in container.providers
    assert "user" not in container.providers
