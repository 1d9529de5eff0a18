"""Streams that continue after a failure: changes, subscriptions and continuous queries."""

from __future__ import annotations

import asyncio
import logging
import random
from collections.abc import AsyncGenerator, Callable
from contextlib import aclosing

from app_framework._internal.backoff import backoff_delay
from app_framework.errors import ServiceUnavailableError

_logger = logging.getLogger(__name__)

RETRY_S, RETRY_MAX_S = 0.2, 5.0
"""The time after which a lost stream is opened again: the first time, and the longest."""


async def continued[T](
    name: str,
    opened: Callable[[], AsyncGenerator[T]],
    tolerated_errors: type[Exception] | tuple[()] = (),
    describe_loss: Callable[[Exception], T] | None = None,
) -> AsyncGenerator[T]:
    """Yield the values of a stream, which is opened again when it is lost, until it ends without an error.

    Args:
        name: the name of the stream in the log.
        opened: returns the stream, which begins where the former one was lost.
        tolerated_errors: the kind of errors that do not end a stream before its first value. Others do, because the
            URL may be wrong.
        describe_loss: returns the value that is yielded for each error after which the stream is opened again.
    """
    is_begun = False
    tries = 0
    while True:
        try:
            async with aclosing(opened()) as values:
                async for value in values:
                    is_begun = True
                    tries = 0
                    yield value
            return
        except ServiceUnavailableError as error:
            if not is_begun and not isinstance(error, tolerated_errors):
                raise
            _logger.info("%s continues soon: %s", name, error)
            if describe_loss is not None:
                yield describe_loss(error)
        # The time is random, so that clients return one by one.
        await asyncio.sleep(backoff_delay(RETRY_S, RETRY_MAX_S, retries=tries) * random.uniform(0.5, 1.0))  # noqa: S311
        tries += 1
