"""The advice for a unit function that cannot be called."""

from __future__ import annotations

import pytest

from app_framework import Clock
from app_framework.testing import ContextRunner


def remind(days: int, clock: Clock) -> int:
    return days


def test_a_component_without_autowired_is_named_with_a_hint() -> None:
    with ContextRunner().run() as context:
        with pytest.raises(TypeError, match=r"remind .* write `clock: Autowired\[Clock\]`$"):
            context.call(context.run(remind, 3))
        with pytest.raises(TypeError, match=r"missing a required argument: 'days'$"):
            context.call(context.run(remind, clock=context[Clock]))
        assert context.call(context.run(remind, 3, context[Clock])) == 3
