"""Test the route again and again with a new context, and print the median processor time in milliseconds."""

import time
from statistics import median

from app_framework.testing import Client, ContextRunner
from benchmarks.subjects.shop.autowired import app
from benchmarks.subjects.shop.components import EXPECTED, PATH

TESTS = 15


def time_test_ms() -> float:
    before_s = time.process_time()
    with ContextRunner.of(app).properties({"server.enabled": False}).run() as context, Client(context) as client:
        assert client.get(PATH).json() == EXPECTED
    return (time.process_time() - before_s) * 1000


if __name__ == "__main__":
    print(median(time_test_ms() for _ in range(TESTS)))
