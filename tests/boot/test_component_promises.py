"""A component receives neither itself nor an absent one, and none is handed out after it was closed."""

import pytest

from app_framework.boot import bean, component
from app_framework.boot.graph.container import NotCreatedError
from app_framework.testing import ContextRunner

pytestmark = pytest.mark.promise


class Notifier:
    pass


@component
class Mail(Notifier):
    pass


@component
class AllChannels(Notifier):
    def __init__(self, channels: list[Notifier]) -> None:
        self.channels = channels


@component
class Retrying(Notifier):
    def __init__(self, inner: Notifier) -> None:
        self.inner = inner


def test_a_component_receives_the_others_of_its_own_type():
    with ContextRunner().sources(Mail, AllChannels).run() as context:
        assert context[AllChannels].channels == [context[Mail]]
    with ContextRunner().sources(Mail, Retrying).run() as context:
        assert context[Retrying].inner is context[Mail]


def test_a_list_has_no_place_for_a_bean_that_returns_none():
    @bean
    def pager() -> Notifier | None:
        return None

    with ContextRunner().sources(Mail, pager, AllChannels).run() as context:
        assert context[AllChannels].channels == [context[Mail]]


def test_no_component_is_looked_up_after_the_stop():
    with ContextRunner().sources(Mail).run() as context:
        assert isinstance(context[Mail], Mail)
    with pytest.raises(NotCreatedError):
        context[Mail]
