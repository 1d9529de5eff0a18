"""Run the test that each line of input names, and print its median processor time in milliseconds.

Release 0.3.0 runs this file, too.
"""

import logging
import sys
import time
from contextlib import suppress
from pathlib import Path
from statistics import median

from app_framework.database.autoconfigure import DatabaseAutoConfiguration
from app_framework.database.engine.engine_pool import EnginePool
from app_framework.errors import ServiceUnavailableError
from app_framework.olap import CubeQuery, Manager
from app_framework.olap.autoconfigure import OlapAutoConfiguration
from app_framework.testing import ContextRunner, DistributionTestHelper

REPEATS = 5
NORTH = [{"region": region, "revenue": 10 * at, "day": f"day {at % 7}"} for at in range(50) for region in "ne"]
SOUTH = [{"region": region, "revenue": 11 * at, "day": f"day {at % 7}"} for at in range(50) for region in "sw"]
FILE = Path("sales.csv").absolute()
ENGINES = EnginePool()  # as the fixture `distribution` has one


def check_distribution() -> None:
    with DistributionTestHelper(engines=ENGINES) as helper:
        north = helper.data_node("north", rows={"sales": NORTH})
        helper.data_node("south", rows={"sales": SOUTH})
        world = helper.query_node("world", applications={"app": ["region"]})
        assert world.query(["revenue.sum"], levels=["region"]) == helper.oracle().query(
            ["revenue.sum"], levels=["region"]
        )
        helper.kill(north)
        with suppress(ServiceUnavailableError):
            world.query(["revenue.sum"])
            raise AssertionError("the query cube answered without one of its nodes")
        helper.restart(north)
        assert world.query(["count"]) == helper.oracle().query(["count"])


def check_context() -> None:
    runner = (
        ContextRunner([DatabaseAutoConfiguration, OlapAutoConfiguration])
        .yaml("schemas: {Sales: {base: sales, cubes: {sales: auto}}}")
        .properties({"database.tables.sales.source.csv": str(FILE)})
    )
    with runner.run() as context:
        answer = context[Manager].query_sync("sales", CubeQuery(measures=["revenue.sum"], levels=["region"]))
        assert answer.rows == [("e", 12_250), ("n", 12_250)]


def time_test_ms(name: str) -> float:
    before_s = time.process_time()
    {"distribution": check_distribution, "context": check_context}[name]()
    return (time.process_time() - before_s) * 1000


if __name__ == "__main__":
    logging.disable(logging.WARNING)
    FILE.write_text("region,revenue,day\n" + "".join("{region},{revenue},{day}\n".format(**row) for row in NORTH))
    with ENGINES:
        for line in sys.stdin:
            print(median(time_test_ms(line.strip()) for _ in range(REPEATS)), flush=True)
