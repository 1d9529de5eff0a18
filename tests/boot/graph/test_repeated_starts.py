"""Applications of one process share what was read from classes, and nothing else."""

from __future__ import annotations

import gc
import sys
import weakref
from types import SimpleNamespace
from typing import TYPE_CHECKING, Annotated

import pytest

from app_framework.boot import ConfigProperties, ConfigurationError, auto_configuration, bean, on_property
from app_framework.boot.graph.sources import read_beans
from app_framework.testing import ContextRunner

pytestmark = pytest.mark.slow

if TYPE_CHECKING:
    from decimal import Decimal


class Mailer:
    """A component of a starter."""


class OtherMailer:
    """A class that takes its place."""


@auto_configuration()
class MailAutoConfiguration:
    """A starter with one bean that is off, whose type is not loaded."""

    @bean
    def mailer(self) -> Mailer:
        return Mailer()

    @bean(on_property("mail.postage"))
    def postage(self) -> Decimal:
        raise NotImplementedError


class LateProperties(ConfigProperties, prefix="late"):
    """A section with a type that is defined later."""

    part: LatePart  # type: ignore[name-defined]  # noqa: F821


RUNNER = ContextRunner(auto=[MailAutoConfiguration])


def test_beans_are_read_once_and_created_for_each_application() -> None:
    assert read_beans(MailAutoConfiguration, "mail")[1] is read_beans(MailAutoConfiguration, "mail")[1]
    with RUNNER.run() as first, RUNNER.run() as second:
        assert first[Mailer] is not second[Mailer]


def test_a_patched_bean_takes_effect_until_it_is_restored(monkeypatch: pytest.MonkeyPatch) -> None:
    @bean
    def mailer(_self: object) -> OtherMailer:
        return OtherMailer()

    def provided() -> object:
        with RUNNER.run() as context:
            return context.definitions["mailer"].provides

    original = provided()
    for target, name, value in ((vars, "mailer", mailer), (globals, "Mailer", OtherMailer)):
        with monkeypatch.context() as patch:
            if target is vars:
                patch.setattr(MailAutoConfiguration, name, value)
            else:
                patch.setitem(globals(), name, value)
            assert provided() is OtherMailer
        assert provided() is original is Mailer


def test_a_type_that_is_defined_after_a_failed_start_counts(monkeypatch: pytest.MonkeyPatch) -> None:
    class Part(ConfigProperties):
        retry_count: int = 0

    runner = ContextRunner().sources(LateProperties).properties({"late.part.retryCount": 3})
    with pytest.raises(ConfigurationError), runner.run():
        pass
    monkeypatch.setitem(globals(), "LatePart", Part)
    with runner.run() as context:
        assert context.environment.get("late.part.retry-count") == 3


def test_what_is_cached_does_not_keep_an_application_alive() -> None:
    @auto_configuration()
    class FreshAutoConfiguration(MailAutoConfiguration):
        """Read for the first time by this test."""

    with ContextRunner(auto=[FreshAutoConfiguration]).run() as context:
        references = weakref.ref(context), weakref.ref(context.environment), weakref.ref(context[Mailer])
    del context
    gc.collect()
    assert [each() for each in references] == [None] * 3


class Newsletter:
    """A component of the application."""

    def __init__(self, mailer: Mailer) -> None:
        self.mailer = mailer


def test_a_constructor_is_read_once_and_again_after_a_patch(monkeypatch: pytest.MonkeyPatch) -> None:
    def start() -> tuple[object, type]:
        with ContextRunner().sources(*mailers, Newsletter).run() as context:
            return context.definitions["newsletter"].parameters, type(context[Newsletter].mailer)

    def take_other_mailer(self: Newsletter, other: OtherMailer) -> None:
        vars(self)["mailer"] = other

    original, other = mailers = (Mailer, OtherMailer)
    start()  # Python adds `__annotations__` to a class when they are first read, which counts as a change
    assert start()[0] is start()[0]
    for target, name, value in ((Newsletter, "__init__", take_other_mailer), (sys.modules[__name__], "Mailer", other)):
        with monkeypatch.context() as patch:
            patch.setattr(target, name, value)
            assert start()[1] is other
        assert start()[1] is original


class Types:
    """Names a type for hints."""

    Mail = Mailer


class InheritedTypes(Types):
    """Names it through its base."""


TYPES = SimpleNamespace(Mail=Mailer, nested=Types)
Mail = Mailer
QuotedMail = Annotated["Mail", "a note"]
NestedMail = Annotated["QuotedMail", "another note"]


@pytest.mark.parametrize(
    ("hint", "owner"),
    [
        ("Types.Mail", Types),
        ("InheritedTypes.Mail", Types),
        ("InheritedTypes.Mail", InheritedTypes),
        ("TYPES.Mail", TYPES),
        ("TYPES.nested.Mail", Types),
        ("QuotedMail", sys.modules[__name__]),
        ("NestedMail", sys.modules[__name__]),
        ("Mail", None),
    ],
)
def test_a_patch_of_whatever_a_hint_leads_to_ends_with_its_test(
    monkeypatch: pytest.MonkeyPatch, hint: str, owner: object
) -> None:
    class Letter:
        def __init__(self, mailer: object) -> None:
            self.mailer = mailer

    def start() -> type:
        with ContextRunner().sources(Mailer, OtherMailer, Letter).run() as context:
            return type(context[Letter].mailer)

    Letter.__init__.__annotations__["mailer"] = hint
    assert start() is start() is Mailer
    with monkeypatch.context() as patch:
        if owner is None:
            patch.setitem(Letter.__init__.__annotations__, "mailer", OtherMailer)
        else:
            patch.setattr(owner, "Mail", OtherMailer)
        assert start() is OtherMailer
    assert start() is Mailer


def test_a_default_that_a_patch_gives_a_constructor_counts(monkeypatch: pytest.MonkeyPatch) -> None:
    class Letter:
        def __init__(self, mailer: Mailer, *, other: OtherMailer) -> None:
            self.mailers = (mailer, other)

    runner = ContextRunner().sources(Letter)
    runner.fails()
    runner.fails()
    mailer, other = Mailer(), OtherMailer()
    monkeypatch.setattr(Letter.__init__, "__defaults__", (mailer,))
    monkeypatch.setattr(Letter.__init__, "__kwdefaults__", {"other": other})
    with runner.run() as context:
        assert context[Letter].mailers == (mailer, other)
