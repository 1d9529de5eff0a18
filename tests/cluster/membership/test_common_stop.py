"""A lost majority is a fault only for a node that is meant to go on."""

import asyncio
from collections.abc import Iterator

import pytest

from app_framework import Application
from app_framework.boot import ApplicationContext, Stopping, bean, component, runner
from app_framework.testing import ContextRunner

WARNING = "no majority of the voting nodes can be reached"


@pytest.mark.slow
@pytest.mark.parametrize("stops_too", [False, True])
def test_only_a_node_that_goes_on_warns_of_the_lost_majority(distribution, caplog, stops_too):
    last, *others = distribution.cluster(Application("shop"))
    last.context.events.listen(Stopping, lambda _: asyncio.sleep(10))
    caplog.clear()
    if stops_too:
        distribution.stop()
    else:
        distribution.stop(*others)
        distribution.advance(10)
    assert any(WARNING in record.message for record in caplog.records if record.levelname == "WARNING") != stops_too


def test_a_start_that_is_given_up_is_a_stop_too():
    stopping = []

    @bean
    def watch(context: ApplicationContext) -> Iterator[list[bool]]:
        yield stopping
        stopping.append(context.is_stopping)

    @component
    class Failing:
        @runner
        def fail(self):
            raise RuntimeError("the start ends here")

    assert "the start ends here" in ContextRunner().sources(watch, Failing).fails().to_text()
    assert stopping == [True]
