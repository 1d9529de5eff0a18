"""Random numbers from a seed, also for `secrets` and `uuid`."""

from __future__ import annotations

import os
import random
import sys
from collections.abc import Callable
from contextlib import ExitStack
from types import FrameType
from typing import Any
from unittest import mock

from app_framework.testing.virtual_time import OWNER

_PASSING_ON = ("random", "secrets", "uuid", __name__)
"""Modules that draw for their callers."""


def replace_chance(exits: ExitStack, seed: int, is_simulated: Callable[[], bool]) -> None:
    """Let the system's source of random bytes, and generators without a seed, follow from a seed until the exit.

    Each function has a sequence of its own in each process. Otherwise, a module that draws a number when it is first
    imported would change all later ones, but only in the first test of a run.
    """
    sequences: dict[str, random.Random] = {}
    real_bytes = os.urandom
    real_seed = random.Random.seed

    def draw_bytes(count: int) -> bytes:
        frame: FrameType = sys._getframe(1)
        while frame.f_globals.get("__name__") in _PASSING_ON and frame.f_back is not None:
            frame = frame.f_back
        module = frame.f_globals.get("__name__")
        if module == "tempfile" or not is_simulated():  # other test runs share the folder of temporary files
            return real_bytes(count)
        key = f"{seed} {OWNER.get()} {module} {frame.f_code.co_qualname}"
        if key not in sequences:
            sequences[key] = random.Random(key)  # noqa: S311 (a test has no secrets)
        return sequences[key].randbytes(count)

    def set_seed(generator: random.Random, a: Any = None, version: int = 2) -> None:
        real_seed(generator, draw_bytes(16) if a is None else a, version)

    exits.enter_context(mock.patch.object(os, "urandom", draw_bytes))
    exits.enter_context(mock.patch.object(random, "_urandom", draw_bytes))
    exits.enter_context(mock.patch.object(random.Random, "seed", set_seed))
    exits.enter_context(
        mock.patch.object(random, "seed", lambda *args, **kwargs: set_seed(random._inst, *args, **kwargs))
    )
    exits.callback(random.setstate, random.getstate())
    random.seed(seed)
